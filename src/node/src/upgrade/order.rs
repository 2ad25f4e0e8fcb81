//! The order in which the members of a cluster get a new Fizz binary: one at a time.
//!
//! The upgrade's record in the replicated state lists the nodes in order. A node begins once all nodes before it run
//! the new binary, are alive and have a container runtime that answers. So no two nodes are upgraded at once, and a
//! broken binary affects only the first node. This holds even with a stale record: a node that has it sees an earlier
//! node as not upgraded yet, and waits.

use std::sync::Arc;

use fizz_cluster::state::{ClusterState, NodeRecord, NodeUpgrade, UpgradeRecord, UpgradeStage};
use fizz_model::{NodeId, NodeName, NodeState};

use crate::{BaseView, Refusal};

/// Whether a member is healthy enough for the upgrade to continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeReadiness {
    /// The member is alive, and its container runtime answers.
    Ready,
    /// The member is not ready, as far as this node knows.
    NotReady,
}

/// The next step of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeStep {
    /// The given node may begin, or has begun.
    Node(NodeId),
    /// No further node begins.
    Blocked(UpgradeBlocker),
    /// All nodes are upgraded.
    Finished,
}

/// The reason why no further node begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UpgradeBlocker {
    /// A user has paused the upgrade.
    Paused,
    /// A user has aborted the upgrade.
    Aborted,
    /// The given node has failed to upgrade, for the given reason. It runs its previous binary.
    Failed(NodeId, Arc<str>),
    /// The given node is not ready.
    NotReady(NodeId),
}

/// The next step of an upgrade. `readiness` returns `None` for a node that has left the cluster; such nodes are
/// skipped.
fn next_step(
    upgrade: &UpgradeRecord,
    readiness: impl Fn(NodeId) -> Option<UpgradeReadiness>,
) -> UpgradeStep {
    let members = || {
        let members = upgrade.nodes.iter();
        members.filter_map(|(id, progress)| Some((*id, progress, readiness(*id)?)))
    };
    // A node that has begun finishes its upgrade, even if the upgrade was paused or aborted meanwhile. One that is not
    // ready does not delay an abort: it may never return.
    let mut upgrading = members().filter(|(_, progress, _)| **progress == NodeUpgrade::Upgrading);
    let is_aborted = upgrade.stage == UpgradeStage::Aborted;
    if let Some((id, ..)) =
        upgrading.find(|(.., readiness)| !is_aborted || *readiness == UpgradeReadiness::Ready)
    {
        return UpgradeStep::Node(id);
    }
    let failed = members().find_map(|(id, progress, _)| match progress {
        NodeUpgrade::Failed(reason) => Some((id, Arc::clone(reason))),
        NodeUpgrade::Waiting | NodeUpgrade::Upgrading | NodeUpgrade::Upgraded => None,
    });
    let Some(next) = members().position(|(_, progress, _)| *progress != NodeUpgrade::Upgraded)
    else {
        return UpgradeStep::Finished;
    };
    match (upgrade.stage, failed) {
        (UpgradeStage::Aborted, _) => return UpgradeStep::Blocked(UpgradeBlocker::Aborted),
        (UpgradeStage::Running | UpgradeStage::Paused, Some((id, reason))) => {
            return UpgradeStep::Blocked(UpgradeBlocker::Failed(id, reason));
        }
        (UpgradeStage::Paused, None) => return UpgradeStep::Blocked(UpgradeBlocker::Paused),
        (UpgradeStage::Running, None) => {}
    }
    let mut until_next = members().take(next + 1);
    match until_next.find(|(.., readiness)| *readiness == UpgradeReadiness::NotReady) {
        Some((id, ..)) => UpgradeStep::Blocked(UpgradeBlocker::NotReady(id)),
        None => members().nth(next).map_or(UpgradeStep::Finished, |(id, ..)| UpgradeStep::Node(id)),
    }
}

/// The nodes that an upgrade includes, in order: the canary, then the others by name. If the members have different
/// architectures, it includes only those with the architecture of `target`, the node that receives the request.
pub(super) fn participants(
    state: &ClusterState,
    target: NodeId,
    canary: Option<NodeId>,
) -> Result<Vec<NodeId>, Refusal> {
    let not_found = |node: NodeId| Refusal::NotFound { what: "node", name: node.to_string() };
    let nodes = state.nodes();
    let architecture = &nodes.get(&target).ok_or_else(|| not_found(target))?.architecture;
    let is_included =
        |id: NodeId, node: &NodeRecord| !state.has_left(id) && node.architecture == *architecture;
    if let Some(canary) = canary {
        let node = nodes.get(&canary).ok_or_else(|| not_found(canary))?;
        if !is_included(canary, node) {
            return Err(Refusal::Conflict(format!(
                "`{}` can't be the canary: its architecture is {}, but the binary is for {architecture}",
                node.name, node.architecture
            )));
        }
    }
    let members = nodes.iter().filter(|(id, node)| is_included(**id, node));
    let mut order: Vec<(bool, &NodeName, NodeId)> =
        members.map(|(id, node)| (Some(*id) != canary, &node.name, *id)).collect();
    order.sort();
    Ok(order.into_iter().map(|(.., id)| id).collect())
}

impl BaseView {
    /// The next step of an upgrade, as far as this node knows.
    #[must_use]
    pub fn upgrade_step(&self, upgrade: &UpgradeRecord) -> UpgradeStep {
        next_step(upgrade, |node| self.readiness(node))
    }

    /// Whether a member is alive and its container runtime answers. `None` if the node is not a member.
    #[must_use]
    pub fn readiness(&self, node: NodeId) -> Option<UpgradeReadiness> {
        self.state.joined_node(node)?;
        let member = self.cluster.as_ref().and_then(|cluster| cluster.members.get(&node));
        let is_alive =
            node == self.me || member.is_some_and(|member| member.state == NodeState::Alive);
        let is_ready = is_alive && !self.is_runtime_down(node);
        Some(if is_ready { UpgradeReadiness::Ready } else { UpgradeReadiness::NotReady })
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::{BlobDigest, Random, WallTime};

    use super::*;

    fn upgrade(stage: UpgradeStage, nodes: &[NodeUpgrade]) -> UpgradeRecord {
        UpgradeRecord {
            started: WallTime(1),
            binary: BlobDigest([1; 32]),
            bytes: 1,
            version: "0.2.0".to_owned(),
            signature: None,
            stage,
            nodes: (1..).map(NodeId).zip(nodes.iter().cloned()).collect(),
        }
    }

    fn failed() -> NodeUpgrade {
        NodeUpgrade::Failed("it did not start".into())
    }

    const STAGES: [UpgradeStage; 3] =
        [UpgradeStage::Running, UpgradeStage::Paused, UpgradeStage::Aborted];

    const READINESS: [Option<UpgradeReadiness>; 3] =
        [Some(UpgradeReadiness::Ready), Some(UpgradeReadiness::NotReady), None];

    /// Checks every upgrade of three nodes, with every combination of their progress and readiness.
    fn check_all_cases(
        mut check: impl FnMut(&UpgradeRecord, [Option<UpgradeReadiness>; 3], &UpgradeStep),
    ) {
        let progress_values =
            [NodeUpgrade::Waiting, NodeUpgrade::Upgrading, NodeUpgrade::Upgraded, failed()];
        for case in 0..STAGES.len() * 4_usize.pow(3) * 3_usize.pow(3) {
            let mut remaining = case;
            let mut choose_index = |count: usize| {
                let chosen = remaining % count;
                remaining /= count;
                chosen
            };
            let stage = STAGES[choose_index(3)];
            let nodes = [0; 3].map(|_| progress_values[choose_index(4)].clone());
            let all_readiness = [0; 3].map(|_| READINESS[choose_index(3)]);
            let record = upgrade(stage, &nodes);
            let step = next_step(&record, |id| all_readiness[usize::try_from(id.0).unwrap() - 1]);
            check(&record, all_readiness, &step);
        }
    }

    #[test]
    fn a_node_begins_only_when_all_before_it_are_upgraded_and_ready() {
        check_all_cases(|record, all_readiness, step| {
            let UpgradeStep::Node(id) = step else { return };
            let index = usize::try_from(id.0).unwrap() - 1;
            assert!(
                all_readiness[index].is_some(),
                "{record:?} {all_readiness:?}: it is no member"
            );
            if record.nodes[index].1 == NodeUpgrade::Upgrading {
                return;
            }
            assert_eq!(record.nodes[index].1, NodeUpgrade::Waiting, "{record:?} {all_readiness:?}");
            assert_eq!(record.stage, UpgradeStage::Running);
            assert_eq!(all_readiness[index], Some(UpgradeReadiness::Ready));
            for ((_, progress), readiness) in record.nodes.iter().zip(all_readiness).take(index) {
                let is_done = *progress == NodeUpgrade::Upgraded
                    && readiness == Some(UpgradeReadiness::Ready);
                assert!(is_done || readiness.is_none(), "{record:?} {all_readiness:?}");
            }
            for ((_, progress), readiness) in record.nodes.iter().zip(all_readiness) {
                let blocks_others =
                    matches!(progress, NodeUpgrade::Upgrading | NodeUpgrade::Failed(_));
                assert!(!blocks_others || readiness.is_none(), "{record:?} {all_readiness:?}");
            }
        });
    }

    #[test]
    fn an_upgrade_is_finished_exactly_when_every_member_is_upgraded() {
        check_all_cases(|record, all_readiness, step| {
            let mut members =
                record.nodes.iter().zip(all_readiness).filter(|(_, readiness)| readiness.is_some());
            let is_finished = members.all(|((_, progress), _)| *progress == NodeUpgrade::Upgraded);
            assert_eq!(*step == UpgradeStep::Finished, is_finished, "{record:?} {all_readiness:?}");
        });
    }

    #[test]
    fn a_blocked_upgrade_has_a_reason() {
        use NodeUpgrade::{Upgraded, Waiting};
        let ready = |_| Some(UpgradeReadiness::Ready);
        let running = upgrade(UpgradeStage::Running, &[Upgraded, Waiting]);
        assert_eq!(next_step(&running, ready), UpgradeStep::Node(NodeId(2)));
        let step = next_step(&running, |id| match id {
            NodeId(1) => Some(UpgradeReadiness::NotReady),
            _ => Some(UpgradeReadiness::Ready),
        });
        assert_eq!(step, UpgradeStep::Blocked(UpgradeBlocker::NotReady(NodeId(1))));
        let paused = upgrade(UpgradeStage::Paused, &[Upgraded, Waiting]);
        assert_eq!(next_step(&paused, ready), UpgradeStep::Blocked(UpgradeBlocker::Paused));
        let broken = upgrade(UpgradeStage::Running, &[failed(), Waiting]);
        let blocker = UpgradeBlocker::Failed(NodeId(1), "it did not start".into());
        assert_eq!(next_step(&broken, ready), UpgradeStep::Blocked(blocker));
        assert_eq!(
            next_step(&broken, |id| (id != NodeId(1)).then_some(UpgradeReadiness::Ready)),
            UpgradeStep::Node(NodeId(2)),
            "it was removed"
        );
    }

    #[test]
    fn an_abort_ends_an_upgrade_whose_current_node_is_away() {
        let aborted =
            upgrade(UpgradeStage::Aborted, &[NodeUpgrade::Upgrading, NodeUpgrade::Waiting]);
        assert_eq!(
            next_step(&aborted, |_| Some(UpgradeReadiness::Ready)),
            UpgradeStep::Node(NodeId(1))
        );
        assert_eq!(
            next_step(&aborted, |_| Some(UpgradeReadiness::NotReady)),
            UpgradeStep::Blocked(UpgradeBlocker::Aborted)
        );
    }

    /// Nodes that receive the progress of the others late, and know their own at once.
    #[test]
    fn no_two_nodes_are_upgraded_at_once_however_late_updates_arrive() {
        for seed in 0..2_000 {
            let mut random = Random::new(seed);
            let waiting = vec![NodeUpgrade::Waiting; 5];
            // All versions of the record, and the index of the latest one that each node has received.
            let mut versions = vec![upgrade(UpgradeStage::Running, &waiting)];
            let mut received = [0; 5];
            for _ in 0..1_000 {
                let index = random.below(5);
                if random.below(2) == 0 {
                    received[index] = versions.len() - 1;
                    continue;
                }
                let record = &versions[received[index]];
                let me = record.nodes[index].0;
                if next_step(record, |_| Some(UpgradeReadiness::Ready)) != UpgradeStep::Node(me) {
                    continue;
                }
                let mut next = record.clone();
                next.nodes[index].1 = match &record.nodes[index].1 {
                    NodeUpgrade::Waiting => NodeUpgrade::Upgrading,
                    NodeUpgrade::Upgrading | NodeUpgrade::Upgraded | NodeUpgrade::Failed(_) => {
                        NodeUpgrade::Upgraded
                    }
                };
                assert_eq!(received[index], versions.len() - 1, "seed {seed}: two write at once");
                versions.push(next);
                received[index] = versions.len() - 1;
            }
            let last = versions.last().unwrap();
            assert!(
                last.nodes.iter().all(|(_, progress)| *progress == NodeUpgrade::Upgraded),
                "seed {seed}"
            );
        }
    }
}
