//! Decodes `x-fizz` of a top-level volume: its backups and its standby copies.

use std::collections::BTreeSet;

use fizz_model::{
    Millis,
    spec::{StandbyCopySpec, VolumeFizzSettings, VolumeSharing},
};

use super::{backup, keys::mapping_with_keys};
use crate::decode::{cursor::Cursor, declared_names::DeclaredNames, text};

/// The keys of a volume's `x-fizz`.
const KEYS: [&str; 5] = ["backup", "derived_from", "disposable", "sharing", "standby"];

/// The maximum number of standby copies. Making each of them pauses the services.
const COPIES_MAX: i64 = 4;

/// The default and the shortest time between two standby copies.
const INTERVAL_DEFAULT: Millis = Millis::from_secs(5 * 60);
const INTERVAL_MIN: Millis = Millis::from_secs(5);

/// Decodes `x-fizz` of a volume. No container depends on it, so a change replaces none.
pub(crate) fn decode(volume: &Cursor<'_>, names: &DeclaredNames<'_>) -> VolumeFizzSettings {
    let cursor = mapping_with_keys(&volume.key("x-fizz"), &KEYS);
    VolumeFizzSettings {
        backup: backup::decode(&cursor.key("backup"), names),
        standby: standby(&cursor.key("standby")),
        disposable: disposable(&cursor),
        sharing: sharing(volume, &cursor),
        derived_from: derived_from(&cursor, names),
    }
}

fn derived_from(settings: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<String> {
    let cursor = settings.key("derived_from");
    let origin = cursor.string()?;
    names.check_origin_volume(&origin, &cursor);
    if let Some(key) = ["backup", "disposable"].into_iter().find(|key| settings.key(key).is_set()) {
        cursor.error(format!(
            "cannot be combined with `{key}`, because a derived volume keeps its data until `{origin}` is restored, \
             and then starts empty; remove one of them"
        ));
    }
    Some(origin)
}

fn sharing(volume: &Cursor<'_>, settings: &Cursor<'_>) -> Option<VolumeSharing> {
    let cursor = settings.key("sharing");
    let sharing = cursor.keyword(&[
        ("per_replica", VolumeSharing::PerReplica),
        ("per_node", VolumeSharing::PerNode),
        ("shared", VolumeSharing::Shared),
    ])?;
    let has_driver = volume.key("driver").text().is_some_and(|driver| driver != "local");
    if has_driver || !volume.key("driver_opts").pairs().is_empty() {
        cursor.error(
            "is only for local volumes without `driver_opts`, because the driver decides where other volumes keep \
             their data; remove it",
        );
    } else if sharing != VolumeSharing::Shared && settings.key("standby").is_set() {
        cursor.error(
            "must be `shared` for a volume with `standby`, because standby copies are made of one volume; change it, \
             or remove `standby`",
        );
    }
    Some(sharing)
}

/// The paths in the container of a service's mounts that have `x-fizz.disposable`.
pub(super) fn disposable_mounts(service: &Cursor<'_>) -> BTreeSet<String> {
    let volumes = service.key("volumes");
    let mounts = volumes.items().into_iter();
    let marked = mounts.filter(|mount| disposable(&mount.key("x-fizz")));
    marked.filter_map(|mount| mount.key("target").string()).collect()
}

/// `disposable` of a volume or a mount.
fn disposable(settings: &Cursor<'_>) -> bool {
    let cursor = settings.key("disposable");
    let is_disposable = cursor.flag().unwrap_or(false);
    let protection = ["backup", "standby"].into_iter().find(|key| settings.key(key).is_set());
    if is_disposable && let Some(key) = protection {
        cursor.error(format!(
            "cannot be combined with `{key}`, which protects the data; remove one of them"
        ));
    }
    is_disposable
}

fn standby(cursor: &Cursor<'_>) -> Option<StandbyCopySpec> {
    let cursor = mapping_with_keys(cursor, &["copies", "every"]);
    cursor.node()?.as_map()?;
    let every = cursor.key("every").parse("a duration of at least `5s`, such as `5m`", |text| {
        text::duration(text).filter(|duration| *duration >= INTERVAL_MIN)
    });
    let copies = cursor.key("copies").integer(1, COPIES_MAX);
    Some(StandbyCopySpec { copies: copies.unwrap_or(1), every: every.unwrap_or(INTERVAL_DEFAULT) })
}
