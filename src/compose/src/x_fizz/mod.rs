//! Decodes `x-fizz`, the Compose extension field for Fizz's own settings, which the Compose specification does not
//! have.
//!
//! As an `x-` key, it is ignored by other tools and kept in the output of `fizz config`. An unknown key inside it is an
//! error.

mod auto_update;
pub(super) mod backup;
pub(super) mod checks;
pub(super) mod engine_networks;
pub(super) mod error_page;
pub(super) mod federation;
pub(super) mod group;
pub(super) mod http;
mod keys;
pub(super) mod mask;
pub(super) mod monitor;
pub(super) mod primary;
pub(super) mod secret;
pub(super) mod volume;

use std::collections::BTreeMap;

use fizz_model::{
    NodeName, Schedule, ServiceName, TimeZone,
    spec::{
        Affinity, ConcurrencyPolicy, CronSpec, IngressSpec, JobSpec, MissedRunPolicy,
        NetworkPartitionMode, ProjectFizzSettings, ServiceFizzSettings,
    },
};

use super::decode::{cursor::Cursor, declared_names::DeclaredNames, text};
use http::TRUST_LABELS;
use keys::mapping_with_keys;

/// Decodes `x-fizz` of the top level.
pub(super) fn project(cursor: &Cursor<'_>, names: &DeclaredNames<'_>) -> ProjectFizzSettings {
    let cursor = mapping_with_keys(cursor, &["import", "partition", TRUST_LABELS]);
    // It has had its effect when the project was loaded.
    cursor.key(TRUST_LABELS).flag();
    let imports = federation::imports(&cursor.key("import"), names);
    ProjectFizzSettings { partition: partition(&cursor), imports }
}

/// Decodes `x-fizz` of a service.
pub(super) fn service(
    service: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    service_name: &ServiceName,
) -> ServiceFizzSettings {
    let cursor = mapping_with_keys(&service.key("x-fizz"), &KEYS);
    let placement = mapping_with_keys(&cursor.key("placement"), &PLACEMENT_KEYS);
    let update = mapping_with_keys(&cursor.key("update"), &["canary", "canary_weight", "snapshot"]);
    let health = mapping_with_keys(&cursor.key("health"), &HEALTH_KEYS);
    let nodes = placement.key("nodes");
    ServiceFizzSettings {
        node_labels: placement.key("labels").pairs(),
        nodes: nodes
            .items()
            .iter()
            .filter_map(|item| item.name::<NodeName>().map(|name| name.to_string()))
            .collect(),
        affinities: affinities(&placement, names, service_name),
        group: cursor.key("group").name(),
        partition: partition(&cursor),
        ingress: ingress(&cursor.key("ingress")),
        http: http::routes(service, &|name| names.service(name.text()?, name)),
        export: federation::export(service),
        canary: update.key("canary").integer(1, u32::MAX.into()),
        canary_weight: canary_weight(&update),
        snapshot: update.key("snapshot").flag().unwrap_or(false),
        auto_update: auto_update::decode(service),
        failed_after: health.key("failed_after").integer(1, u32::MAX.into()),
        primary: primary::check(&cursor.key("primary")),
        placeholders: cursor.key("placeholders").flag().unwrap_or(false),
        job: job(&cursor.key("job")),
        cron: cron(&cursor.key("cron")),
        pre_deploy: pre_deploy(&cursor.key("pre_deploy"), names, service_name),
        bind_backups: backup::of_bind_mounts(service, names),
        disposable: cursor.key("disposable").flag().unwrap_or(false),
        disposable_mounts: volume::disposable_mounts(service),
    }
}

/// The keys of a service's `x-fizz`.
pub(super) const KEYS: [&str; 19] = [
    "auto_update",
    "cron",
    "disposable",
    "engine_networks",
    "error_page",
    "export",
    "group",
    "health",
    "http",
    "ingress",
    "job",
    "mask",
    "monitor",
    "partition",
    "placeholders",
    "placement",
    "pre_deploy",
    "primary",
    "update",
];
const PLACEMENT_KEYS: [&str; 4] = ["affinity", "anti_affinity", "labels", "nodes"];
const HEALTH_KEYS: [&str; 8] = [
    "failed_after",
    "http",
    "interval",
    "retries",
    "start_interval",
    "start_period",
    "tcp",
    "timeout",
];

/// What a service does in a network partition: run on both sides (`available`), or only on a side with a quorum
/// (`singleton`).
fn partition(cursor: &Cursor<'_>) -> Option<NetworkPartitionMode> {
    cursor.key("partition").keyword(&[
        ("available", NetworkPartitionMode::Available),
        ("singleton", NetworkPartitionMode::Singleton),
    ])
}

fn affinities(
    placement: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    service_name: &ServiceName,
) -> Vec<Affinity> {
    let mut affinities: BTreeMap<ServiceName, Affinity> = BTreeMap::new();
    for (key, is_near) in [("affinity", true), ("anti_affinity", false)] {
        for item in placement.key(key).items() {
            let Some(service) = item.text().and_then(|text| names.service(text, &item)) else {
                continue;
            };
            if is_near && service == *service_name {
                item.error("a service can't have affinity to itself; use `anti_affinity`");
            } else if affinities.contains_key(&service) {
                item.error(format!("`{service}` is listed twice; keep one of the two"));
            }
            affinities.insert(service.clone(), Affinity { service, is_near });
        }
    }
    affinities.into_values().collect()
}

/// How the connections to a service's published ports are balanced and filtered.
fn ingress(cursor: &Cursor<'_>) -> Option<IngressSpec> {
    let cursor = mapping_with_keys(cursor, &["affinity", "allow", "drain", "local_first"]);
    cursor.is_set().then(|| IngressSpec {
        local_first: cursor.key("local_first").flag().unwrap_or(false),
        affinity: cursor
            .key("affinity")
            .keyword(&[("none", false), ("source", true)])
            .unwrap_or(false),
        allow: {
            let cursor = cursor.key("allow");
            let ranges = cursor.items().into_iter();
            ranges
                .filter_map(|cursor| {
                    cursor.parse("a range such as `192.0.2.0/24`", http::values::address_range)
                })
                .collect()
        },
        drain: cursor.key("drain").parse("a duration such as `30s`", text::duration),
    })
}

/// The percentage of connections that canaries get.
fn canary_weight(update: &Cursor<'_>) -> Option<u32> {
    let weight = update.key("canary_weight");
    if weight.is_set() && !update.key("canary").is_set() {
        weight.error("there are no canaries; set `canary` to how many replicas update first");
    }
    weight.integer(0, 100)
}

fn job(cursor: &Cursor<'_>) -> Option<JobSpec> {
    let cursor = mapping_with_keys(cursor, &["retries", "timeout"]);
    cursor.is_set().then(|| JobSpec {
        retries: cursor.key("retries").integer(0, u32::MAX.into()).unwrap_or(0),
        timeout: cursor.key("timeout").parse("a duration such as `10m`", text::duration),
    })
}

fn cron(cursor: &Cursor<'_>) -> Option<CronSpec> {
    let cursor = mapping_with_keys(cursor, &["concurrency", "missed", "schedule", "time_zone"]);
    if !cursor.is_set() {
        return None;
    }
    let schedule_cursor = cursor.key("schedule");
    if !schedule_cursor.is_set() {
        schedule_cursor.error("is missing; write `minute hour day month weekday`, or `@daily`");
    }
    let parsed = schedule_cursor.text().map(str::parse::<Schedule>);
    let schedule =
        parsed.and_then(|parsed| parsed.map_err(|message| schedule_cursor.error(message)).ok());
    let time_zone = cursor
        .key("time_zone")
        .parse("an IANA time zone such as `Europe/Berlin`", |text| text.parse::<TimeZone>().ok());
    Some(CronSpec {
        schedule: schedule?,
        time_zone: time_zone.unwrap_or_else(TimeZone::utc),
        concurrency: cursor
            .key("concurrency")
            .keyword(&[
                ("forbid", ConcurrencyPolicy::Forbid),
                ("allow", ConcurrencyPolicy::Allow),
                ("replace", ConcurrencyPolicy::Replace),
            ])
            .unwrap_or_default(),
        missed: cursor
            .key("missed")
            .keyword(&[("skip", MissedRunPolicy::Skip), ("run_once", MissedRunPolicy::RunOnce)])
            .unwrap_or_default(),
    })
}

/// The job that must complete before each version of the service is rolled out.
fn pre_deploy(
    cursor: &Cursor<'_>,
    names: &DeclaredNames<'_>,
    service_name: &ServiceName,
) -> Option<ServiceName> {
    let cursor = mapping_with_keys(cursor, &["service"]);
    let service = cursor.key("service");
    if cursor.is_set() && !service.is_set() {
        cursor.error("has no `service`; specify the job that must complete first");
    }
    let name = service.text().and_then(|text| names.service(text, &service))?;
    if name == *service_name {
        service.error("a service cannot run before itself; specify a job");
        return None;
    }
    Some(name)
}

#[cfg(test)]
mod tests;
