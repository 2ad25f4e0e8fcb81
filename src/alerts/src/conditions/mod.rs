//! Gives every subject its state. Ordinary operations, such as rollouts, drains, upgrades and reboots, cause no problem.

mod addresses;
mod checks;
mod data;
mod dns;
mod federation;
mod groups;
mod nodes;
mod notices;
mod recipes;
mod routes;
pub(crate) mod services;
mod sources;
mod tokens;

use fizz_model::{Millis, WallTime};
use fizz_node::{NodeView, sources::is_preview};
use fizz_wire::{Alert, AlertKind, AlertSeverity, Certificate, CertificateState};

use crate::{Assessment, Condition, Evidence, LocalFacts, SubjectPrefix};
pub use federation::missing_port;
pub use notices::notices;
use services::ClusterIndex;
pub use services::doubts;

/// How long a channel must fail before that fires. The failure of a node that was offline ends with any node's next message.
const CHANNEL_PENDING_TIME: Millis = Millis::from_secs(120);

/// The state of everything in the cluster, with the problems that only this node can see.
#[must_use]
pub fn assess(
    view: &NodeView,
    certificates: &[Certificate],
    facts: &LocalFacts,
    evidence: &Evidence,
    now: WallTime,
) -> Assessment {
    // Otherwise a wrong clock would make everything look overdue.
    let now = view.shared_time(now);
    let mut assessment = Assessment::default();
    let index = ClusterIndex::new(view);
    nodes::assess(view, &index.moving, now, &mut assessment);
    assessment.own_problems(view.me, nodes::own_problems(view, facts, evidence));
    assessment.own_problems(view.me, checks::problems(view, &evidence.failures));
    assessment.own_problems(view.me, nodes::lagging(view));
    assessment.problems(nodes::failed_upgrade(view));
    assessment.problems(nodes::failed_reboot(view, now));
    services::assess(view, &index, evidence, now, &mut assessment);
    groups::assess(view, &mut assessment);
    routes::assess(view, evidence, &mut assessment);
    assessment.problems(data::problems(view, now));
    assessment.problems(notices(view));
    assessment.problems(recipes::problems(view));
    federation::assess(view, evidence, now, &mut assessment);
    addresses::assess(view, &mut assessment);
    dns::assess(view, now, &mut assessment);
    sources::assess(view, now, &mut assessment);
    assessment.problems(certificates.iter().filter_map(|it| certificate_problem(it, now)));
    assessment.problems(tokens::problems(view, now));
    assessment
        .own_problems(view.me, evidence.expiries.iter().map(|it| tokens::problem(view, it, now)));
    assessment.problems(failing_channels(view));
    // Branches break all the time, and their authors see that at the commit.
    assessment.drop_problems_of(|project| is_preview(&view.state, project));
    assessment
}

/// The problems that [`assess`] finds without any evidence.
#[must_use]
pub fn conditions(
    view: &NodeView,
    certificates: &[Certificate],
    facts: &LocalFacts,
    now: WallTime,
) -> Vec<Condition> {
    assess(view, certificates, facts, &Evidence::default(), now).take_conditions()
}

/// Identifies a problem until it changes its kind, as when a degraded service goes down.
#[must_use]
pub fn id_with_kind(alert: &Alert) -> String {
    format!("{} {}", alert.id, alert.kind)
}

/// Sorts critical alerts first. Among those of one severity, nodes come first, as they may be the cause of the others.
pub fn sort_by_urgency(alerts: &mut [Alert]) {
    alerts.sort_by_cached_key(|alert| {
        (
            alert.severity != AlertSeverity::Critical,
            SubjectPrefix::Node.name_in(&alert.subject).is_none(),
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
        SubjectPrefix::Certificate.subject(name),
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
        let condition = Condition::new(
            AlertKind::ChannelFailing,
            SubjectPrefix::Channel.subject(name),
            "delivery",
            title,
        )
        .because(&channel.failure.as_ref()?.reason, format!("fizz notify test {name}"));
        Some(Condition { pending_time: CHANNEL_PENDING_TIME, ..condition })
    })
}
