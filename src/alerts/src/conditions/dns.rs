//! The states of DNS zones with a provider.

use fizz_cluster::state::DnsConflict;
use fizz_model::{Millis, WallTime};
use fizz_node::{
    NodeView,
    dns::{ZoneState, describe_conflict},
};
use fizz_wire::AlertKind;

use crate::{
    Assessment, Condition, SubjectPrefix,
    assessment::{Deadline, Verdict},
};

/// How long an update may take, and how long a provider may fail before that fires.
const UPDATE_TIME_MAX: Millis = Millis::from_secs(120);

pub(super) fn assess(view: &NodeView, now: WallTime, assessment: &mut Assessment) {
    for zone in view.dns_zones() {
        let name = zone.name;
        let desired = zone.desired(now);
        let subject = SubjectPrefix::Dns.subject(name);
        let state = zone.state(&desired);
        let names_dead_node = zone.published_nodes().any(|node| view.is_dead(node));
        let title = if names_dead_node {
            format!("the DNS records of {name} still name a dead node")
        } else {
            format!("the DNS records of {name} can't be updated")
        };
        let problem = |hint: String| {
            let condition =
                Condition::new(AlertKind::DnsFailing, subject.clone(), "records", title.clone());
            condition.critical_if(names_dead_node).because(state.describe(), hint)
        };
        let verdict = match state {
            ZoneState::NoRecords | ZoneState::Current => Verdict::Ok,
            ZoneState::Updating => {
                let overdue = problem("fizz dns provider ls".to_owned());
                let deadline =
                    Deadline { limit: UPDATE_TIME_MAX, progress: <_>::default(), overdue };
                Verdict::changing(state.describe().to_owned(), deadline)
            }
            ZoneState::Failing(_) => {
                let hint = format!(
                    "Fizz keeps trying; to replace the credentials, run `fizz dns provider add {name}` again"
                );
                let failing = problem(hint);
                let pending_time =
                    if names_dead_node { failing.pending_time } else { UPDATE_TIME_MAX };
                Condition { pending_time, ..failing }.into()
            }
            ZoneState::NoAddress => {
                problem("run `fizz node label NODE fizz.public-address=ADDRESS`".to_owned()).into()
            }
            ZoneState::NoMajority => {
                problem("start the missing nodes, or remove them with `fizz node rm`".to_owned())
                    .into()
            }
        };
        assessment.dns_zone(subject.clone(), verdict);
        let conflicts = zone.status.iter().flat_map(|status| &status.conflicts);
        assessment.problems(conflicts.filter(|(host, _)| desired.hosts.contains(*host)).map(
            |(host, conflict)| {
                let way_out = match conflict {
                    DnsConflict::Unmarked | DnsConflict::OtherOwner => {
                        format!("run `fizz dns provider adopt {name} '{host}'` to take them over")
                    }
                    DnsConflict::Alias => "remove that record at your provider".to_owned(),
                    DnsConflict::Delegated => "add a provider for the delegated zone".to_owned(),
                    DnsConflict::TooLong => "choose a shorter name".to_owned(),
                };
                let title = format!("Fizz does not update the DNS records of {host}");
                Condition::new(AlertKind::DnsFailing, subject.clone(), host.as_str(), title)
                    .because(
                        describe_conflict(*conflict),
                        format!("{way_out}, or add the provider again with `--exclude '{host}'`"),
                    )
            },
        ));
    }
}
