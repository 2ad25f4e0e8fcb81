//! DNS providers in backups.

use std::sync::Arc;

use fizz_api::dns_settings::{parse_provider, parse_zone, settings_of};
use fizz_cluster::{
    secrets::Vault,
    state::{Change, ClusterState, SecretPath},
};
use fizz_model::HostName;
use fizz_wire::{SecretValue, SetDnsProvider};

use super::input::RestoringNode;

pub(super) fn collect(
    state: &ClusterState,
    zone: &HostName,
    credentials: SecretValue,
) -> Option<(String, SetDnsProvider)> {
    let settings = settings_of(state.dns_providers().get(zone)?);
    Some((zone.to_string(), SetDnsProvider { settings, credentials }))
}

/// The restored provider gets a new owner id. The original cluster may still run, and must not lose its visitors.
pub(super) fn restore(
    zone: &str,
    saved: &SetDnsProvider,
    vault: &Vault,
    restorer: &RestoringNode,
) -> Result<[Change; 2], String> {
    let in_section = |why| format!("dns_providers: {why}");
    let zone = parse_zone(zone).map_err(in_section)?;
    let owner = format!("{}-{:x}", restorer.id.short(), restorer.now.0);
    let provider =
        parse_provider(&zone, &saved.settings, owner, restorer.now).map_err(in_section)?;
    let path = SecretPath::DnsProvider(zone.clone());
    let sealed = vault.seal(&path, &saved.credentials.0).map_err(|error| error.to_string())?;
    Ok([
        Change::Secret(path, Some(Arc::new(sealed))),
        Change::DnsProvider(zone, Some(Arc::new(provider))),
    ])
}
