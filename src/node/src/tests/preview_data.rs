//! Which data a preview gets, and what its masks can reach. No daemon makes the copies here.

use std::{assert_matches, collections::BTreeSet};

use fizz_cluster::state::{DataOrigin, PreviewCopyStage};
use fizz_model::{
    Millis, ProjectName, Slot, WallTime,
    spec::{MountKind, NetworkMode},
};
use serde_json::{Value, json};

use super::{
    harness::Harness,
    previews::{first_preview, poll, send, settle, with_settings},
};
use crate::{
    Request,
    sources::{CopyObstacle, CopyState, SourceRequest},
};

const DONE: PreviewCopyStage = PreviewCopyStage::Done { taken: WallTime(1), paused: Millis(0) };

fn volume(key: &str) -> Value {
    json!({"type": "volume", "source": key, "target": format!("/{key}")})
}

fn bind(path: &str, read_only: bool) -> Value {
    json!({"type": "bind", "source": path, "target": path, "read_only": read_only})
}

fn deploy(harness: &mut Harness, mask: Option<Value>) {
    deploy_beside_db(harness, mask, web_with(&volume("uploads")));
}

/// A service without a mask.
fn web_with(mount: &Value) -> Value {
    json!({"web": {"image": "web", "volumes": [mount]}})
}

fn deploy_beside_db(harness: &mut Harness, mask: Option<Value>, mut services: Value) {
    let mounts = json!([
        volume("data"),
        volume("cache"),
        bind("/srv/shop/files", false),
        bind("/srv/shop/files/inner", false),
        bind("/srv/elsewhere", false),
        bind("/srv/shop/mask.sql", true),
    ]);
    let mut db = json!({"image": "db", "volumes": mounts, "pid": "host", "privileged": true});
    db["deploy"] = json!({"replicas": 2});
    if let Some(mask) = mask {
        db["x-fizz"] = json!({"mask": mask});
    }
    services["db"] = db;
    let deployed = harness.deploy(services, |request| {
        request.working_dir = "/srv/shop".to_owned();
        request.model["volumes"] = json!({
            "data": {"name": "shop_data", "x-fizz": {"sharing": "per_replica"}},
            "cache": {"name": "shop_cache", "x-fizz": {"disposable": true}},
            "uploads": {"name": "shop_uploads"},
        });
    });
    deployed.unwrap();
    harness.advance(2_000);
    harness.fill_data();
}

/// A deployed origin, and a preview that has no copy yet.
fn with_origin(includes_unmasked: bool, mask: Option<Value>) -> (Harness, ProjectName) {
    let origin = DataOrigin { project: "shop".parse().unwrap(), includes_unmasked };
    let mut harness = with_settings(10, Some(origin));
    deploy(&mut harness, mask);
    poll(&mut harness, "main=1 a=2");
    let preview = first_preview(&harness);
    (harness, preview)
}

/// Requests a copy, and returns the time of that request.
fn request_copy(harness: &mut Harness, preview: &ProjectName) -> WallTime {
    let now = harness.now().wall;
    let parts = harness.view().plan_copy(preview, now).unwrap();
    send(harness, preview.clone(), SourceRequest::Copy(parts));
    now
}

fn copied(harness: &Harness, preview: &ProjectName) -> Vec<String> {
    let parts = harness.view().copy_work(preview).unwrap().parts.into_iter();
    let lines = parts.map(|part| format!("{} to {}", part.source, part.target));
    lines.map(|line| line.replace(preview.as_str(), "PREVIEW")).collect()
}

#[test]
fn only_data_that_a_mask_covers_is_copied_unless_the_source_says_otherwise() {
    let masked = ["/srv/shop/files to /srv/fizz/PREVIEW/files", "shop_data-1 to PREVIEW_data-1"];
    let (mut harness, preview) = with_origin(false, Some(json!("none")));
    request_copy(&mut harness, &preview);
    assert_eq!(copied(&harness, &preview), masked);
    let writers = harness.view().copy_work(&preview).unwrap().writers;
    assert_eq!(Vec::from_iter(writers.iter().map(|it| it.replica)), [None, Some(Slot(1))]);
    let left_out = harness.view().data_left_out(&preview);
    assert_matches!(&left_out[..], [path, volume] if path.contains("/srv/elsewhere") && volume.contains("shop_uploads"));

    let (mut harness, preview) = with_origin(true, None);
    request_copy(&mut harness, &preview);
    assert_eq!(
        copied(&harness, &preview),
        [&masked[..], &["shop_uploads to PREVIEW_uploads"]].concat()
    );
}

#[test]
fn data_is_left_out_if_any_of_its_writers_has_no_mask() {
    for (mount, is_copied) in [
        (bind("/srv/shop/files", false), false),
        (bind("/srv/shop/files/invoices", false), false),
        (bind("/srv/shop/files", true), true),
        (bind("/srv/shop/files-of-web", false), true),
    ] {
        let (mut harness, preview) = with_origin(false, Some(json!("none")));
        deploy_beside_db(&mut harness, Some(json!("none")), web_with(&mount));
        request_copy(&mut harness, &preview);
        let has_files = copied(&harness, &preview)[0].starts_with("/srv/shop/files to");
        let sentence =
            "path /srv/shop/files is not copied, as `web` writes to it and has no `x-fizz.mask`";
        let is_named = harness.view().data_left_out(&preview).contains(&sentence.to_owned());
        assert_eq!((has_files, is_named), (is_copied, !is_copied), "{mount}");
    }
}

#[test]
fn a_service_with_volumes_from_needs_a_mask_and_is_paused() {
    let heir = |lender: &str, x_fizz: Value| json!({"image": "heir", "volumes_from": [lender], "x-fizz": x_fizz});
    let none = || json!({"mask": "none"});
    let mut named = heir("db", none());
    named["container_name"] = json!("files");
    for (services, outcome) in [
        (json!({"a": heir("container:files", json!({})), "b": named}), Err("`a` writes to it")),
        (json!({"a": heir("db:ro", json!({}))}), Ok("db")),
        (json!({"a": heir("b", none()), "b": heir("db:rw", none())}), Ok("a b db")),
        (json!({"a": heir("b", json!({})), "b": heir("db", none())}), Err("`a` writes to it")),
        (json!({"a": heir("db", json!({"mask": {"command": "mask"}}))}), Err("`volumes_from`")),
    ] {
        let (mut harness, preview) = with_origin(false, Some(json!("none")));
        deploy_beside_db(&mut harness, Some(json!("none")), services);
        match outcome {
            Ok(expected) => {
                request_copy(&mut harness, &preview);
                let writers = harness.view().copy_work(&preview).unwrap().writers;
                let names: BTreeSet<&str> =
                    writers.iter().map(|it| it.service.service.as_str()).collect();
                assert_eq!(names, expected.split(' ').collect());
            }
            Err(cause) => assert_matches!(
                harness.view().plan_copy(&preview, WallTime(1)),
                Err(CopyObstacle::Permanent(why)) if why.contains(cause)
            ),
        }
    }
}

#[test]
fn a_copy_ends_when_its_mask_is_removed() {
    let (mut harness, preview) = with_origin(false, Some(json!({"command": "mask"})));
    request_copy(&mut harness, &preview);
    deploy(&mut harness, None);
    assert!(harness.view().copy_work(&preview).is_err());
    assert_matches!(
        harness.view().plan_copy(&preview, WallTime(1)),
        Err(CopyObstacle::Permanent(_))
    );
}

#[test]
fn data_that_is_lost_is_not_taken_for_none() {
    let (mut harness, preview) = with_origin(true, None);
    harness.report_data(&fizz_cluster::state::DataFinding::Missing);
    assert_matches!(
        harness.view().plan_copy(&preview, WallTime(1)),
        Err(CopyObstacle::Temporary(_))
    );
}

#[test]
fn a_mask_can_write_only_to_the_copy() {
    let (harness, _) = with_origin(false, Some(json!({"command": "mask"})));
    let copies = [("shop_data-1", "copy"), ("/srv/shop/files", "/copy")];
    let copies = copies.map(|(data, copy)| (data.to_owned(), copy.to_owned())).into();
    let runs = harness.view().mask_runs(&"shop".parse().unwrap(), &copies).unwrap();
    let [run] = &runs[..] else { panic!("{runs:?}") };
    let spec = &run.launch.spec;
    let sources = spec.mounts.iter().map(|mount| {
        if let MountKind::Bind(bind) = &mount.kind {
            (bind.source.as_str(), mount.read_only)
        } else {
            let volume = &run.launch.project.volumes[mount.target.trim_start_matches('/')];
            (volume.name.as_str(), mount.read_only)
        }
    });
    let expected =
        [("copy", false), ("/copy", false), ("/copy/inner", false), ("/srv/shop/mask.sql", true)];
    assert_eq!(Vec::from_iter(sources), expected);
    assert_eq!(
        (&spec.network, &spec.security.pid, spec.security.privileged),
        (&NetworkMode::None, &None, false)
    );
}

#[test]
fn a_copy_counts_only_for_its_own_request_and_until_a_refresh() {
    let (mut harness, preview) = with_origin(true, None);
    assert_eq!(harness.view().copy_state(&preview), CopyState::Missing);
    let first = request_copy(&mut harness, &preview);
    send(
        &mut harness,
        preview.clone(),
        SourceRequest::Copied(first, PreviewCopyStage::Failed("no".into())),
    );
    assert_eq!(harness.view().copy_state(&preview), CopyState::Failed("no"));

    harness.advance(1_000);
    let second = request_copy(&mut harness, &preview);
    let outdated = Box::new(SourceRequest::Copied(first, DONE));
    assert!(harness.request(Request::Source(preview.clone(), outdated)).is_err());
    assert_eq!(harness.view().copy_state(&preview), CopyState::Pending);
    send(&mut harness, preview.clone(), SourceRequest::Copied(second, DONE));
    assert_eq!(harness.view().copy_state(&preview), CopyState::Done);

    send(&mut harness, preview.clone(), SourceRequest::Refresh);
    assert_eq!(settle(&mut harness, 0), "a");
    assert_eq!(harness.view().copy_state(&preview), CopyState::Missing);
}
