//! Which node polls a repository, asks a registry, or deploys.

use std::collections::BTreeSet;

use fizz_cluster::state::{Availability, Failures};
use fizz_model::{NodeId, NodeState};
use fizz_scheduler::score;

use crate::{BaseView, Refusal};

impl BaseView {
    /// Whether this node may deploy by itself. Exactly half of the nodes is enough, or a cluster of two could never deploy
    /// while one is dead.
    pub(super) fn may_deliver(&self) -> bool {
        let members = || self.state.members().map(|(id, _)| id);
        let reachable = members().filter(|id| self.unreachable_state(*id).is_none()).count();
        members().count() <= 2 * reachable
            && self.cluster.as_ref().is_none_or(|cluster| cluster.ready)
    }

    /// Refuses a user's deployment if most members are dead. They may be deploying, too, and only one version would remain.
    pub fn refuse_in_minority(&self) -> Result<(), Refusal> {
        let members = self.state.members().count();
        let is_dead = |id: NodeId| self.unreachable_state(id) == Some(NodeState::Dead);
        let living = self.state.members().filter(|(id, _)| !is_dead(*id)).count();
        if members <= 2 * living {
            return Ok(());
        }
        Err(Refusal::Conflict(format!(
            "this node reaches only {living} of {members} nodes, so its deployment could replace one of the others, or be \
             lost: deploy on one of them, or run `fizz up --force` if they are off"
        )))
    }

    /// Whether the work for a key is this node's. Nodes without data come first, as a build may use up a machine. Each failure
    /// passes the turn on, as its cause may be on the node that tried.
    #[doc(hidden)]
    #[must_use]
    pub fn has_delivery_turn(&self, key: &str, failures: Option<&Failures>) -> bool {
        // A node without a cluster is no member.
        let own = self.state.nodes().get(&self.me).map(|node| (self.me, &**node));
        let others = self
            .state
            .members()
            .filter(|(id, _)| *id != self.me && self.unreachable_state(*id).is_none());
        let reachable = others.chain(own);
        let with_data: BTreeSet<NodeId> = self.state.all_data().map(|(key, _)| key.node).collect();
        let ranked = reachable.map(|(id, node)| {
            let is_unfit =
                node.runtime.is_none() || node.settings.availability == Availability::Draining;
            (is_unfit, with_data.contains(&id), score(key, id), id)
        });
        let mut order: Vec<_> = ranked.collect();
        order.sort_unstable();
        let has_fit = order.first().is_some_and(|(is_unfit, ..)| !is_unfit);
        order.retain(|(is_unfit, ..)| !(has_fit && *is_unfit));
        let turn = failures.map_or(0, |it| it.count as usize).checked_rem(order.len());
        self.may_deliver()
            && turn.and_then(|index| order.get(index)).is_some_and(|(.., id)| *id == self.me)
    }
}
