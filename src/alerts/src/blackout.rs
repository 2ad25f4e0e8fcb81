//! Reports an outage that no node has seen, because all of them were down.
//!
//! The [`Tracker`](crate::Tracker) counts time only while its daemon runs, and a service that comes back soon after the
//! daemon never fires. So a node whose machine has rebooted looks for a *witness*: a member that it reaches, and whose daemon
//! started before its own. Only the first node to come back finds none, and it sends the message.

use fizz_model::{Millis, MonotonicTime, NodeId, Now, WallTime};
use fizz_node::NodeView;
use fizz_wire::{Alert, AlertKind};

use crate::{Condition, SubjectPrefix};

/// How long a node must have a witness, or none, until that counts. The others' records take time to arrive.
const SETTLING_TIME: Millis = Millis::from_secs(10);

/// How long the condition exists: long enough for a channel whose last message times out. Its outbox then keeps the alert
/// until it is delivered.
const REPORT_TIME: Millis = Millis::from_secs(30);

/// The beginning of the alert's topic. The time of the start follows, so that each outage is an alert of its own.
const TOPIC: &str = "blackout";

/// Finds out whether all nodes were down while this one's machine was.
#[derive(Debug)]
pub struct BlackoutWatch {
    started: WallTime,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Starting,
    Settling { has_witness: bool, since: MonotonicTime },
    Reporting { since: MonotonicTime },
    Over,
}

impl Stage {
    fn next(self, has_witness: bool, now: MonotonicTime) -> Self {
        match self {
            Self::Settling { has_witness: had_witness, since } if had_witness == has_witness => {
                if now - since < SETTLING_TIME {
                    self
                } else if has_witness {
                    Self::Over
                } else {
                    Self::Reporting { since: now }
                }
            }
            Self::Starting | Self::Settling { .. } => Self::Settling { has_witness, since: now },
            Self::Reporting { since } if now - since < REPORT_TIME => self,
            Self::Reporting { .. } | Self::Over => Self::Over,
        }
    }
}

impl BlackoutWatch {
    /// The watch of a daemon that has started at this time, after a reboot of its machine.
    #[must_use]
    pub fn new(started: WallTime) -> Self {
        Self { started, stage: Stage::Starting }
    }

    /// The outage, for a short time after it has become certain. Call it every few seconds.
    pub fn observe(&mut self, view: &NodeView, now: Now) -> Option<Condition> {
        if self.was_planned(view) {
            self.stage = Stage::Over;
        }
        // Until the node has caught up, it does not know when the others have started.
        let is_ready = view.cluster.as_ref().is_none_or(|cluster| cluster.ready);
        if !is_ready || self.stage == Stage::Over {
            return None;
        }
        self.stage = self.stage.next(has_witness(view), now.monotonic);
        matches!(self.stage, Stage::Reporting { .. }).then(|| self.condition(view))
    }

    /// Whether `fizz node reboot` has rebooted the machine.
    fn was_planned(&self, view: &NodeView) -> bool {
        let progress = view.state.node_reboots().get(&view.me);
        progress.is_some_and(|it| {
            it.reboot < self.started && (it.stage.stops_containers() || it.since >= self.started)
        })
    }

    fn condition(&self, view: &NodeView) -> Condition {
        let name = view.name_of(view.me);
        let started = self.started.utc();
        let others = view.state.members().count().saturating_sub(1);
        let title = if others == 0 {
            format!("node {name} was down")
        } else if reached_members(view).count() == others {
            "all nodes were down".to_owned()
        } else {
            format!("node {name} was down, and finds no node that stayed up")
        };
        let cause = format!("the machine of node {name} was down until {started}");
        let topic = format!("{TOPIC} {}", self.started.0);
        let hint = "check with `fizz status` that everything is back";
        let condition =
            Condition::new(AlertKind::NodeDown, SubjectPrefix::Node.subject(name), &topic, title)
                .because(cause, hint);
        Condition { observer: Some(view.me), pending_time: Millis(0), ..condition }
    }
}

/// A node's incarnation is the time of its daemon's start, in seconds.
fn has_witness(view: &NodeView) -> bool {
    let start_of = |node| view.state.nodes().get(&node).map(|record| (record.incarnation, node));
    let own = start_of(view.me);
    reached_members(view).filter_map(start_of).any(|start| Some(start) < own)
}

/// The living members from which this daemon has heard. At its start, it takes all of them for alive.
fn reached_members(view: &NodeView) -> impl Iterator<Item = NodeId> {
    view.alive_peers().into_iter().filter(|node| {
        let contact = view.cluster.as_ref().and_then(|cluster| cluster.contacts.get(node));
        contact.is_some_and(|contact| contact.last_datagram.is_some())
    })
}

/// Whether an alert reports such an outage. It is sent, but is no problem that exists now.
pub(crate) fn is_blackout(alert: &Alert) -> bool {
    let topic = alert.id.strip_prefix(&alert.subject).unwrap_or_default();
    alert.kind == AlertKind::NodeDown && topic.trim_start().starts_with(TOPIC)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds in which the outage is reported, if the node has a witness in the given ones.
    fn reported(has_witness: impl Fn(u64) -> bool) -> Vec<u64> {
        let mut stage = Stage::Starting;
        let mut seconds = vec![];
        for second in (0..120).step_by(2) {
            stage = stage.next(has_witness(second), MonotonicTime(second * 1_000));
            if matches!(stage, Stage::Reporting { .. }) {
                seconds.push(second);
            }
        }
        seconds
    }

    #[test]
    fn a_member_whose_restart_becomes_known_late_is_no_witness() {
        assert_eq!(reported(|second| second < 4), Vec::from_iter((14..44).step_by(2)));
    }

    #[test]
    fn a_witness_counts_although_it_was_out_of_reach_at_first_and_stops_later() {
        assert!(reported(|second| (6..30).contains(&second)).is_empty());
    }
}
