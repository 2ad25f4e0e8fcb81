//! Both sides of a member's attempt to reconnect: what it tells about itself, and whether the other member rejects its
//! datagrams for that. `fizz_cluster::gossip` decides when to try, and merges the state.

use fizz_cluster::{
    gossip::DatagramNumber,
    secrets,
    state::{ClusterState, SecretPath},
};
use fizz_model::{NodeId, NodeState};

use super::Cluster;
use crate::{BaseView, Effect, Lockout, Reconnect, Standing};

/// No other member can raise this node's incarnation further, so that numbers for later starts remain.
const INCARNATION_MAX: u32 = u32::MAX - (1 << 24);

impl Cluster {
    /// The effect that tries to reconnect through a member.
    pub(crate) fn reconnect(&self, through: NodeId, state: &ClusterState) -> Option<Effect> {
        let member = self.0.as_ref()?;
        let standing = Standing {
            version_vector: state.version_vector().clone(),
            epoch: member.channel.keys.newest(),
            last_datagram: member.channel.last_number(),
        };
        let address = member.address_of(through, state)?;
        Some(Effect::Reconnect(Box::new(Reconnect { through, address, standing })))
    }

    /// What a member with this standing needs, or `None` if nothing here keeps it out.
    pub(crate) fn lockout_of(
        &self,
        node: NodeId,
        standing: &Standing,
        state: &ClusterState,
    ) -> Option<Lockout> {
        let channel = &self.0.as_ref()?.channel;
        let newest = channel.keys.newest();
        let last_datagram = channel.last_number_of(node).unwrap_or_default();
        let is_locked_out = *standing == Standing::default()
            || standing.epoch < newest
            || standing.last_datagram < last_datagram
            || !state.can_send_delta(&standing.version_vector);
        let wrapping = state.secrets().iter().filter_map(|(_, sealed)| secrets::epoch_of(sealed));
        let missing_keys = wrapping.chain([newest]).filter(|epoch| {
            channel.keys.contains(*epoch)
                && state.secrets().get(&SecretPath::ClusterKey(epoch.0, node)).is_none()
        });
        is_locked_out.then(|| Lockout { missing_keys: missing_keys.collect(), last_datagram })
    }

    /// The effect that restarts this node with a higher incarnation, if others know a later datagram than its last one.
    pub(crate) fn overtake(&self, known: DatagramNumber) -> Option<Effect> {
        let is_behind = self.0.as_ref()?.channel.last_number() < known;
        (is_behind && known.incarnation <= INCARNATION_MAX)
            .then_some(Effect::RestartAbove(known.incarnation))
    }
}

impl BaseView {
    /// Whether a node may reconnect through this one. Until a member is dead, the attempt may come from a copy of its
    /// data directory.
    #[must_use]
    #[doc(hidden)]
    pub fn may_reconnect(&self, node: NodeId) -> bool {
        self.cluster.as_ref().is_some_and(|cluster| {
            let state = cluster.members.get(&node).map(|member| member.state);
            cluster.ready
                && node != self.me
                && self.state.is_admitted(node)
                && !matches!(state, Some(NodeState::Alive | NodeState::Unreachable))
        })
    }
}
