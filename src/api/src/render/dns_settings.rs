//! Converts between the record of a DNS provider and its settings in requests, responses and backups.

use std::{collections::BTreeSet, net::IpAddr};

use fizz_cluster::state::{DnsProviderRecord, DnsTargets};
use fizz_model::{HostName, WallTime};
use fizz_wire as wire;

/// The most addresses and excluded hosts of a zone.
const ADDRESSES_MAX: usize = 16;
const EXCLUDED_MAX: usize = 256;

/// Parses the name of a zone.
pub fn parse_zone(text: &str) -> Result<HostName, String> {
    let zone: HostName = text.parse().map_err(|error| format!("zone: {error}"))?;
    match zone.wildcard_domain() {
        Some(domain) => Err(format!("zone: a zone is no wildcard; use {domain}")),
        None => Ok(zone),
    }
}

/// The record of a new provider. `owner` is the id with which it marks its records.
pub fn parse_provider(
    zone: &HostName,
    settings: &wire::DnsSettings,
    owner: String,
    now: WallTime,
) -> Result<DnsProviderRecord, String> {
    if settings.server.as_ref().is_some_and(|server| server.contains(['@', '?'])) {
        return Err("server: it must have neither credentials nor a query".to_owned());
    }
    if settings.addresses.len() > ADDRESSES_MAX || settings.exclude.len() > EXCLUDED_MAX {
        return Err(format!(
            "a zone can have {ADDRESSES_MAX} addresses and {EXCLUDED_MAX} excluded hosts"
        ));
    }
    let mut addresses: BTreeSet<IpAddr> = BTreeSet::new();
    for text in &settings.addresses {
        let address = text.parse().map_err(|_| format!("addresses: `{text}` is no IP address"))?;
        addresses.insert(address);
    }
    let targets = match (&settings.targets, addresses.is_empty()) {
        (wire::DnsTargets::Public, true) => DnsTargets::Public,
        (wire::DnsTargets::Private, true) => DnsTargets::Private,
        (wire::DnsTargets::None, true) => DnsTargets::NoRecords,
        (wire::DnsTargets::Fixed, false) => DnsTargets::Fixed(addresses),
        _ => {
            return Err("targets: use `public`, `private` or `none`, or `fixed` with `addresses`"
                .to_owned());
        }
    };
    Ok(DnsProviderRecord {
        kind: settings.kind.parse().map_err(|error| format!("kind: {error}"))?,
        server: settings.server.clone(),
        owner,
        targets,
        excluded: parse_hosts(zone, &settings.exclude)?,
        adopted: BTreeSet::new(),
        created: now,
        revision: now.0,
    })
}

/// Parses hosts, which must be in a zone.
pub(crate) fn parse_hosts(zone: &HostName, texts: &[String]) -> Result<BTreeSet<HostName>, String> {
    let mut hosts = BTreeSet::new();
    for text in texts {
        let host = text.parse::<HostName>().map_err(|error| error.to_string())?;
        if !host.is_within(zone.as_str()) {
            return Err(format!("{host} is not in the zone {zone}; write the full name"));
        }
        hosts.insert(host);
    }
    Ok(hosts)
}

/// The settings of a provider.
#[must_use]
pub fn settings_of(provider: &DnsProviderRecord) -> wire::DnsSettings {
    let (targets, addresses) = match &provider.targets {
        DnsTargets::Public => (wire::DnsTargets::Public, vec![]),
        DnsTargets::Private => (wire::DnsTargets::Private, vec![]),
        DnsTargets::NoRecords => (wire::DnsTargets::None, vec![]),
        DnsTargets::Fixed(all) => {
            (wire::DnsTargets::Fixed, all.iter().map(ToString::to_string).collect())
        }
    };
    wire::DnsSettings {
        kind: provider.kind.to_string(),
        server: provider.server.clone(),
        targets,
        addresses,
        exclude: provider.excluded.iter().map(ToString::to_string).collect(),
    }
}
