//! The problems that exist now. Ordinary operations, such as rollouts, drains and upgrades, cause none.

mod data;
mod federation;
mod nodes;
mod notices;
mod services;

use fizz_model::{Millis, WallTime};
use fizz_node::NodeView;
use fizz_wire::{Alert, AlertKind, AlertSeverity, Certificate, CertificateState};

use crate::{Condition, LocalFacts};
pub use notices::notices;

/// How long a channel must fail before that fires. The failure of a node that was offline ends with any node's next message.
const CHANNEL_PENDING_TIME: Millis = Millis::from_secs(120);

/// All problems of the cluster, and those of this node that only it can see.
#[must_use]
pub fn conditions(
    view: &NodeView,
    certificates: &[Certificate],
    facts: &LocalFacts,
    now: WallTime,
) -> Vec<Condition> {
    let mut all = nodes::dead_nodes(view);
    all.extend(nodes::own_problems(view, facts));
    all.extend(nodes::failed_upgrade(view));
    all.extend(services::problems(view, now));
    all.extend(data::problems(view, now));
    all.extend(notices(view));
    all.extend(federation::problems(view, now));
    all.extend(certificates.iter().filter_map(|it| certificate_problem(it, now)));
    all.extend(failing_channels(view));
    all
}

/// Sorts critical alerts first. Among those of one severity, nodes come first, as they may be the cause of the others.
pub fn sort_by_urgency(alerts: &mut [Alert]) {
    alerts.sort_by_cached_key(|alert| {
        (
            alert.severity != AlertSeverity::Critical,
            !alert.subject.starts_with("node:"),
            alert.id.clone(),
        )
    });
}

fn certificate_problem(certificate: &Certificate, now: WallTime) -> Option<Condition> {
    let name = &certificate.name;
    let is_valid = certificate.not_after_ms.is_some_and(|end| now.0 < end);
    // A failed order stays a problem while it is retried.
    let has_problem = certificate.state != CertificateState::Valid && certificate.advice.is_some();
    let title = match certificate.not_after_ms {
        _ if !has_problem => return None,
        Some(end) if is_valid => format!(
            "the certificate for {name} is not being renewed, and expires at {}",
            WallTime(end).utc()
        ),
        Some(_) => format!("the certificate for {name} has expired"),
        None => format!("{name} has no certificate"),
    };
    let advice = certificate.advice.clone().unwrap_or_default();
    let cause = match &certificate.detail {
        Some(detail) => format!("{advice} ({detail})"),
        None => advice,
    };
    let mut condition = Condition::new(
        AlertKind::CertificateFailing,
        format!("certificate:{name}"),
        "validity",
        title,
    )
    .critical_if(!is_valid && certificate.not_after_ms.is_some())
    .because(cause, "fizz cert ls");
    let mut projects =
        certificate.services.iter().filter_map(|service| Some(service.split_once('/')?.0));
    let first = projects.next();
    condition.alert.project =
        first.filter(|first| projects.all(|other| other == *first)).map(str::to_owned);
    Some(condition)
}

fn failing_channels(view: &NodeView) -> impl Iterator<Item = Condition> {
    view.state.channels().iter().filter_map(|(name, channel)| {
        let title = format!("channel {name} does not accept notifications");
        let condition =
            Condition::new(AlertKind::ChannelFailing, format!("channel:{name}"), "delivery", title)
                .because(&channel.failure.as_ref()?.reason, format!("fizz notify test {name}"));
        Some(Condition { pending_time: CHANNEL_PENDING_TIME, ..condition })
    })
}
