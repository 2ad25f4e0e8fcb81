//! Deployments that the node begins by itself: failed rollouts, and the choice of newer images.

use std::sync::Arc;

use fizz_cluster::state::{Change, IMAGE_UPDATES, KnownImage};
use fizz_model::{ImageId, Millis, ProjectName, WallTime};
use serde_json::{Value, json};

use super::harness::Harness;
use crate::{
    DeployRequest, RecordCheck, RecordRequest, Request,
    sources::{
        AutomaticRollout, Hold, SourceRequest, keep_updated_images, permanent_failure, record_image,
    },
};

const DAY: u64 = 24 * 3_600_000;

pub(super) fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

fn deploy_automatically(harness: &mut Harness, services: Value) {
    let view = harness.view();
    let deployed = harness.deploy(services, |request| {
        request.remove_orphans = true;
        AutomaticRollout::mark(&view, &shop(), "it".to_owned(), &mut request.model);
    });
    deployed.unwrap();
}

/// Does what the daemon does about a failing rollout. Returns the version to which the project has returned.
pub(super) fn fail(harness: &mut Harness) -> Option<u64> {
    let (version, reason) = harness.view().failing_rollout(&shop()).unwrap();
    harness
        .request(Request::Source(shop(), Box::new(SourceRequest::FailRollout(version, reason))))
        .unwrap();
    assert_eq!(harness.view().failing_rollout(&shop()), None);
    harness.view().failed_rollout(&shop()).unwrap().returned_to
}

#[test]
fn whatever_fails_in_an_automatic_version_rolls_all_of_it_back() {
    let good = json!({"web": {"image": "one"}, "api": {"image": "one"}});
    let broken = json!({"image": "broken", "restart": "always"});
    let mut continuing = broken.clone();
    continuing["deploy"] = json!({"update_config": {"failure_action": "continue"}});
    for (name, service) in [("api", &broken), ("api", &continuing), ("new", &broken)] {
        let mut harness = Harness::new();
        deploy_automatically(&mut harness, good.clone());
        harness.advance(20_000);
        assert!(!harness.view().is_rolling_out_automatically(&shop()));
        let mut services = good.clone();
        services["web"]["image"] = json!("two");
        services[name] = service.clone();
        harness.refuse_image("broken");
        // The second version is no better, and must not become the target.
        deploy_automatically(&mut harness, services.clone());
        services["web"]["image"] = json!("three");
        deploy_automatically(&mut harness, services);
        harness.advance(120_000);
        assert_eq!(fail(&mut harness), Some(1), "{name}: {service}");
        harness.advance(60_000);
        assert_eq!(harness.running().len(), 2);
        assert_eq!([harness.images("web"), harness.images("api")], [["one"], ["one"]]);
    }
}

#[test]
fn a_users_rollout_and_a_completed_one_are_never_rolled_back() {
    let mut harness = Harness::new();
    deploy_automatically(&mut harness, json!({"web": {"image": "one"}}));
    harness.advance(20_000);
    harness.exit_container("shop-web-1", 1);
    harness.advance(20_000);
    assert_eq!(harness.view().failing_rollout(&shop()), None);
    harness.refuse_image("broken");
    harness.up(json!({"web": {"image": "broken"}}));
    harness.advance(120_000);
    assert_eq!(harness.view().failing_rollout(&shop()), None);
}

#[test]
fn a_first_version_that_fails_is_reported_until_it_recovers() {
    let mut harness = Harness::new();
    harness.set_healthy("web", false);
    let check = json!({"test": ["CMD", "true"], "interval": "1s", "retries": 1});
    deploy_automatically(
        &mut harness,
        json!({"web": {"image": "one", "healthcheck": check, "x-fizz": {"health": {"failed_after": 1000}}}}),
    );
    harness.advance(10_000);
    assert_eq!(fail(&mut harness), None);
    harness.set_healthy("web", true);
    harness.advance(20_000);
    assert_eq!(harness.view().failed_rollout(&shop()), None);
}

fn pin(digit: char) -> ImageId {
    ImageId(format!("app@sha256:{}", digit.to_string().repeat(64)).into())
}

fn request(image: &str, digit: char, x_fizz: &Value) -> DeployRequest {
    let model = json!({"name": "shop", "services": {"web": {"image": image, "network_mode": "none", "x-fizz": x_fizz}}});
    DeployRequest {
        model,
        images: [("web".parse().unwrap(), pin(digit))].into(),
        ..DeployRequest::default()
    }
}

/// A service that runs `app:1.0.0` with the digest 0.
fn following(x_fizz: &Value) -> Harness {
    let mut harness = Harness::new();
    harness.request(Request::Deploy(Box::new(request("app:1.0.0", '0', x_fizz)))).unwrap();
    harness.advance(20_000);
    harness
}

/// Records that the registry's newest image on a day is `1.0.DIGIT`.
fn check(harness: &mut Harness, day: u64, digit: char) {
    check_tag(harness, day, &format!("1.0.{digit}"), digit, "");
}

fn digest(digit: char) -> String {
    pin(digit).0.replace("app@", "")
}

/// Records the registry's newest image on a day. `same` has the digits of the other digests that are the same image.
fn check_tag(harness: &mut Harness, day: u64, tag: &str, digit: char, same: &str) {
    let view = harness.view();
    let followed = &view.followed_images()[0];
    let compared = view.image_comparison(&followed.series, tag).digests;
    let same: Vec<String> = same.chars().map(digest).filter(|it| compared.contains(it)).collect();
    let newest =
        KnownImage { tag: tag.to_owned(), digest: digest(digit), since: WallTime(day * DAY) };
    let record = record_image(followed.check(), newest, &same);
    let change = Change::ImageCheck(followed.series.to_string(), Some(Arc::new(record)));
    harness
        .request(Request::Record(Box::new(RecordRequest {
            change,
            feature: IMAGE_UPDATES,
            check: RecordCheck::None,
        })))
        .unwrap();
}

fn update(harness: &Harness, now: u64) -> String {
    let view = harness.view();
    let update = view.followed_images()[0].update(WallTime(now));
    update.map_or("none".to_owned(), |it| format!("{} {:?}", it.image.tag, it.hold))
}

fn apply_update(harness: &mut Harness, now: u64) {
    let view = harness.view();
    let followed = &view.followed_images()[0];
    let (model, pinned) =
        followed.updated_model(followed.update(WallTime(now)).unwrap().image).unwrap();
    let images = [("web".parse().unwrap(), ImageId(pinned.into()))].into();
    harness
        .request(Request::Deploy(Box::new(DeployRequest {
            model,
            images,
            ..DeployRequest::default()
        })))
        .unwrap();
    harness.advance(20_000);
}

#[test]
fn the_newest_image_that_is_old_enough_and_not_withdrawn_is_deployed() {
    let mut harness = following(&json!({"auto_update": {"track": "patch", "min_age": "3d"}}));
    check(&mut harness, 1, '0');
    assert_eq!(update(&harness, DAY), "none");
    for (day, digit) in [(2, '1'), (3, '2'), (5, '3')] {
        check(&mut harness, day, digit);
    }
    assert_eq!(
        update(&harness, 4 * DAY),
        format!("1.0.1 {:?}", Some(Hold::TooYoung(WallTime(5 * DAY))))
    );
    assert_eq!(update(&harness, 6 * DAY), "1.0.2 None");
    check(&mut harness, 6, '1');
    assert_eq!(update(&harness, 9 * DAY), "1.0.1 None");
}

#[test]
fn another_digest_of_the_running_image_is_no_update_until_a_node_needs_it() {
    let mut harness = following(&json!({"auto_update": {"track": "digest"}}));
    for (day, digit, same) in [(1, '1', "0"), (2, '2', "01"), (3, '3', "012")] {
        check_tag(&mut harness, day, "1.0.0", digit, same);
        assert_eq!(update(&harness, day * DAY), "none");
    }
    let view = harness.view();
    assert_eq!(view.followed_images()[0].check().unwrap().known.len(), 3, "1 is forgotten");
    // A node with the rebuilt platform has joined.
    check_tag(&mut harness, 4, "1.0.0", '3', "");
    assert_eq!(update(&harness, 4 * DAY), "1.0.0 None");
}

#[test]
fn an_image_keeps_its_age_and_its_rollback_under_other_digests() {
    let mut harness = following(&json!({"auto_update": {"track": "digest", "min_age": "3d"}}));
    check_tag(&mut harness, 1, "1.0.0", '1', "");
    check_tag(&mut harness, 3, "1.0.0", '2', "1");
    apply_update(&mut harness, 4 * DAY);
    assert_eq!(harness.view().followed_images()[0].digest(), Some(digest('2').as_str()));
    harness.roll_back(None, None).unwrap();
    harness.advance(20_000);
    for (day, digit, same) in [(5, '3', "12"), (6, '4', "123"), (7, '5', "1234")] {
        check_tag(&mut harness, day, "1.0.0", digit, same);
        assert_eq!(update(&harness, 20 * DAY), "1.0.0 Some(RolledBack)");
    }
    check_tag(&mut harness, 8, "1.0.0", '6', "");
    assert_eq!(update(&harness, 20 * DAY), "1.0.0 None");
}

#[test]
fn a_check_that_would_fail_again_waits_for_an_hour() {
    let failure = permanent_failure(None, "it no longer exists", WallTime(DAY));
    assert_eq!(failure.retry_at, WallTime(DAY) + Millis::from_secs(3_600));
}

#[test]
fn an_update_waits_for_its_schedule_and_one_that_was_rolled_back_is_skipped() {
    let mut harness =
        following(&json!({"auto_update": {"track": "patch", "schedule": "0 4 * * *"}}));
    let four = DAY + Millis::from_secs(4 * 3_600).0;
    check(&mut harness, 1, '1');
    assert_eq!(
        [update(&harness, four - 1), update(&harness, four)],
        ["1.0.1 Some(Schedule)", "1.0.1 None"]
    );
    apply_update(&mut harness, four);
    assert_eq!(update(&harness, four), "none");
    harness.roll_back(None, None).unwrap();
    harness.advance(20_000);
    assert_eq!(update(&harness, four), "1.0.1 Some(RolledBack)");
    check(&mut harness, 2, '2');
    assert_eq!(update(&harness, four + DAY), "1.0.2 None");
}

#[test]
fn a_schedule_has_the_registry_asked_at_its_time_and_allows_updates_for_an_hour() {
    let mut harness =
        following(&json!({"auto_update": {"track": "patch", "schedule": "30 0 * * *"}}));
    let minutes = |count: u64| DAY + count * 60_000;
    check(&mut harness, 1, '1');
    assert_eq!(
        [minutes(29), minutes(30)]
            .map(|now| harness.view().followed_images()[0].is_check_due(WallTime(now))),
        [false, true]
    );
    assert_eq!(
        [minutes(90), minutes(91), minutes(30) + DAY].map(|now| update(&harness, now)),
        ["1.0.1 None", "1.0.1 Some(Schedule)", "1.0.1 None"]
    );
}

#[test]
fn a_later_deployment_keeps_the_newer_image_or_says_that_it_does_not() {
    let following_patches = json!({"auto_update": {"track": "patch"}});
    let mut harness = following(&following_patches);
    check(&mut harness, 1, '5');
    apply_update(&mut harness, DAY);
    for (image, x_fizz, deployed, warning) in [
        ("app:1.0.0", &following_patches, "app:1.0.5", Some("keeps the newer image")),
        ("app:1.0.3", &following_patches, "app:1.0.3", Some("is an earlier image")),
        ("app:1.0.0", &json!({}), "app:1.0.0", Some("is an earlier image")),
        ("app:1.1.0", &following_patches, "app:1.1.0", None),
    ] {
        let mut request = request(image, '0', x_fizz);
        let warnings = keep_updated_images(&harness.view(), &shop(), &mut request);
        assert_eq!(request.model["services"]["web"]["image"], deployed);
        assert_eq!(request.images.values().any(|it| *it == pin('5')), deployed == "app:1.0.5");
        assert_eq!(
            warnings.first().map(|it| it.message.starts_with(warning.unwrap())),
            warning.map(|_| true)
        );
    }
}
