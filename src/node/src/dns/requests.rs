//! Requests that add and remove DNS providers, and that record the updates of their zones.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{
    Change, DNS_PROVIDERS, DnsConflict, DnsFailure, DnsProviderRecord, DnsStatusRecord, SecretPath,
};
use fizz_model::{ContentHash, HostName, Millis, WallTime};

use super::zone::RETRY_TIME_MAX;
use crate::{
    Now, Refusal, Response,
    request::dns::{DesiredRecords, DnsRequest},
    secrets::wrapping::{require_secrets_lock_key, wrap_secret},
    store::Store,
};

const ZONES_MAX: usize = 64;

/// The most conflicts that a status lists.
const CONFLICTS_MAX: usize = 256;

/// The pause after the first failure, which doubles up to the second value.
const BACKOFF_MIN: Millis = Millis::from_secs(2);
const BACKOFF_MAX: Millis = Millis::from_secs(64);

/// The longest reason in a status. It may quote the provider.
const REASON_CHARS_MAX: usize = 400;

/// Carries out a request about a zone.
pub(crate) fn change_dns(
    store: &mut Store,
    zone: HostName,
    request: DnsRequest,
    now: Now,
) -> Result<Response, Refusal> {
    let current = store.state.dns_providers().get(&zone).map(|it| DnsProviderRecord::clone(it));
    let current =
        current.ok_or_else(|| Refusal::NotFound { what: "DNS zone", name: zone.to_string() });
    let status = store.state.dns_statuses().get(&zone).map(|it| DnsStatusRecord::clone(it));
    let credentials = SecretPath::DnsProvider(zone.clone());
    let changes = match request {
        DnsRequest::Add(mut provider, sealed) => {
            store.state.supports(DNS_PROVIDERS).map_err(|it| Refusal::Conflict(it.to_string()))?;
            require_secrets_lock_key(store)?;
            match current {
                Ok(old) => {
                    provider = DnsProviderRecord {
                        owner: old.owner,
                        created: old.created,
                        revision: old.revision,
                        ..provider
                    }
                }
                Err(_) if store.state.dns_providers().iter().count() < ZONES_MAX => {}
                Err(_) => {
                    return Err(Refusal::Conflict(format!(
                        "a cluster can have at most {ZONES_MAX} DNS zones"
                    )));
                }
            }
            let wrapped = Arc::new(wrap_secret(store, &credentials, sealed));
            vec![Change::Secret(credentials, Some(wrapped)), next_revision(zone, provider, now)]
        }
        DnsRequest::Remove => {
            current?;
            vec![
                Change::DnsProvider(zone.clone(), None),
                Change::DnsStatus(zone, None),
                Change::Secret(credentials, None),
            ]
        }
        DnsRequest::Adopt(mut adopted) => {
            let current = current?;
            // An earlier request may not have been carried out yet.
            if status.is_none_or(|it| it.revision != current.revision) {
                adopted.extend(current.adopted.iter().cloned());
            }
            vec![next_revision(zone, DnsProviderRecord { adopted, ..current }, now)]
        }
        DnsRequest::Updated(records, conflicts) => {
            current?;
            let next = after_update(store, status.as_ref(), records, conflicts, now.wall);
            let has_changed = status.as_ref() != Some(&next);
            has_changed.then(|| Change::DnsStatus(zone, Some(Arc::new(next)))).into_iter().collect()
        }
        DnsRequest::Failed { revision, reason, retry_after } => {
            current?;
            let status = status.unwrap_or_else(|| empty_status(store));
            let earlier = status.failure.as_ref().filter(|it| it.revision == revision);
            let count = earlier.map_or(0, |it| it.count);
            let backoff = Millis(BACKOFF_MIN.0 << count.min(16)).min(BACKOFF_MAX);
            let failure = Some(DnsFailure {
                revision,
                count: count.saturating_add(1),
                retry_at: now.wall + backoff.max(retry_after).min(RETRY_TIME_MAX),
                reason: reason.chars().take(REASON_CHARS_MAX).collect(),
            });
            vec![Change::DnsStatus(
                zone,
                Some(Arc::new(DnsStatusRecord { writer: store.me, failure, ..status })),
            )]
        }
    };
    store.write_batch(changes, now);
    Ok(Response::Done)
}

/// The revision is a time, so that a provider that was removed and added again repeats none.
fn next_revision(zone: HostName, provider: DnsProviderRecord, now: Now) -> Change {
    let revision = now.wall.0.max(provider.revision.saturating_add(1));
    Change::DnsProvider(zone, Some(Arc::new(DnsProviderRecord { revision, ..provider })))
}

fn after_update(
    store: &Store,
    before: Option<&DnsStatusRecord>,
    records: DesiredRecords,
    conflicts: BTreeMap<HostName, DnsConflict>,
    now: WallTime,
) -> DnsStatusRecord {
    let last_removal = match before {
        Some(before) if before.addresses.is_subset(&records.addresses) => before.last_removal,
        Some(_) => now,
        None => WallTime::default(),
    };
    DnsStatusRecord {
        revision: records.revision,
        hosts: records.hosts_hash(),
        last_removal,
        addresses: records.addresses,
        conflicts: conflicts.into_iter().take(CONFLICTS_MAX).collect(),
        ..empty_status(store)
    }
}

fn empty_status(store: &Store) -> DnsStatusRecord {
    DnsStatusRecord {
        writer: store.me,
        revision: 0,
        hosts: ContentHash(0),
        addresses: BTreeSet::new(),
        last_removal: WallTime::default(),
        conflicts: BTreeMap::new(),
        failure: None,
    }
}
