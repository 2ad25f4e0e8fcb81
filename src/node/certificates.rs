//! Handles requests about the HTTP proxy's certificates: users' changes, and the steps of this node's orders.
//!
//! The steps of an order are derived writes. So a certificate that another node has stored meanwhile, or a user's
//! change, wins over them.

use std::sync::Arc;

use super::{
    CertificateRequest, Node, Now, OrderError, Refusal, Response,
    certificate_needs::{RETRY_AFTER_MAX, is_order_due},
};
use crate::{
    model::{HostName, Millis, WallTime},
    state::{
        CertificateId, CertificateInfo, CertificateKind, CertificateRecord, Change,
        EncodingVersion, Feature, OrderAttempt, OrderFailure, SealedSecret, SecretPath,
    },
};

/// Certificates came with the fifth encoding version.
pub const CERTIFICATES: Feature =
    Feature { name: "certificates", encoding_version: EncodingVersion(5), first_release: "0.2" };

/// The pause after the first failed order. It triples with each further one, which stays within the five failed
/// validations an hour that Let's Encrypt allows for a name.
const BACKOFF_FIRST: Millis = Millis::from_secs(5 * 60);
const BACKOFF_MAX: Millis = Millis::from_secs(6 * 3600);

/// The most characters of a failure's text that are stored.
const DETAIL_CHARS_MAX: usize = 600;

impl Node {
    /// Carries out a request about certificates.
    pub(super) fn change_certificate(
        &mut self,
        request: CertificateRequest,
        now: Now,
    ) -> Result<Response, Refusal> {
        self.state.supports(CERTIFICATES).map_err(|error| Refusal::Conflict(error.to_string()))?;
        match request {
            CertificateRequest::Add(key, info, sealed) => {
                self.store_certificate(key, info, sealed, now)?
            }
            CertificateRequest::Issued(host, info, sealed) => {
                self.store_certificate(CertificateId::managed(&host), info, sealed, now)?;
            }
            CertificateRequest::Remove(key) => {
                self.certificate(&key)?;
                let secret = Change::Secret(SecretPath::Certificate(key.clone()), None);
                self.write_batch(vec![Change::Certificate(key, None), secret], now);
            }
            CertificateRequest::Renew(host) => {
                self.check_unlocked()?;
                let changes = self.renewals(|name| *name == host, true, now.wall);
                self.write_batch(changes, now);
            }
            CertificateRequest::SetAccount { sealed, is_new_authority } => {
                let mut changes = vec![self.secret_change(SecretPath::AcmeAccount, sealed)?];
                changes.extend(self.renewals(|_| true, is_new_authority, now.wall));
                self.write_batch(changes, now);
            }
            CertificateRequest::RemoveAccount => {
                self.write(Change::Secret(SecretPath::AcmeAccount, None), now);
            }
            CertificateRequest::Claim(host) => self.claim_order(&host, now)?,
            CertificateRequest::PresentChallenge(host, digest) => {
                self.update_order(&host, now, |attempt, _| {
                    Some(OrderAttempt { tls_alpn: Some(digest), ..attempt })
                })?;
            }
            CertificateRequest::HandOver(host, node) => {
                self.update_order(&host, now, |attempt, _| Some(OrderAttempt { node, ..attempt }))?;
            }
            CertificateRequest::Failed(host, error) => {
                self.update_order(&host, now, |_, failure| {
                    let count =
                        failure.as_ref().map_or(0, |failure| failure.count).saturating_add(1);
                    *failure = Some(order_failure(&error, count, now.wall));
                    None
                })?
            }
            CertificateRequest::Reschedule { host, not_after, renew_at } => {
                self.reschedule_renewal(&host, not_after, renew_at, now)?;
            }
        }
        Ok(Response::Done)
    }

    /// A copy of a certificate's record.
    fn certificate(&self, key: &CertificateId) -> Result<CertificateRecord, Refusal> {
        let record =
            self.state.certificates().get(key).map(|record| CertificateRecord::clone(record));
        record.ok_or_else(|| Refusal::NotFound { what: "certificate", name: key.name.to_string() })
    }

    /// The change that stores a secret, wrapped with the cluster's keys.
    fn secret_change(&self, path: SecretPath, sealed: SealedSecret) -> Result<Change, Refusal> {
        self.check_unlocked()?;
        let wrapped = self.wrap_secret(&path, sealed);
        Ok(Change::Secret(path, Some(Arc::new(wrapped))))
    }

    /// Stores a certificate and its key. A new authority replaces the managed certificates of its domain.
    fn store_certificate(
        &mut self,
        key: CertificateId,
        info: CertificateInfo,
        sealed: SealedSecret,
        now: Now,
    ) -> Result<(), Refusal> {
        let mut changes = vec![self.secret_change(SecretPath::Certificate(key.clone()), sealed)?];
        if key.kind == CertificateKind::Authority {
            changes.extend(self.renewals(|host| host.is_within(key.name.as_str()), true, now.wall));
        }
        let record = CertificateRecord { issued: Some(info), ..CertificateRecord::default() };
        changes.push(Change::Certificate(key, Some(Arc::new(record))));
        self.write_batch(changes, now);
        Ok(())
    }

    /// The changes that end the backoff of the selected hosts. With `replaces_valid`, their certificates are due, too.
    fn renewals(
        &self,
        is_selected: impl Fn(&HostName) -> bool,
        replaces_valid: bool,
        now: WallTime,
    ) -> Vec<Change> {
        let records = self.state.certificates().iter();
        let selected = records
            .filter(|(key, _)| key.kind == CertificateKind::Managed && is_selected(&key.name));
        let changes = selected.filter_map(|(key, current)| {
            let mut record =
                CertificateRecord { failure: None, ..CertificateRecord::clone(current) };
            if let Some(issued) = record.issued.as_mut().filter(|_| replaces_valid) {
                issued.renew_at = issued.renew_at.min(now);
            }
            (record != **current).then(|| Change::Certificate(key.clone(), Some(Arc::new(record))))
        });
        changes.collect()
    }

    fn claim_order(&mut self, host: &HostName, now: Now) -> Result<(), Refusal> {
        self.check_unlocked()?;
        let key = CertificateId::managed(host);
        let current = self.certificate(&key).ok();
        if !is_order_due(current.as_ref(), self.me, now.wall) {
            return Err(Refusal::Conflict(format!("no order for {host} is due")));
        }
        let attempt = Some(OrderAttempt { node: self.me, started: now.wall, tls_alpn: None });
        let record = CertificateRecord { attempt, ..current.unwrap_or_default() };
        self.write_derived(Change::Certificate(key, Some(Arc::new(record))), now);
        Ok(())
    }

    /// Changes the record of an order that this node has claimed. `change` returns the new claim.
    fn update_order(
        &mut self,
        host: &HostName,
        now: Now,
        change: impl FnOnce(OrderAttempt, &mut Option<OrderFailure>) -> Option<OrderAttempt>,
    ) -> Result<(), Refusal> {
        let key = CertificateId::managed(host);
        let mut record = self.certificate(&key)?;
        let Some(attempt) = record.attempt.filter(|attempt| attempt.node == self.me) else {
            return Err(Refusal::Conflict(format!(
                "this node has no claim to the order for {host}"
            )));
        };
        record.attempt = change(attempt, &mut record.failure);
        self.write_derived(Change::Certificate(key, Some(Arc::new(record))), now);
        Ok(())
    }

    /// Moves the renewal of a certificate, unless it was replaced meanwhile or is due already.
    fn reschedule_renewal(
        &mut self,
        host: &HostName,
        not_after: WallTime,
        renew_at: WallTime,
        now: Now,
    ) -> Result<(), Refusal> {
        let key = CertificateId::managed(host);
        let mut record = self.certificate(&key)?;
        let issued = record.issued.as_mut();
        if let Some(issued) =
            issued.filter(|issued| issued.not_after == not_after && now.wall < issued.renew_at)
        {
            issued.renew_at = renew_at.min(not_after);
            self.write_derived(Change::Certificate(key, Some(Arc::new(record))), now);
        }
        Ok(())
    }
}

/// The record of a failure, which is the `count`th in a row.
fn order_failure(error: &OrderError, count: u32, now: WallTime) -> OrderFailure {
    let backoff = BACKOFF_FIRST.0.saturating_mul(3u64.saturating_pow(count - 1));
    let after_backoff = now + Millis(backoff).min(BACKOFF_MAX);
    let requested = error.retry_at.map(|time| time.min(now + RETRY_AFTER_MAX));
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    OrderFailure {
        problem: error.problem,
        detail: error.detail.chars().map(printable).take(DETAIL_CHARS_MAX).collect(),
        count,
        retry_at: after_backoff.max(requested.unwrap_or_default()),
    }
}
