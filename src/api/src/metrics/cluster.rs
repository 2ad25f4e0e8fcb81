//! Metrics of the cluster's members and of the gossip between them (SWIM with Lifeguard), from a [`NodeView`].

use std::sync::atomic::{AtomicU64, Ordering};

use fizz_cluster::gossip::RejectReason;
use fizz_model::NodeState;
use fizz_node::{NodeView, Now, Traffic};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::{Registry, Unit},
};

use crate::render;

type FloatGauge = Gauge<f64, AtomicU64>;

/// The cluster's metrics. All are zero while the node is in no cluster.
#[derive(Debug, Default)]
pub(super) struct ClusterMetrics {
    node: Family<NodeLabel, Gauge>,
    members: Family<StateLabel, Gauge>,
    up: Family<MemberLabel, Gauge>,
    round_trip: Family<MemberLabel, FloatGauge>,
    sent: Counter,
    sent_bytes: Counter,
    received: Counter,
    received_bytes: Counter,
    rejected: Family<ReasonLabel, Counter>,
    suspicions: Counter,
    refutations: Counter,
    fetches: Counter,
    local_health_score: Gauge<u64, AtomicU64>,
    clock_error: FloatGauge,
    key_epoch: Gauge<u64, AtomicU64>,
    last_in_sync_age: FloatGauge,
    ready: Gauge,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct StateLabel {
    pub(super) state: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct NodeLabel {
    node: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct MemberLabel {
    pub(super) member: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

/// All states. The gauge of a state without nodes must be set to zero.
const STATES: [NodeState; 6] = [
    NodeState::Joining,
    NodeState::Alive,
    NodeState::Unreachable,
    NodeState::Dead,
    NodeState::Left,
    NodeState::JoinFailed,
];

/// All reasons to reject a datagram.
const REASONS: [RejectReason; 5] = [
    RejectReason::UnsupportedFormat,
    RejectReason::UnknownSender,
    RejectReason::UnknownKey,
    RejectReason::Forged,
    RejectReason::Replayed,
];

fn reason_label(reason: RejectReason) -> &'static str {
    match reason {
        RejectReason::UnsupportedFormat => "foreign",
        RejectReason::UnknownSender => "unknown_sender",
        RejectReason::UnknownKey => "unknown_key",
        RejectReason::Forged => "forged",
        RejectReason::Replayed => "repeated",
    }
}

impl ClusterMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("node_info", "This node's name", self.node.clone());
        let help = "Nodes by state, as seen by this node, including itself";
        registry.register("members", help, self.members.clone());
        let help = "Whether a node is alive, as seen by this node";
        registry.register("member_up", help, self.up.clone());
        let help = "Round-trip time from this node to a member";
        registry.register_with_unit(
            "member_round_trip",
            help,
            Unit::Seconds,
            self.round_trip.clone(),
        );
        registry.register("datagrams_sent", "Datagrams sent to other members", self.sent.clone());
        let help = "Bytes of datagrams sent to other members";
        registry.register_with_unit("datagrams_sent", help, Unit::Bytes, self.sent_bytes.clone());
        registry.register("datagrams_received", "Datagrams received", self.received.clone());
        let help = "Bytes of datagrams received";
        registry.register_with_unit(
            "datagrams_received",
            help,
            Unit::Bytes,
            self.received_bytes.clone(),
        );
        let help = "Received datagrams that were rejected, by reason";
        registry.register("datagrams_rejected", help, self.rejected.clone());
        let help = "Members that became unreachable";
        registry.register("suspicions", help, self.suspicions.clone());
        let help = "Unreachable members that turned out to be alive";
        registry.register("refutations", help, self.refutations.clone());
        let help = "Streams that fetched state from another member";
        registry.register("state_fetches", help, self.fetches.clone());
        let help = "Lifeguard's local health score: 0 is healthy, 8 is the worst";
        registry.register("local_health_score", help, self.local_health_score.clone());
        let help = "The former name of fizz_local_health_score";
        registry.register("illness", help, self.local_health_score.clone());
        let help = "How far this node's clock is ahead of the other members' clocks";
        registry.register_with_unit("clock_error", help, Unit::Seconds, self.clock_error.clone());
        let help = "The version number of the newest cluster key on this node";
        registry.register("key_epoch", help, self.key_epoch.clone());
        let help = "Time since another member was last seen with the same state as this node";
        registry.register_with_unit(
            "state_agreed_age",
            help,
            Unit::Seconds,
            self.last_in_sync_age.clone(),
        );
        let help = "Whether this node has synchronized its state with the other members and accepts writes";
        registry.register("cluster_ready", help, self.ready.clone());
    }

    pub(super) fn update(&self, view: &NodeView, now: Now) {
        self.update_members(view, now);
        let Some(cluster) = &view.cluster else { return };
        self.update_traffic(&cluster.traffic);
        self.local_health_score.set(cluster.local_health_score);
        self.clock_error.set(cluster.clock_error_ms.unwrap_or(0) as f64 / 1000.0);
        self.key_epoch.set(u64::from(cluster.keys.newest().number()));
        let age = now.monotonic.0.saturating_sub(cluster.last_in_sync.0);
        self.last_in_sync_age.set(age as f64 / 1000.0);
        self.ready.set(i64::from(cluster.ready));
    }

    /// Creates a sample of each metric with labels, as the text omits metrics without samples.
    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        drop(self.node.get_or_create(&NodeLabel { node: String::new() }));
        drop(self.members.get_or_create(&StateLabel { state: String::new() }));
        let label = MemberLabel { member: String::new() };
        drop(self.up.get_or_create(&label));
        drop(self.round_trip.get_or_create(&label));
        drop(self.rejected.get_or_create(&ReasonLabel { reason: "" }));
    }

    fn update_members(&self, view: &NodeView, now: Now) {
        let label = |state: NodeState| StateLabel { state: state.to_string() };
        for state in STATES {
            self.members.get_or_create(&label(state)).set(0);
        }
        self.node.clear();
        self.node.get_or_create(&NodeLabel { node: view.name_of(view.me) }).set(1);
        // Without this, members that have left would keep their last values.
        self.up.clear();
        self.round_trip.clear();
        for (id, record) in view.state.nodes().iter() {
            let (state, _) = render::member_status(view, *id, record, now.wall);
            self.members.get_or_create(&label(state)).inc();
            if state != NodeState::Left {
                let label = MemberLabel { member: record.name.to_string() };
                self.up.get_or_create(&label).set(i64::from(state == NodeState::Alive));
            }
        }
        for (id, member) in view.cluster.iter().flat_map(|cluster| &cluster.members) {
            if let Some(round_trip) = member.round_trip {
                let label = MemberLabel { member: view.name_of(*id) };
                self.round_trip.get_or_create(&label).set(round_trip.0 as f64 / 1000.0);
            }
        }
    }

    fn update_traffic(&self, traffic: &Traffic) {
        for (counter, count) in [
            (&self.sent, traffic.sent),
            (&self.sent_bytes, traffic.sent_bytes),
            (&self.received, traffic.received),
            (&self.received_bytes, traffic.received_bytes),
            (&self.suspicions, traffic.suspicions),
            (&self.refutations, traffic.refutations),
            (&self.fetches, traffic.fetches),
        ] {
            counter.inner().store(count, Ordering::Relaxed);
        }
        for reason in REASONS {
            let count = traffic.rejected.get(&reason).copied().unwrap_or(0);
            let label = ReasonLabel { reason: reason_label(reason) };
            self.rejected.get_or_create(&label).inner().store(count, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text;

    use super::*;

    #[test]
    fn the_local_health_score_has_its_former_name_too() {
        let metrics = ClusterMetrics::default();
        let mut registry = Registry::with_prefix("fizz");
        metrics.register(&mut registry);
        metrics.local_health_score.set(3);
        let mut samples = String::new();
        text::encode(&mut samples, &registry).unwrap();
        assert!(samples.contains("\nfizz_local_health_score 3\n"), "{samples}");
        assert!(samples.contains("\nfizz_illness 3\n"), "{samples}");
    }
}
