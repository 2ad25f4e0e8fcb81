//! Decodes `x-fizz.backup` of a volume or bind mount.

use std::collections::BTreeMap;

use super::keys::mapping_with_keys;
use crate::{
    compose::{
        decode::{cursor::Cursor, declared_names::DeclaredNames, text},
        tree::Node,
        tree_query,
    },
    model::{
        TimeZone,
        spec::{BackupCredential, BackupHook, BackupSpec},
    },
};

const KEYS: [&str; 7] =
    ["before", "keep", "pause_timeout", "schedule", "secrets", "time_zone", "to"];

/// Decodes `backup`. `None` if it is not set, or invalid.
pub(super) fn decode(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<BackupSpec> {
    let cursor = mapping_with_keys(cursor, &KEYS);
    cursor.node()?.as_map()?;
    let (to, schedule) = (cursor.key("to"), cursor.key("schedule"));
    if !to.is_set() {
        to.error("is missing; name a restic repository, such as `/srv/backups`");
    }
    let repository = to.text().and_then(|text| text.parse().map_err(|why| to.error(why)).ok());
    let time_zone = cursor
        .key("time_zone")
        .parse("an IANA time zone such as `Europe/Berlin`", |text| text.parse().ok());
    let pause_timeout = cursor.key("pause_timeout").parse("a duration such as `30s`", |text| {
        text::duration(text).filter(|duration| duration.0 != 0)
    });
    Some(BackupSpec {
        schedule: schedule
            .text()
            .and_then(|text| text.parse().map_err(|why| schedule.error(why)).ok()),
        time_zone: time_zone.unwrap_or_else(TimeZone::utc),
        secrets: secrets(&cursor.key("secrets"), names),
        keep: keep(&cursor.key("keep")),
        before: hook(&cursor.key("before"), names),
        pause_timeout: pause_timeout.unwrap_or(BackupSpec::PAUSE_TIMEOUT),
        repository: repository?,
    })
}

/// The backups of a service's bind mounts, by their paths on the node.
pub(super) fn of_bind_mounts(
    service: &Cursor<'_>,
    names: &DeclaredNames<'_>,
) -> BTreeMap<String, BackupSpec> {
    let mut backups = BTreeMap::new();
    for mount in service.key("volumes").items() {
        let extension = mapping_with_keys(&mount.key("x-fizz"), &["backup"]);
        let Some(backup) = decode(&extension.key("backup"), names) else { continue };
        if mount.key("type").text() == Some("bind") {
            backups.extend(mount.key("source").string().map(|path| (path, backup)));
        } else {
            extension.error("is for bind mounts; a volume has it under the top-level `volumes`");
        }
    }
    backups
}

/// The keys of the secrets that the backups of a model name.
pub(in crate::compose) fn secret_keys(root: &Node) -> impl Iterator<Item = &str> {
    let mounts = tree_query::section(root, "services")
        .filter_map(|(_, service)| service.get("volumes")?.as_list())
        .flatten();
    let volumes = tree_query::section(root, "volumes").map(|(_, volume)| volume);
    volumes
        .chain(mounts)
        .filter_map(|node| node.get("x-fizz")?.get("backup")?.get("secrets")?.as_map())
        .flatten()
        .filter_map(|(_, entry)| entry.node.as_text())
}

fn secrets(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> BTreeMap<BackupCredential, String> {
    let cursor = mapping_with_keys(cursor, &BackupCredential::ALL.map(|(key, _)| key));
    if cursor.key("password").string().is_none() {
        cursor.error("has no `password`; name the secret that has the repository's password");
    }
    let secret = |(key, credential)| {
        let cursor = cursor.key(key);
        let name = cursor.string()?;
        names.check_backup_secret(&name, &cursor);
        Some((credential, name))
    };
    BackupCredential::ALL.into_iter().filter_map(secret).collect()
}

/// A number of snapshots, or a number for each rule.
fn keep(cursor: &Cursor<'_>) -> BTreeMap<&'static str, u32> {
    let count = |cursor: &Cursor<'_>| cursor.integer(1, 100_000);
    if cursor.node().is_some_and(|node| node.as_text().is_some()) {
        return count(cursor).map(|count| ("last", count)).into_iter().collect();
    }
    let cursor = mapping_with_keys(cursor, &BackupSpec::KEEP_RULES);
    let rules = BackupSpec::KEEP_RULES.into_iter();
    rules.filter_map(|rule| Some((rule, count(&cursor.key(rule))?))).collect()
}

fn hook(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<BackupHook> {
    let cursor = mapping_with_keys(cursor, &["command", "service", "user"]);
    cursor.node()?;
    let (service, command) = (cursor.key("service"), cursor.key("command"));
    // As in `healthcheck.test`, a string is for the container's shell.
    let words = match command.node().and_then(Node::as_text) {
        Some("") => Vec::new(),
        Some(line) => ["/bin/sh", "-c", line].map(str::to_owned).into(),
        None => command.strings(),
    };
    if words.is_empty() {
        command.error("is missing; write the command that makes the dump");
    }
    if !service.is_set() {
        service.error("is missing; name the service in whose container the command runs");
    }
    let service = names.service(service.text()?, &service)?;
    Some(BackupHook { service, command: words, user: cursor.key("user").string() })
}
