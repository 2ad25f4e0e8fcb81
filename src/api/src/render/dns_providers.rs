//! DNS zones with a provider.

use std::collections::BTreeSet;

use fizz_model::{HostName, WallTime, spec::ProjectSpec};
use fizz_node::{
    NodeView,
    dns::{DnsZone, RECORD_TTL, ZoneState, describe_conflict},
};
use fizz_wire::{DnsHost, DnsProvider, DnsZoneState, PlannedDnsRecord};

use super::dns_settings::settings_of;

pub(crate) fn dns_provider(view: &NodeView, zone: &DnsZone<'_>, now: WallTime) -> DnsProvider {
    let desired = zone.desired(now);
    let state = zone.state(&desired);
    let mut hosts = Vec::new();
    for host in &desired.hosts {
        let conflict = zone.status.and_then(|status| status.conflicts.get(host));
        let conflict = conflict.map(|conflict| describe_conflict(*conflict).to_owned());
        hosts.push(DnsHost { name: host.to_string(), conflict });
    }
    DnsProvider {
        zone: zone.name.to_string(),
        settings: settings_of(zone.provider),
        state: match state {
            ZoneState::NoRecords => DnsZoneState::NoRecords,
            ZoneState::Current => DnsZoneState::Current,
            ZoneState::Updating => DnsZoneState::Updating,
            ZoneState::Failing(_) | ZoneState::NoAddress | ZoneState::NoMajority => {
                DnsZoneState::Failing
            }
        },
        summary: state.describe().to_owned(),
        hosts,
        addresses: zone
            .status
            .iter()
            .flat_map(|it| &it.addresses)
            .map(ToString::to_string)
            .collect(),
        nodes: zone.published_nodes().map(|node| view.name_of(node)).collect(),
        ttl_seconds: RECORD_TTL.0 / 1_000,
        created_ms: zone.provider.created.0,
    }
}

/// The records for the hosts that a planned project has, and the deployed one has not.
pub(crate) fn planned_dns_records(
    view: &NodeView,
    planned: &ProjectSpec,
    now: WallTime,
) -> Vec<PlannedDnsRecord> {
    let deployed = view.projects.get(&planned.name).map(|project| hosts_of(project));
    let new = &hosts_of(planned) - &deployed.unwrap_or_default();
    let mut records = vec![];
    for zone in view.dns_zones().filter(|zone| new.iter().any(|host| zone.publishes(host))) {
        let addresses: Vec<String> =
            zone.desired(now).addresses.iter().map(ToString::to_string).collect();
        let hosts = new.iter().filter(|host| zone.publishes(host) && !addresses.is_empty());
        records.extend(
            hosts.map(|host| PlannedDnsRecord {
                host: host.to_string(),
                addresses: addresses.clone(),
            }),
        );
    }
    records
}

fn hosts_of(project: &ProjectSpec) -> BTreeSet<HostName> {
    let routes = project.route_targets().flat_map(|spec| &spec.x_fizz.http);
    routes.filter_map(|route| route.host.clone()).collect()
}
