//! The choice of a floating address's holder, and the state of the address: functions of a node's view.

use std::{cmp::Reverse, collections::BTreeSet, net::IpAddr};

use fizz_cluster::state::{
    Availability, ClaimKey, ClaimProblem, ClaimRecord, ClusterState, FloatingRecord,
    HardwareAddress,
};
use fizz_model::NodeId;
use fizz_scheduler::score;

use crate::BaseView;

/// A floating address as one node sees it.
#[derive(Clone, Debug)]
pub struct Floating<'a> {
    /// The address.
    pub address: IpAddr,
    /// What the user has set.
    pub record: &'a FloatingRecord,
    /// The node that sees it.
    pub me: NodeId,
    /// Whether that node has compared its state with the others since it started, or has given up on them.
    pub(super) is_ready: bool,
    pub(super) claimants: Vec<Claimant<'a>>,
    pub(super) members: usize,
    pub(super) reachable_members: usize,
}

/// A member that has written a claim.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claimant<'a> {
    pub(super) node: NodeId,
    pub(super) claim: &'a ClaimRecord,
    pub(super) is_reachable: bool,
    pub(super) is_dead: bool,
    /// Whether it should hold the address only if no other node can: it is drained, or can't run the job.
    pub(super) is_last_resort: bool,
}

/// The state of a floating address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FloatingState<'a> {
    /// A node holds it, and its job has succeeded.
    Held,
    /// It is on its way to this node.
    Moving(NodeId),
    /// This node was its last holder, and is unreachable. It may still answer for the address.
    Unreachable(NodeId),
    /// No living node can hold it.
    NoCandidate,
    /// A machine outside the cluster answers for it.
    InUse(HardwareAddress),
    /// Its job fails on the holder.
    JobFailed(&'a str),
}

impl FloatingState<'_> {
    /// The state in words.
    #[must_use]
    pub fn describe(self, view: &BaseView) -> String {
        match self {
            Self::Held => "held".to_owned(),
            Self::Moving(node) => format!("moving to {}", view.name_of(node)),
            Self::Unreachable(node) => format!("its holder {} is unreachable", view.name_of(node)),
            Self::NoCandidate => "no living node can hold it".to_owned(),
            Self::InUse(machine) => {
                format!("the machine with the hardware address {machine} answers for it")
            }
            Self::JobFailed(why) => why.to_owned(),
        }
    }
}

/// Whether a node is handing an address over, and so must let new connections to it wait.
#[must_use]
pub fn is_deferring(state: &ClusterState, node: NodeId, address: IpAddr) -> bool {
    let claim = state.claims().get(&ClaimKey { address, node });
    claim.is_some_and(|claim| claim.stage.defers_connections())
}

impl BaseView {
    /// A floating address, if the cluster has it.
    #[doc(hidden)]
    #[must_use]
    pub fn floating(&self, address: IpAddr) -> Option<Floating<'_>> {
        let record = self.state.floating_addresses().get(&address)?;
        let is_reachable = |node| self.unreachable_state(node).is_none();
        let claims = self.state.claims().from(ClaimKey { address, node: NodeId(0) });
        let claims = claims.take_while(|(key, _)| key.address == address);
        let claimants = claims.filter_map(|(&ClaimKey { node, .. }, claim)| {
            let member = self.state.joined_node(node).filter(|it| it.is_member())?;
            let has_run_job = claim.stage.holds() && claim.job_term == claim.term;
            let would_run_job = record.on_move.is_some() && !has_run_job;
            Some(Claimant {
                node,
                claim,
                is_reachable: is_reachable(node),
                is_dead: self.is_dead(node),
                is_last_resort: member.settings.availability == Availability::Draining
                    || (would_run_job && self.is_runtime_down(node)),
            })
        });
        Some(Floating {
            address,
            record,
            me: self.me,
            is_ready: self.cluster.as_ref().is_none_or(|cluster| cluster.ready),
            claimants: claimants.collect(),
            members: self.state.members().count(),
            reachable_members: self.state.members().filter(|(id, _)| is_reachable(*id)).count(),
        })
    }

    /// The floating addresses for which this node is a candidate: those at which it accepts connections once it has
    /// them, and those that it is handing over.
    #[doc(hidden)]
    #[must_use]
    pub fn claimed_addresses(&self) -> (BTreeSet<IpAddr>, BTreeSet<IpAddr>) {
        let all = self.state.floating_addresses().iter().map(|(address, _)| *address);
        let claimed = all.filter(|&address| {
            self.state.claims().get(&ClaimKey { address, node: self.me }).is_some()
        });
        claimed.partition(|address| !is_deferring(&self.state, self.me, *address))
    }

    /// All floating addresses.
    #[doc(hidden)]
    pub fn all_floating(&self) -> impl Iterator<Item = Floating<'_>> {
        self.state.floating_addresses().iter().filter_map(|(address, _)| self.floating(*address))
    }
}

impl<'a> Floating<'a> {
    /// The nodes that could hold the address now. The first one should.
    #[must_use]
    pub fn candidates(&self) -> Vec<NodeId> {
        let holder = self.holder();
        let request = self.record.requested_move.filter(|(_, term)| self.last_term() <= *term);
        let requested = request.map(|(node, _)| node);
        let able = self.claimants.iter().filter(|it| {
            (it.is_reachable || Some(it.node) == holder)
                && !matches!(it.claim.problem, Some(ClaimProblem::Unable(_)))
        });
        let key = self.address.to_string();
        let mut candidates: Vec<_> = able.collect();
        // The last two values are the order of `Turn`.
        candidates.sort_by_cached_key(|it| {
            let is_requested = Some(it.node) == requested && !it.is_last_resort;
            let is_holder = Some(it.node) == holder;
            Reverse((!it.is_last_resort, is_requested, is_holder, score(&key, it.node), it.node))
        });
        candidates.into_iter().map(|it| it.node).collect()
    }

    /// The living node that holds the address. If several claim to, it is the one that took it last.
    #[must_use]
    pub fn holder(&self) -> Option<NodeId> {
        self.living_holders().max_by_key(|it| (it.claim.term, it.node)).map(|it| it.node)
    }

    /// No probe tells whether the holder of a routed address is gone, so it counts until it is dead.
    pub(super) fn living_holders(&self) -> impl Iterator<Item = &Claimant<'a>> {
        let is_routed = self.record.is_routed;
        self.claimants.iter().filter(move |it| {
            let is_alive = if is_routed { !it.is_dead } else { it.is_reachable };
            it.claim.stage.holds() && is_alive
        })
    }

    /// The highest term that a node has had.
    #[must_use]
    pub fn last_term(&self) -> u64 {
        let terms = self.claimants.iter().map(|it| it.claim.term);
        terms.chain(self.record.requested_move.map(|(_, term)| term)).max().unwrap_or(0)
    }

    /// A member's claim.
    #[must_use]
    pub fn claim(&self, node: NodeId) -> Option<&'a ClaimRecord> {
        self.claimants.iter().find(|it| it.node == node).map(|it| it.claim)
    }

    /// The claim of the member that has sent a frame. `None` if it was another machine.
    pub(super) fn claim_of_sender(&self, sender: HardwareAddress) -> Option<&'a ClaimRecord> {
        self.claimants.iter().map(|it| it.claim).find(|claim| claim.hardware.contains(&sender))
    }

    /// The members that can't hold the address although they should, with the reasons.
    pub fn unable_nodes(&self) -> impl Iterator<Item = (NodeId, &'a str)> {
        self.claimants.iter().filter(|it| it.is_reachable).filter_map(|it| {
            let Some(ClaimProblem::Unable(why)) = &it.claim.problem else { return None };
            Some((it.node, why.as_str()))
        })
    }

    /// Whether the node that sees the address reaches less than half of the members.
    pub(super) fn is_cut_off(&self) -> bool {
        2 * self.reachable_members < self.members
    }

    /// Whether the node that sees the address may have it moved. A provider obeys every node, so a node in a minority
    /// must not ask it.
    pub(super) fn may_move(&self) -> bool {
        self.is_ready && !(self.record.is_routed && self.is_cut_off())
    }

    /// The term for which the node that sees the address must run its job now.
    #[must_use]
    pub fn due_job_term(&self) -> Option<u64> {
        if self.holder() != Some(self.me) {
            return None;
        }
        let claim = self.claim(self.me)?;
        (self.is_job_pending(claim) && self.may_move()).then_some(claim.term)
    }

    fn is_job_pending(&self, claim: &ClaimRecord) -> bool {
        self.record.on_move.is_some() && claim.job_term != claim.term
    }

    /// The state of the address.
    #[must_use]
    pub fn state(&self) -> FloatingState<'a> {
        let reachable = self.claimants.iter().filter(|it| it.is_reachable);
        for problem in reachable.filter_map(|it| it.claim.problem.as_ref()) {
            match problem {
                // A node may hear a member's frames before its claim has arrived.
                ClaimProblem::InUse(machine) if self.claim_of_sender(*machine).is_some() => {}
                ClaimProblem::InUse(machine) => return FloatingState::InUse(*machine),
                ClaimProblem::JobFailed(why) => return FloatingState::JobFailed(why),
                ClaimProblem::Unable(_) => {}
            }
        }
        let Some(&first) = self.candidates().first() else { return FloatingState::NoCandidate };
        let holders = self.claimants.iter().filter(|it| it.claim.stage.holds());
        let last_holder = holders.max_by_key(|it| (it.is_reachable, it.claim.term, it.node));
        match last_holder {
            Some(it) if !it.is_reachable && it.claim.term == self.last_term() => {
                FloatingState::Unreachable(it.node)
            }
            Some(it) if it.node == first && !self.is_job_pending(it.claim) => FloatingState::Held,
            Some(_) | None => FloatingState::Moving(first),
        }
    }
}
