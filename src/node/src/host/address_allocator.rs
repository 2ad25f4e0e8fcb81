//! Allocates the addresses of this node's containers in the mesh. They come from the blocks that the node
//! claims in its *mesh record*, the replicated record of its WireGuard settings.
//!
//! A node allocates addresses from its own blocks only. It uses a new block after a delay, so that the other nodes can
//! receive its claim first. If two halves of a cluster have claimed the same block, [`Blocks`] determines on every node
//! which node keeps it. The other node gives its containers new addresses while they run.
//!
//! The address of a removed container stays reserved for its replica, as clients may have resolved it. The replica's next
//! container on this node gets it again, so updates do not use up the blocks.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
};

use fizz_cluster::{
    state::{ClusterState, IpAllocation, MeshRecord},
    topology::{self, AddressLayout, Blocks, assign_blocks, mesh_nodes},
};
use fizz_model::{ContainerId, Millis, MonotonicTime, NodeId, Now, Random};
use ipnet::Ipv4Net;

use crate::{MeshConfig, Underlay};

/// The time between the claim of a block and its first use: a few rounds of gossip.
pub(crate) const CLAIM_DELAY: Millis = Millis(1_000);

/// How long a freed address is not used again, so that the node's links and rules have let go of its last container.
const REUSE_DELAY: Millis = Millis(5_000);

/// With this many idle former addresses for each one in use, a node gives up one of them instead of claiming a block.
const FORMER_PER_USED_MAX: usize = 2;

/// Stand for imports and former addresses where the owner of an address is a container. The ids of real containers are
/// random.
const RESERVED: ContainerId = ContainerId(0);
const NEW_IMPORT: ContainerId = ContainerId(u128::MAX);

/// Allocates the mesh addresses of this node's containers.
#[derive(Debug)]
pub(crate) struct AddressAllocator {
    me: NodeId,
    plan: AddressLayout,
    /// This node's mesh record, with its claims.
    mesh: MeshRecord,
    blocks: Blocks,
    /// The blocks that this node has claimed recently, and when it may use them.
    pending_claims: BTreeMap<Ipv4Net, MonotonicTime>,
    /// The addresses that were freed recently, and when they may be used again.
    freed: BTreeMap<Ipv4Addr, MonotonicTime>,
    /// Whether a node's record has changed, so that the owners of the blocks must be computed again.
    blocks_stale: bool,
    /// Whether a container may need a new address: it has none, or its address is outside this node's blocks.
    needs_reassignment: bool,
}

impl AddressAllocator {
    /// The allocator of a node that has just started. The measured values of its previous mesh record stay until they
    /// are measured again.
    pub(crate) fn new(me: NodeId, config: MeshConfig, previous: Option<MeshRecord>) -> Self {
        let MeshConfig { plan, key, endpoints, degraded } = config;
        let (observed_endpoints, peers_without_direct_path, ingress_degraded, claims) = previous
            .map(|mesh| {
                (
                    mesh.observed_endpoints,
                    mesh.peers_without_direct_path,
                    mesh.ingress_degraded,
                    mesh.claims,
                )
            })
            .unwrap_or_default();
        Self {
            me,
            plan,
            mesh: MeshRecord {
                key,
                endpoints,
                observed_endpoints,
                peers_without_direct_path,
                degraded,
                ingress_degraded,
                claims,
            },
            blocks: Blocks::default(),
            pending_claims: BTreeMap::new(),
            freed: BTreeMap::new(),
            blocks_stale: true,
            needs_reassignment: false,
        }
    }

    /// The address ranges of the mesh.
    pub(crate) fn plan(&self) -> AddressLayout {
        self.plan
    }

    /// Updates the mesh record after a change of the underlay, the physical network that carries WireGuard.
    pub(crate) fn underlay_changed(&mut self, underlay: Underlay) {
        let Underlay {
            address: _,
            key,
            endpoints,
            observed_endpoints,
            peers_without_direct_path,
            ingress_degraded,
        } = underlay;
        let mesh = &mut self.mesh;
        mesh.key = key;
        mesh.endpoints = endpoints;
        mesh.observed_endpoints = observed_endpoints;
        mesh.peers_without_direct_path = peers_without_direct_path;
        mesh.ingress_degraded = ingress_degraded;
    }

    /// This node's mesh record as it must be written. It keeps the claims of the current record, even if another node
    /// wrote that.
    pub(crate) fn record(&self, current: Option<&MeshRecord>) -> MeshRecord {
        let mut mesh = self.mesh.clone();
        for (block, since) in current.iter().flat_map(|mesh| &mesh.claims) {
            mesh.claims.entry(*block).or_insert(*since);
        }
        mesh
    }

    /// Notes that a node's record has changed, and perhaps its claims.
    pub(crate) fn mark_dirty(&mut self) {
        self.blocks_stale = true;
    }

    /// Whether this node owns no block. If a node's record has changed, the owners of the blocks are computed again
    /// first.
    pub(crate) fn lacks_block(&mut self, state: &ClusterState, now: MonotonicTime) -> bool {
        if std::mem::take(&mut self.blocks_stale) {
            self.blocks = assign_blocks(&self.plan, &mesh_nodes(state));
            self.needs_reassignment = true;
        }
        self.pending_claims.retain(|_, usable_at| now < *usable_at);
        self.blocks.of_node(self.me).next().is_none()
    }

    /// Claims one more block in the mesh record. Returns whether there was a free one.
    pub(crate) fn claim_block(
        &mut self,
        state: &ClusterState,
        random: &mut Random,
        now: Now,
    ) -> bool {
        let Some(block) = self.blocks.choose(&self.plan, self.me, random) else { return false };
        self.mesh.claims.insert(block, now.wall);
        if state.nodes().iter().any(|(id, _)| *id != self.me) {
            self.pending_claims.insert(block, now.monotonic + CLAIM_DELAY);
        }
        true
    }

    /// Drops this node's claims to blocks that other nodes own, unless a block contains an address in `used`. Returns
    /// the mesh record if it has changed.
    pub(crate) fn drop_lost_claims(&mut self, used: &BTreeSet<Ipv4Addr>) -> Option<MeshRecord> {
        let lost = self.blocks.lost_by(self.me);
        let lost: Vec<Ipv4Net> =
            lost.filter(|block| !used.iter().any(|address| block.contains(address))).collect();
        let count_before = self.mesh.claims.len();
        self.mesh.claims.retain(|block, _| !lost.contains(block));
        (self.mesh.claims.len() < count_before).then(|| self.mesh.clone())
    }

    /// Whether this node frees an address: it owns the address's block. One node (`is_first`: it has the lowest id of
    /// those that are not dead) also frees the addresses of blocks that nobody owns, as writes of removed nodes may
    /// still arrive.
    pub(crate) fn frees_address(&self, allocation: &IpAllocation, is_first: bool) -> bool {
        let address = self.plan.container_v4(allocation.address);
        let holder = address.map(|address| self.blocks.holder(self.plan.block_of(address)));
        holder.is_some_and(|holder| holder.map_or(is_first, |node| node == self.me))
    }

    /// The blocks that this node owns.
    pub(crate) fn own_blocks(&self) -> Vec<Ipv4Net> {
        self.blocks.of_node(self.me).collect()
    }

    /// A free address from the blocks that may be used now, for a container or else for an import. `taken` are addresses
    /// that the state does not have yet. It may be a former address, also one of another replica.
    pub(crate) fn allocate(
        &self,
        container: Option<ContainerId>,
        taken: &[Ipv4Addr],
        state: &ClusterState,
        random: &mut Random,
        now: MonotonicTime,
    ) -> Option<Ipv4Addr> {
        let mut usable = self.own_blocks();
        usable.retain(|network| {
            self.pending_claims.get(network).is_none_or(|usable_at| *usable_at <= now)
        });
        let allocated = usable.iter().flat_map(|block| {
            let allocated = state.ip_allocations_from(block.network());
            allocated.map_while(move |allocation| {
                Some((
                    allocation.v4().filter(|address| block.contains(address))?,
                    allocation.container,
                ))
            })
        });
        let gateway = state.gateways().get(&self.me);
        let imports = gateway.iter().flat_map(|it| it.imports.values()).map(|it| it.address);
        let imports = imports.chain(taken.iter().copied()).map(|address| (address, RESERVED));
        let mut allocated: BTreeMap<Ipv4Addr, ContainerId> = allocated.chain(imports).collect();
        let used_count = allocated.len();

        let former = usable.iter().flat_map(|block| {
            let former = state.former_addresses().from(block.network());
            former.take_while(move |(address, _)| block.contains(*address))
        });
        let mut idle: Vec<_> = former.filter(|(it, _)| !allocated.contains_key(*it)).collect();
        allocated.extend(idle.iter().map(|(address, _)| (**address, RESERVED)));
        idle.retain(|(it, _)| self.freed.get(*it).is_none_or(|usable_at| *usable_at <= now));

        if let Some(record) = container.and_then(|id| state.container(id))
            && !allocated.values().any(|owner| *owner == record.id)
            && let Some((address, _)) = idle.iter().find(|(_, it)| it.is_reserved_for(record))
        {
            return Some(**address);
        }

        let free = topology::allocate(&usable, &allocated, container.unwrap_or(NEW_IMPORT), random);
        if free.is_some() || idle.is_empty() || self.has_pending_claims() {
            return free;
        }

        // Replicas that have passed through this node must not take the blocks that other nodes need.
        let gives_one_up = idle.len() >= FORMER_PER_USED_MAX * used_count
            || self.blocks.choose(&self.plan, self.me, random).is_none();
        gives_one_up.then(|| *idle[random.below(idle.len())].0)
    }

    /// Notes that a container of this node no longer has an address.
    pub(crate) fn note_freed(&mut self, address: Ipv4Addr, now: MonotonicTime) {
        self.freed.retain(|_, usable_at| now < *usable_at);
        self.freed.insert(address, now + REUSE_DELAY);
    }

    /// Whether a claimed block may not be used yet.
    pub(crate) fn has_pending_claims(&self) -> bool {
        !self.pending_claims.is_empty()
    }

    /// Sets whether a container may need a new address.
    pub(crate) fn set_needs_reassignment(&mut self, needs_reassignment: bool) {
        self.needs_reassignment = needs_reassignment;
    }

    /// Whether a container may need a new address.
    pub(crate) fn needs_reassignment(&self) -> bool {
        self.needs_reassignment
    }

    /// When a recently claimed block may be used for containers that need a new address.
    pub(crate) fn due(&self) -> Option<MonotonicTime> {
        if self.needs_reassignment { self.pending_claims.values().min().copied() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fizz_cluster::{
        state::{Change, FormerAddressRecord, WriterId},
        topology::BlockClaim,
    };
    use fizz_model::{ClusterId, PublicKey, ServiceKey, Slot, WallTime};

    use super::*;

    const ME: NodeId = NodeId(1);

    /// The address for a new container, from a block of five of which these numbers are in use, and former ones.
    fn allocate(used: u8, former: u8) -> Option<u8> {
        let plan = AddressLayout::new(ClusterId(1), "10.0.0.0/24".parse().unwrap(), 29).unwrap();
        let config =
            MeshConfig { plan, key: PublicKey([1; 32]), endpoints: vec![], degraded: false };
        let mut allocator = AddressAllocator::new(ME, config, None);
        let claim = BlockClaim { node: ME, block: plan.block(0), since: WallTime(0) };
        allocator.blocks = Blocks::from_claims(&plan, [claim]);

        let mut state = ClusterState::new(WriterId(1));
        let service = ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() };
        let record = Arc::new(FormerAddressRecord { service, slot: Slot(1), node: ME });
        for number in 0..used + former {
            let address = Ipv4Addr::new(10, 0, 0, 2 + number);
            let change = if number < used {
                let allocation = IpAllocation::new(address, ContainerId(1 + u128::from(number)));
                Change::IpAllocation(allocation, Some(Arc::new(())))
            } else {
                Change::FormerAddress(address, Some(Arc::clone(&record)))
            };
            drop(state.write_change(change, WallTime(0)));
        }

        let container = Some(ContainerId(99));
        let address =
            allocator.allocate(container, &[], &state, &mut Random::new(1), MonotonicTime(0));
        address.map(|address| address.octets()[3])
    }

    #[test]
    fn a_former_address_goes_to_another_replica_only_if_such_addresses_fill_the_blocks() {
        assert_eq!(allocate(0, 4), Some(6), "the last free one");
        assert_eq!(allocate(2, 3), None, "the node claims another block");
        assert!(allocate(1, 4).is_some_and(|number| number != 2));
    }
}
