//! Lists the TLS certificates that the cluster has, or needs for HTTP routes, from a [`NodeView`].

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{
    CONSOLE_SERVICE, CertificateId, CertificateInfo, CertificateKind, CertificateRecord,
    OrderProblem,
};
use fizz_model::{Millis, WallTime};
use fizz_node::{CertificateSource, Issuer, NodeView, ORDER_TIME_MAX};
use fizz_wire::{self as wire, CertificateState};

/// What routes need of a certificate.
#[derive(Default)]
struct CertificateUsage {
    services: BTreeSet<String>,
    /// For the managed certificate of a host that routes have: where the next one comes from.
    source: Option<CertificateSource>,
}

/// All stored certificates, and those that routes need, by their names.
#[must_use]
pub fn certificates(view: &NodeView, now: WallTime) -> Vec<wire::Certificate> {
    let stored = view.state.certificates().iter();
    let mut uses: BTreeMap<CertificateId, CertificateUsage> =
        stored.map(|(key, _)| (key.clone(), CertificateUsage::default())).collect();
    for (host, need) in view.certificate_needs(now) {
        let console = view.state.console().filter(|console| console.host == host);
        let services = need.services.iter().map(ToString::to_string);
        let services = Vec::from_iter(services.chain(console.map(|_| CONSOLE_SERVICE.to_owned())));
        if let CertificateSource::Covered(key)
        | CertificateSource::Ordered(Issuer::Authority(key)) = &need.source
        {
            uses.entry(key.clone()).or_default().services.extend(services.iter().cloned());
        }
        if !matches!(need.source, CertificateSource::Covered(_)) {
            let managed = uses.entry(CertificateId::managed(&host)).or_default();
            managed.services.extend(services);
            managed.source = Some(need.source);
        }
    }
    // The failed order of a host that no route has any more is of no interest.
    let all = uses.iter().map(|(key, used)| certificate(view, key, used, now));
    all.filter(|certificate| certificate.issuer.is_some() || !certificate.services.is_empty())
        .collect()
}

fn certificate(
    view: &NodeView,
    key: &CertificateId,
    used: &CertificateUsage,
    now: WallTime,
) -> wire::Certificate {
    let none = CertificateRecord::default();
    let record = view.state.certificates().get(key).map_or(&none, AsRef::as_ref);
    let is_ordered = matches!(used.source, Some(CertificateSource::Ordered(_)));
    let issued = record.issued.as_ref();
    let is_locked = view.lock_keys.is_locked();
    let failure = if is_ordered { record.failure.as_ref() } else { None };
    let attempt =
        record.attempt.filter(|attempt| is_ordered && now < attempt.started + ORDER_TIME_MAX);
    let state = match issued {
        _ if attempt.is_some() => CertificateState::Ordering,
        _ if failure.is_some() => CertificateState::Failed,
        Some(issued) if now < issued.renew_at => CertificateState::Valid,
        _ if is_ordered && !is_locked => CertificateState::Ordering,
        Some(issued) if now < issued.not_after => CertificateState::Expiring,
        Some(_) => CertificateState::Expired,
        None => CertificateState::Missing,
    };
    let needs_user =
        [CertificateState::Expiring, CertificateState::Expired, CertificateState::Missing]
            .contains(&state);
    let renewal_advice = match key.kind {
        CertificateKind::Managed if is_ordered => Some(
            "certificates can't be ordered while the cluster's secrets are locked: run `fizz secret unlock`",
        ),
        CertificateKind::Managed => used.source.as_ref().and_then(CertificateSource::advice),
        CertificateKind::UserProvided | CertificateKind::Authority => Some(
            "Fizz does not renew certificates that were added from files: add a new one with `fizz cert add`",
        ),
    };
    let advice = match failure {
        Some(failure) => Some(failure.advice()),
        None if needs_user => renewal_advice,
        None if state == CertificateState::Ordering
            && issued.is_some_and(|it| is_late(it, now)) =>
        {
            Some(
                "no node has ordered a new certificate: check the nodes' clocks and their other problems",
            )
        }
        None => None,
    };
    let next_order = if is_ordered {
        failure.map(|failure| failure.retry_at).or(issued.map(|issued| issued.renew_at))
    } else {
        None
    };
    wire::Certificate {
        name: key.name.to_string(),
        kind: key.kind.into(),
        state,
        hosts: issued.map_or_else(
            || vec![key.name.to_string()],
            |issued| issued.names.iter().map(ToString::to_string).collect(),
        ),
        services: used.services.iter().cloned().collect(),
        issuer: issued.map(|issued| issued.issuer.clone()),
        not_before_ms: issued.map(|issued| issued.not_before.0),
        not_after_ms: issued.map(|issued| issued.not_after.0),
        next_order_ms: next_order.map(|time| time.0),
        ordered_by: attempt.map(|attempt| view.name_of(attempt.node)),
        problem: failure.map(|failure| problem(failure.problem)),
        detail: failure.map(|failure| failure.detail.clone()),
        advice: advice.map(str::to_owned),
    }
}

fn problem(problem: OrderProblem) -> wire::OrderProblem {
    match problem {
        OrderProblem::NoAddress => wire::OrderProblem::NoAddress,
        OrderProblem::PortClosed => wire::OrderProblem::PortClosed,
        OrderProblem::WrongServer => wire::OrderProblem::WrongServer,
        OrderProblem::RateLimited => wire::OrderProblem::RateLimited,
        OrderProblem::NameRefused => wire::OrderProblem::NameRefused,
        OrderProblem::DnsRecord => wire::OrderProblem::DnsRecord,
        OrderProblem::AuthorityUnreachable => wire::OrderProblem::AuthorityUnreachable,
        OrderProblem::Other => wire::OrderProblem::Unknown,
    }
}

/// Whether a certificate is in the last sixth of its life, and has long been due for renewal.
fn is_late(issued: &CertificateInfo, now: WallTime) -> bool {
    let lifetime = issued.not_after.0.saturating_sub(issued.not_before.0);
    now + Millis(lifetime / 6) >= issued.not_after && now >= issued.renew_at + Millis(lifetime / 30)
}
