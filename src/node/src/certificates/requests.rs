//! Handles requests about the HTTP proxy's certificates: users' changes, and the progress of this node's orders.
//!
//! An order begins with a claim in the certificate's record. The claim, its updates and a failure are *derived writes*,
//! which lose against concurrent ordinary writes, such as a newly issued certificate or a user's change. Private keys
//! arrive already sealed.

use std::sync::Arc;

use fizz_cluster::state::{
    CertificateId, CertificateInfo, CertificateKind, CertificateRecord, Change, EncodingVersion,
    Feature, OrderAttempt, OrderError, OrderFailure, SealedSecret, SecretPath,
};
use fizz_model::{HostName, Millis, WallTime};

use super::needs::{RETRY_AFTER_MAX, is_order_due};
use crate::{
    CertificateRequest, Now, Refusal, Response,
    secrets::wrapping::{require_secrets_lock_key, wrap_secret},
    store::Store,
};

/// Certificates need version 5 of the replicated state's encoding on all nodes.
pub const CERTIFICATES: Feature =
    Feature { name: "certificates", encoding_version: EncodingVersion(5), first_release: "0.2" };

/// The backoff after the first failed order. It triples with each further failure, as Let's Encrypt allows only five
/// failed validations an hour for a name.
const BACKOFF_FIRST: Millis = Millis::from_secs(5 * 60);

const BACKOFF_MAX: Millis = Millis::from_secs(6 * 3600);

/// The most characters of a failure's text that are stored.
const DETAIL_CHARS_MAX: usize = 1_500;

/// Carries out a request about certificates.
pub(crate) fn change_certificate(
    store: &mut Store,
    request: CertificateRequest,
    now: Now,
) -> Result<Response, Refusal> {
    store.state.supports(CERTIFICATES).map_err(|error| Refusal::Conflict(error.to_string()))?;
    match request {
        CertificateRequest::Add(key, info, sealed) => {
            store_certificate(store, key, info, sealed, now)?
        }
        CertificateRequest::Issued(host, info, sealed) => {
            store_certificate(store, CertificateId::managed(&host), info, sealed, now)?;
        }
        CertificateRequest::Remove(key) => {
            certificate(store, &key)?;
            let secret = Change::Secret(SecretPath::Certificate(key.clone()), None);
            store.write_batch(vec![Change::Certificate(key, None), secret], now);
        }
        CertificateRequest::Renew(host) => {
            require_secrets_lock_key(store)?;
            let changes = renewals(store, |name| *name == host, true, now.wall);
            store.write_batch(changes, now);
        }
        CertificateRequest::SetAccount { sealed, is_new_authority } => {
            let mut changes = vec![secret_change(store, SecretPath::AcmeAccount, sealed)?];
            changes.extend(renewals(store, |_| true, is_new_authority, now.wall));
            store.write_batch(changes, now);
        }
        CertificateRequest::RemoveAccount => {
            store.write(Change::Secret(SecretPath::AcmeAccount, None), now);
        }
        CertificateRequest::Claim(host) => claim_order(store, &host, now)?,
        CertificateRequest::PresentChallenge(host, digest) => {
            update_order(store, &host, now, |attempt, _| {
                Some(OrderAttempt { tls_alpn: Some(digest), ..attempt })
            })?;
        }
        CertificateRequest::HandOver(host, node) => {
            update_order(store, &host, now, |attempt, _| Some(OrderAttempt { node, ..attempt }))?;
        }
        CertificateRequest::Failed(host, error) => {
            update_order(store, &host, now, |_, failure| {
                let count = failure.as_ref().map_or(0, |failure| failure.count).saturating_add(1);
                *failure = Some(order_failure(&error, count, now.wall));
                None
            })?
        }
        CertificateRequest::Reschedule { host, not_after, renew_at } => {
            reschedule_renewal(store, &host, not_after, renew_at, now)?;
        }
    }
    Ok(Response::Done)
}

/// A copy of a certificate's record.
fn certificate(store: &Store, key: &CertificateId) -> Result<CertificateRecord, Refusal> {
    let record = store.state.certificates().get(key).map(|record| CertificateRecord::clone(record));
    record.ok_or_else(|| Refusal::NotFound { what: "certificate", name: key.name.to_string() })
}

/// The change that stores a secret, encrypted again with the cluster's keys. Fails if this node lacks the key of
/// `fizz secret lock`.
fn secret_change(store: &Store, path: SecretPath, sealed: SealedSecret) -> Result<Change, Refusal> {
    require_secrets_lock_key(store)?;
    let wrapped = wrap_secret(store, &path, sealed);
    Ok(Change::Secret(path, Some(Arc::new(wrapped))))
}

/// Stores a certificate and its key. A new authority makes the managed certificates of its domain due for renewal.
fn store_certificate(
    store: &mut Store,
    key: CertificateId,
    info: CertificateInfo,
    sealed: SealedSecret,
    now: Now,
) -> Result<(), Refusal> {
    let mut changes = vec![secret_change(store, SecretPath::Certificate(key.clone()), sealed)?];
    if key.kind == CertificateKind::Authority {
        changes.extend(renewals(store, |host| host.is_within(key.name.as_str()), true, now.wall));
    }
    let record = CertificateRecord { issued: Some(info), ..CertificateRecord::default() };
    changes.push(Change::Certificate(key, Some(Arc::new(record))));
    store.write_batch(changes, now);
    Ok(())
}

/// The changes that end the backoff of the selected hosts. With `replaces_valid`, their certificates are due, too.
fn renewals(
    store: &Store,
    is_selected: impl Fn(&HostName) -> bool,
    replaces_valid: bool,
    now: WallTime,
) -> Vec<Change> {
    let records = store.state.certificates().iter();
    let selected =
        records.filter(|(key, _)| key.kind == CertificateKind::Managed && is_selected(&key.name));
    let changes = selected.filter_map(|(key, current)| {
        let mut record = CertificateRecord { failure: None, ..CertificateRecord::clone(current) };
        if replaces_valid && let Some(issued) = &mut record.issued {
            issued.renew_at = issued.renew_at.min(now);
        }
        (record != **current).then(|| Change::Certificate(key.clone(), Some(Arc::new(record))))
    });
    changes.collect()
}

fn claim_order(store: &mut Store, host: &HostName, now: Now) -> Result<(), Refusal> {
    require_secrets_lock_key(store)?;
    let key = CertificateId::managed(host);
    let current = certificate(store, &key).ok();
    if !is_order_due(current.as_ref(), store.me, now.wall) {
        return Err(Refusal::Conflict(format!("no order for {host} is due")));
    }
    let attempt = Some(OrderAttempt { node: store.me, started: now.wall, tls_alpn: None });
    let record = CertificateRecord { attempt, ..current.unwrap_or_default() };
    store.write_low_priority(Change::Certificate(key, Some(Arc::new(record))), now);
    Ok(())
}

/// Changes the record of an order that this node has claimed. `change` returns the new claim.
fn update_order(
    store: &mut Store,
    host: &HostName,
    now: Now,
    change: impl FnOnce(OrderAttempt, &mut Option<OrderFailure>) -> Option<OrderAttempt>,
) -> Result<(), Refusal> {
    let key = CertificateId::managed(host);
    let mut record = certificate(store, &key)?;
    let Some(attempt) = record.attempt.filter(|attempt| attempt.node == store.me) else {
        return Err(Refusal::Conflict(format!("this node has not claimed the order for {host}")));
    };
    record.attempt = change(attempt, &mut record.failure);
    store.write_low_priority(Change::Certificate(key, Some(Arc::new(record))), now);
    Ok(())
}

/// Moves the renewal of a certificate, unless it was replaced meanwhile or is due already.
fn reschedule_renewal(
    store: &mut Store,
    host: &HostName,
    not_after: WallTime,
    renew_at: WallTime,
    now: Now,
) -> Result<(), Refusal> {
    let key = CertificateId::managed(host);
    let mut record = certificate(store, &key)?;
    let issued = record.issued.as_mut();
    if let Some(issued) =
        issued.filter(|issued| issued.not_after == not_after && now.wall < issued.renew_at)
    {
        issued.renew_at = renew_at.min(not_after);
        store.write_low_priority(Change::Certificate(key, Some(Arc::new(record))), now);
    }
    Ok(())
}

/// The record of a failure, which is the `count`th in a row.
fn order_failure(error: &OrderError, count: u32, now: WallTime) -> OrderFailure {
    let backoff = BACKOFF_FIRST.0.saturating_mul(3u64.saturating_pow(count - 1));
    let after_backoff = now + Millis(backoff).min(BACKOFF_MAX);
    let requested = error.retry_at.map(|time| time.min(now + RETRY_AFTER_MAX));
    let printable = error.detail.chars().map(|c| if c.is_control() { ' ' } else { c });
    OrderFailure {
        problem: error.problem,
        detail: printable.take(DETAIL_CHARS_MAX).collect(),
        count,
        retry_at: after_backoff.max(requested.unwrap_or_default()),
    }
}
