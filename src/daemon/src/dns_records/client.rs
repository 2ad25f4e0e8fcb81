//! Opens a zone at its provider, and publishes the TXT records of DNS-01 challenges there.

use std::time::Duration;

use fizz_cluster::state::{DnsProviderRecord, SecretPath};
use fizz_dns::{DnsError, DnsErrorKind, RecordKind, Zone};
use fizz_model::HostName;
use fizz_node::{NodeView, dns::provider_of};
use tokio::time::sleep;

use super::plan::change_to;
use crate::shared_vault::SharedVault;

/// How often the record of a challenge is tried. The orders of a domain and of its wildcard change the same record.
const ATTEMPTS_MAX: u32 = 4;
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// A client for a zone, with the stored credentials.
pub(super) fn open(
    view: &NodeView,
    vault: &SharedVault,
    zone: &HostName,
    provider: &DnsProviderRecord,
) -> Result<Zone, String> {
    let unreadable = |why: String| {
        format!("node {} can't read the provider's credentials: {why}", view.name_of(view.me))
    };
    let stored = vault.open_stored(view, &SecretPath::DnsProvider(zone.clone()));
    let stored = stored.map_err(|error| unreadable(error.to_string()))?;
    let stored = stored.ok_or_else(|| unreadable("they are missing".to_owned()))?;
    let credentials = str::from_utf8(&stored).map_err(|error| unreadable(error.to_string()))?;
    Zone::new(provider.kind, zone.as_str(), provider.server.as_deref(), credentials)
        .map_err(|error| error.to_string())
}

/// Adds a value to a TXT record, or removes it. Other values stay.
pub(crate) async fn set_challenge(
    view: &NodeView,
    vault: &SharedVault,
    (name, value): (&str, &str),
    is_present: bool,
) -> Result<(), String> {
    let name = name.parse::<HostName>().map_err(|error| error.to_string())?;
    let (zone, provider) = provider_of(&view.state, &name).ok_or_else(|| {
        format!("the challenge belongs at {name}, which is in no zone of `fizz dns provider ls`")
    })?;
    let client = open(view, vault, zone, provider)?;
    for _ in 1..ATTEMPTS_MAX {
        match try_set_challenge(&client, &name, value, is_present).await {
            Err(error)
                if matches!(error.kind, DnsErrorKind::Conflict | DnsErrorKind::Unavailable) =>
            {
                sleep(RETRY_PAUSE).await
            }
            result => return result.map_err(|error| error.to_string()),
        }
    }
    try_set_challenge(&client, &name, value, is_present).await.map_err(|error| error.to_string())
}

/// Makes one attempt to add a value to a TXT record, or to remove it.
async fn try_set_challenge(
    client: &Zone,
    name: &HostName,
    value: &str,
    is_present: bool,
) -> Result<(), DnsError> {
    let sets = client.list().await?;
    let old = sets.iter().find(|set| set.name == name.as_str() && set.kind == RecordKind::Txt);
    let mut values = old.map(|set| set.values.clone()).unwrap_or_default();
    values.retain(|it| it != value);
    values.extend(is_present.then(|| value.to_owned()));
    match change_to(old, name.as_str(), RecordKind::Txt, values) {
        Some(change) => client.apply(&[change]).await,
        None => Ok(()),
    }
}
