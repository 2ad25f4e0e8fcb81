//! Decodes `x-fizz.backup` of a volume or bind mount: its backups with restic.

use std::collections::BTreeMap;

use fizz_model::{
    TimeZone,
    spec::{
        BackupCommand, BackupCredential, BackupRepository, BackupRepositoryKind, BackupSpec,
        S3Options,
    },
};

use super::keys::mapping_with_keys;
use crate::{
    decode::{cursor::Cursor, declared_names::DeclaredNames, text},
    tree::Node,
    tree_query,
};

const KEYS: [&str; 8] =
    ["before", "keep", "pause_timeout", "s3", "schedule", "secrets", "time_zone", "to"];

/// Decodes `backup`. `None` if it is not set, or invalid.
pub(super) fn decode(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<BackupSpec> {
    let cursor = mapping_with_keys(cursor, &KEYS);
    cursor.node()?.as_map()?;
    let to = cursor.key("to");
    let schedule = cursor.key("schedule");
    if !to.is_set() {
        to.error("is missing; specify a restic repository, such as `/srv/backups`");
    }
    let repository = to.text().and_then(|text| text.parse().map_err(|why| to.error(why)).ok());
    let repository = repository.and_then(|found| with_s3_options(found, &cursor.key("s3")));
    let secrets = secrets(&cursor.key("secrets"), names);
    let s3_keys = [BackupCredential::S3AccessKey, BackupCredential::S3SecretKey];
    if repository.as_ref().map(BackupRepository::kind) == Some(&BackupRepositoryKind::S3)
        && !s3_keys.iter().all(|key| secrets.contains_key(key))
    {
        cursor
            .key("secrets")
            .error("needs `s3_access_key` and `s3_secret_key` for this repository");
    }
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
        secrets,
        keep: keep(&cursor.key("keep")),
        before: before_command(&cursor.key("before"), names),
        pause_timeout: pause_timeout.unwrap_or(BackupSpec::PAUSE_TIMEOUT),
        repository: repository?,
    })
}

fn with_s3_options(repository: BackupRepository, cursor: &Cursor<'_>) -> Option<BackupRepository> {
    let cursor = mapping_with_keys(cursor, &["bucket_lookup", "region"]);
    let options = S3Options {
        region: cursor.key("region").string(),
        bucket_lookup: cursor.key("bucket_lookup").string(),
    };
    repository.with_s3_options(options).map_err(|why| cursor.error(why)).ok()
}

/// The backups of a service's bind mounts, by their paths on the node.
pub(super) fn of_bind_mounts(
    service: &Cursor<'_>,
    names: &DeclaredNames<'_>,
) -> BTreeMap<String, BackupSpec> {
    let mut backups = BTreeMap::new();
    for mount in service.key("volumes").items() {
        let fizz_settings = mapping_with_keys(&mount.key("x-fizz"), &["backup", "disposable"]);
        let Some(backup) = decode(&fizz_settings.key("backup"), names) else { continue };
        if mount.key("type").text() == Some("bind") {
            backups.extend(mount.key("source").string().map(|path| (path, backup)));
        } else {
            fizz_settings
                .error("is for bind mounts; for a volume, set it in the top-level `volumes`");
        }
    }
    backups
}

/// The keys of the secrets that the backups of a project name.
pub(crate) fn secret_keys(root: &Node) -> impl Iterator<Item = &str> {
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
        cursor.error("has no `password`; specify the secret that contains the repository password");
    }
    let mut secrets = BTreeMap::new();
    for (key, credential) in BackupCredential::ALL {
        let cursor = cursor.key(key);
        if let Some(name) = cursor.string() {
            names.check_backup_secret(&name, &cursor);
            secrets.insert(credential, name);
        }
    }
    secrets
}

/// The retention policy: a number of snapshots, or a number for each of restic's `--keep-*` rules.
fn keep(cursor: &Cursor<'_>) -> BTreeMap<&'static str, u32> {
    let count = |cursor: &Cursor<'_>| cursor.integer(1, 100_000);
    if cursor.node().is_some_and(|node| node.as_text().is_some()) {
        return count(cursor).map(|count| ("last", count)).into_iter().collect();
    }
    let cursor = mapping_with_keys(cursor, &BackupSpec::KEEP_RULES);
    let rules = BackupSpec::KEEP_RULES.into_iter();
    rules.filter_map(|rule| Some((rule, count(&cursor.key(rule))?))).collect()
}

/// The command that runs in a service's container before each backup, such as a database dump.
fn before_command(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> Option<BackupCommand> {
    let cursor = mapping_with_keys(cursor, &["command", "service", "user"]);
    cursor.node()?;
    let service = cursor.key("service");
    let command = cursor.key("command");
    // As in `healthcheck.test`, a string is for the container's shell.
    let words = match command.node().and_then(Node::as_text) {
        Some("") => Vec::new(),
        Some(line) => ["/bin/sh", "-c", line].map(str::to_owned).into(),
        None => command.strings(),
    };
    if words.is_empty() {
        command.error("is missing; specify the command that creates the dump");
    }
    if !service.is_set() {
        service.error("is missing; specify the service whose container runs the command");
    }
    let service = names.service(service.text()?, &service)?;
    Some(BackupCommand { service, command: words, user: cursor.key("user").string() })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::{decode, diff::template_hash, json::to_tree, problem::Problems};

    fn problems_of(changes: &Value) -> String {
        let mut backup = json!({"to": "/r", "secrets": {"password": "word"}});
        backup.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
        let model = json!({
            "name": "shop",
            "services": {"db": {"image": "db"}},
            "volumes": {"data": {"x-fizz": {"backup": backup}}},
            "secrets": {"word": {}},
        });
        let mut problems = Problems::default();
        decode::project(&to_tree(&model), &mut problems);
        problems.to_string()
    }

    #[test]
    fn invalid_settings_are_errors_at_their_keys() {
        let valid = json!({"keep": {"daily": 7}, "before": {"service": "db", "command": "dump"}});
        assert_eq!(problems_of(&valid), "");
        for (changes, expected) in [
            (json!({"to": null}), "to: is missing"),
            (json!({"to": "backups"}), "to: is not a repository"),
            (json!({"to": "s3:host/bucket"}), "secrets: needs `s3_access_key`"),
            (json!({"s3": {"region": "eu"}}), "s3: these options need a repository that begins"),
            (json!({"to": "s3:h/b", "s3": {"region": "e u"}}), "s3: \"e u\" is not the name of a"),
            (json!({"to": "s3:h/b", "s3": {"bucket_lookup": "x"}}), "s3: the bucket lookup must"),
            (json!({"secrets": null}), "secrets: has no `password`"),
            (json!({"secrets": {"password": "w"}}), "secrets.password: `w` is not declared"),
            (json!({"keep": 0}), "keep: `0` is not an integer from 1"),
            (json!({"keep": {"dayly": 1}}), "keep.dayly: unknown key"),
            (json!({"schedule": "0 25 * * *"}), "schedule: `25`"),
            (json!({"before": {"service": "db"}}), "before.command: is missing"),
            (json!({"before": {"service": "x", "command": "a"}}), "before.service: there is no"),
        ] {
            let problems = problems_of(&changes);
            let expected = format!("volumes.data.x-fizz.backup.{expected}");
            assert!(problems.starts_with(&expected), "{problems}");
        }
    }

    #[test]
    fn the_backup_of_a_mount_replaces_no_container() {
        let mut service = json!({"volumes": [{"type": "bind", "source": "/a", "target": "/b"}]});
        let before = template_hash(&service, std::iter::empty());
        service["volumes"][0]["x-fizz"] = json!({"backup": {"to": "/r"}});
        assert_eq!(template_hash(&service, std::iter::empty()), before);
    }
}
