//! Gives this node's containers their addresses in the mesh, and their published ports (see
//! [`crate::host::address_allocator`]).

use std::{collections::BTreeSet, net::Ipv4Addr, ops::Range, sync::Arc};

use fizz_cluster::{
    gossip::Input,
    state::{Change, ContainerRecord, IpAllocation, NodeRecord},
};
use fizz_model::{
    ContainerId, ObservedPort, Random, Slot,
    spec::{ContainerSpec, NetworkMode, ProjectSpec, PublishedPorts},
};

use super::ContainerAgent;
use crate::{
    Activity, Effect, IngressHealth, Now, Underlay, former_addresses,
    host::address_allocator::{AddressAllocator, CLAIM_DELAY},
    store::Store,
};

/// The host ports for services that publish a port without choosing one. They are below the ports of outgoing
/// connections (`ip_local_port_range` in the kernel's ip-sysctl.rst): otherwise the answer to such a connection would
/// look like a client's packet.
const ASSIGNABLE_PORTS: Range<u16> = 20_000..32_768;

/// What a container without an address waits for.
const NO_ADDRESS: &str = "a mesh address";

impl ContainerAgent {
    /// Makes sure that this node has an address block, and that its containers have addresses from its blocks.
    pub(crate) fn update_addresses(&mut self, store: &mut Store, now: Now) {
        if !store.cluster.may_write() || store.state.has_left(store.me) {
            return;
        }
        let Some(allocator) = &mut store.host.address_allocator else { return };
        if allocator.lacks_block(&store.state, now.monotonic) {
            self.claim_block(store, now);
        }
        if store.host.address_allocator.as_ref().is_some_and(AddressAllocator::needs_reassignment) {
            self.release_unused_addresses(store, now);
            self.reassign_addresses(store, now);
        }
    }

    /// Allocates the IPv6 address of a container that answers over IPv6, or frees it if the container no longer does.
    /// If this node may not write yet, as it has not synced its state since its start, the daemon reports it again
    /// later.
    pub(crate) fn ipv6_support_changed(
        &self,
        store: &mut Store,
        id: ContainerId,
        answers: bool,
        now: Now,
    ) {
        let address = self.containers.get(&id).and_then(|container| container.address);
        let may_write = store.cluster.may_write() && !store.state.has_left(store.me);
        if may_write && let Some(address) = address {
            set_ipv6_allocation(store, address, id, answers, now);
        }
    }

    /// Claims one more address block.
    fn claim_block(&mut self, store: &mut Store, now: Now) {
        let Some(allocator) = &mut store.host.address_allocator else { return };
        if !allocator.claim_block(&store.state, &mut store.random, now) {
            return;
        }
        store.write_own_record(now);
        // This node knows of no other claim to the block, so it owns the block once the owners are computed again.
        if let Some(allocator) = &mut store.host.address_allocator {
            allocator.mark_dirty();
        }
        self.update_addresses(store, now);
    }

    /// Frees the addresses of containers that no longer exist. Drops the claims to blocks that other nodes own, once no
    /// container of this node has an address from them.
    fn release_unused_addresses(&self, store: &mut Store, now: Now) {
        let Some(allocator) = &store.host.address_allocator else { return };
        let is_first = store.cluster.has_lowest_live_id();
        let unused: Vec<IpAllocation> = store
            .state
            .ip_allocations()
            .filter(|allocation| {
                allocator.frees_address(allocation, is_first)
                    && store.state.container(allocation.container).is_none()
            })
            .collect();
        for allocation in unused {
            store.write(Change::IpAllocation(allocation, None), now);
        }
        let used_addresses =
            self.containers.iter().filter_map(|(_, container)| container.address).collect();
        let Some(own_record) = store.state.nodes().get(&store.me).cloned() else { return };
        let mesh = store
            .host
            .address_allocator
            .as_mut()
            .and_then(|allocator| allocator.drop_lost_claims(&used_addresses));
        if mesh.is_some() {
            let record = NodeRecord { mesh, ..(*own_record).clone() };
            store.write(Change::Node(store.me, Some(Arc::new(record))), now);
        }
    }

    /// Assigns new addresses to this node's containers whose address is outside its blocks or is not known.
    fn reassign_addresses(&mut self, store: &mut Store, now: Now) {
        let Some(allocator) = &store.host.address_allocator else { return };
        let own_blocks = allocator.own_blocks();
        // The ids and old addresses of the containers that need a new one.
        let mut to_reassign = vec![];
        for (id, container) in self.containers.iter() {
            let needs_address = match container.address {
                Some(old) => !own_blocks.iter().any(|block| block.contains(&old)),
                None => has_lost_address(store, *id),
            };
            if needs_address {
                to_reassign.push((*id, container.address));
            }
        }
        let mut needs_reassignment = false;
        for (id, old) in to_reassign {
            if self.assign_address(store, id, now) {
                let address = self.containers.get(&id).and_then(|container| container.address);
                store.pending_output.extend(
                    address.map(|address| Effect::ReattachOverlay { container: id, address }),
                );
                if let Some(old) = old {
                    free_address(store, old, id, now);
                }
            } else {
                needs_reassignment = true;
            }
        }
        if let Some(allocator) = &mut store.host.address_allocator {
            allocator.set_needs_reassignment(needs_reassignment);
        }
    }

    /// Attaches each running container at its recorded address. That address may be new, if the daemon ended or the
    /// runtime was unavailable before the container was attached to it.
    pub(super) fn reattach_to_mesh(&self, store: &mut Store) {
        let running = self.containers.iter().filter(|(id, _)| {
            store.state.container(**id).is_some_and(|container| container.state.is_up())
        });
        let effects = running.filter_map(|(id, local_container)| {
            Some(Effect::ReattachOverlay { container: *id, address: local_container.address? })
        });
        store.pending_output.extend(effects);
    }

    /// Assigns a mesh address to a container that needs one before it is created or started. Returns whether the
    /// container can be created or started now; otherwise it waits for an address.
    pub(super) fn ensure_address(&mut self, store: &mut Store, id: ContainerId, now: Now) -> bool {
        if !self.lacks_address(store, id) || self.assign_address(store, id, now) {
            return true;
        }
        let local_container = self.containers.entry(id);
        local_container.activity = Some(Activity::Waiting(NO_ADDRESS.into()));
        local_container.operation_backoff_until = Some(now.monotonic + CLAIM_DELAY);
        false
    }

    /// Whether a container needs a mesh address and has none. It is new, or its address was recorded only in a data
    /// directory that was replaced by an older copy.
    fn lacks_address(&self, store: &Store, id: ContainerId) -> bool {
        let local = self.containers.get(&id);
        let is_in_sandbox = local.is_some_and(|container| container.is_outside_runtime_networks);
        local.is_none_or(|container| container.address.is_none())
            && store.state.container(id).is_some_and(|record| {
                (record.runtime_id.is_none() || is_in_sandbox) && uses_mesh(store, record)
            })
    }

    /// Assigns an address from this node's blocks to a container, which may replace an old one. Returns whether there
    /// was a free address; otherwise this node claims another block.
    fn assign_address(&mut self, store: &mut Store, id: ContainerId, now: Now) -> bool {
        let Some(address) = self.unused_address(store, Some(id), &[], now) else { return false };
        let Some(record) = store.state.container(id).cloned() else { return false };
        let specs = store.projects.specs_of(&record, &store.state);
        let specs = specs.map(|it| (networks_of(it.project, &it.container), it.container));
        let (networks, spec) = specs.unwrap_or_default();
        // The published ports are chosen once and stay when the address changes.
        let is_first_address = record.addresses.is_empty();
        let ports = if is_first_address {
            published_ports(&spec, record.slot, free_ports(store, &spec), &mut store.random)
        } else {
            vec![]
        };
        let allocation = IpAllocation::new(address, id);
        store.write(Change::IpAllocation(allocation, Some(Arc::new(()))), now);
        store.update_container_record(id, now, |record| {
            record.addresses =
                networks.into_iter().map(|network| (network, address.to_string())).collect();
            if is_first_address {
                record.ports = ports;
            }
        });
        self.containers.entry(id).address = Some(address);
        true
    }

    /// The address for an import on this node: the one that it has `held`, unless this node has lost that block.
    pub(crate) fn import_address(
        &mut self,
        store: &mut Store,
        held: Option<Ipv4Addr>,
        taken: &[Ipv4Addr],
        now: Now,
    ) -> Option<Ipv4Addr> {
        let blocks = store.host.address_allocator.as_ref()?.own_blocks();
        held.filter(|address| blocks.iter().any(|block| block.contains(address)))
            .or_else(|| self.unused_address(store, None, taken, now))
    }

    /// An unused address, for a container or else for an import. If there is none, this node claims another block.
    fn unused_address(
        &mut self,
        store: &mut Store,
        container: Option<ContainerId>,
        taken: &[Ipv4Addr],
        now: Now,
    ) -> Option<Ipv4Addr> {
        let allocator = store.host.address_allocator.as_ref()?;
        let address =
            allocator.allocate(container, taken, &store.state, &mut store.random, now.monotonic);
        if address.is_none() && !allocator.has_pending_claims() {
            self.claim_block(store, now);
        }
        if let Some(address) = address {
            former_addresses::take(store, address, container, now);
        }
        address
    }

    /// Frees the addresses of a container that is gone.
    pub(super) fn release_address(&mut self, store: &mut Store, id: ContainerId, now: Now) {
        let Some(local_container) = self.containers.get_mut(&id) else { return };
        let Some(address) = local_container.address.take() else { return };
        free_address(store, address, id, now);
        if let Some(allocator) = &mut store.host.address_allocator {
            allocator.note_freed(address, now.monotonic);
        }
    }

    /// Restores the addresses of this node's containers from the state, after a start of the node. Returns whether
    /// any of them was not known before.
    pub(crate) fn restore_addresses(&mut self, store: &Store) -> bool {
        let mut has_changed = false;
        for allocation in store.state.ip_allocations() {
            let is_own = store
                .state
                .container(allocation.container)
                .is_some_and(|container| container.node == store.me);
            if is_own && let Some(address) = allocation.v4() {
                let known = self.containers.entry(allocation.container).address.replace(address);
                has_changed |= known != Some(address);
            }
        }
        has_changed
    }

    /// Restores the addresses that the other members have recorded and this node's disk lacks, because its data
    /// directory was replaced by an older copy. They may be in blocks that this node no longer claims.
    pub(super) fn restore_fetched_addresses(&mut self, store: &mut Store) {
        if self.restore_addresses(store)
            && let Some(allocator) = &mut store.host.address_allocator
        {
            allocator.set_needs_reassignment(true);
        }
    }
}

/// Reports whether a container accepts the connections that this node routes to it. If it does not answer, its node
/// may be down and is probed at once. Returns whether a reconcile pass is needed.
pub(crate) fn ingress_health_changed(
    store: &mut Store,
    id: ContainerId,
    health: IngressHealth,
    now: Now,
) -> bool {
    let Some(node) = store.state.container(id).map(|container| container.node) else {
        return false;
    };
    let (state, reason) = match health {
        IngressHealth::Healthy => ("open", None),
        IngressHealth::Refused => ("refused", Some("it refused a connection")),
        IngressHealth::TimedOut => ("silent", Some("a connection to it timed out")),
    };
    if let Some(subject) = store.event_subject(id) {
        store.pending_output.notify(
            "ingress.state",
            subject,
            Some(state.to_owned()),
            reason.map(Into::into),
        );
    }
    health == IngressHealth::TimedOut
        && node != store.me
        && store.handle_gossip(Input::ProbeNow(node), now)
}

/// Allocates or frees the IPv6 address that goes with a container's IPv4 address.
fn set_ipv6_allocation(
    store: &mut Store,
    address: Ipv4Addr,
    id: ContainerId,
    is_allocated: bool,
    now: Now,
) {
    let Some(allocator) = &store.host.address_allocator else { return };
    let address = allocator.plan().v6(address).into();
    let allocation = IpAllocation { address, container: id };
    if store.state.is_allocated(&allocation) != is_allocated {
        store.write(Change::IpAllocation(allocation, is_allocated.then(|| Arc::new(()))), now);
    }
}

/// Updates this node's record after a change of the underlay, the physical network that carries the mesh.
pub(crate) fn underlay_changed(store: &mut Store, underlay: Underlay) {
    store.host.startup_record.address = underlay.address;
    if let Some(allocator) = &mut store.host.address_allocator {
        allocator.underlay_changed(underlay);
    }
}

/// Handles a running container without a known address. If it uses the mesh, it gets a new address: the old one
/// was recorded in a data directory that is gone.
pub(super) fn note_missing_mesh_address(store: &mut Store, id: ContainerId) {
    if has_lost_address(store, id)
        && let Some(allocator) = &mut store.host.address_allocator
    {
        allocator.set_needs_reassignment(true);
    }
}

/// Whether a container runs in the mesh without a recorded address.
fn has_lost_address(store: &Store, id: ContainerId) -> bool {
    let record = store.state.container(id).filter(|container| container.runtime_id.is_some());
    record.is_some_and(|container| {
        container.state.is_up() && container.addresses.is_empty() && uses_mesh(store, container)
    })
}

/// Whether a container's networks span the nodes.
pub(super) fn uses_mesh(store: &Store, record: &ContainerRecord) -> bool {
    store.host.address_allocator.is_some()
        && store.state.uses_overlay(&record.service.project)
        && store
            .projects
            .specs_of(record, &store.state)
            .is_some_and(|specs| !networks_of(specs.project, &specs.container).is_empty())
}

/// The assignable host ports that no container has, if the container publishes a port without choosing one.
fn free_ports(store: &Store, spec: &ContainerSpec) -> Vec<u16> {
    if !spec.ports.iter().any(|port| port.published == PublishedPorts::Any) {
        return vec![];
    }
    let containers = store.state.containers();
    let used_ports: BTreeSet<u16> = containers
        .flat_map(|container| container.ports.iter().map(|port| port.published))
        .collect();
    let free_ports: Vec<u16> = ASSIGNABLE_PORTS.filter(|port| !used_ports.contains(port)).collect();
    // If none is free, containers share ports.
    if free_ports.is_empty() { ASSIGNABLE_PORTS.collect() } else { free_ports }
}

/// Frees an IPv4 address, and the IPv6 address that goes with it.
fn free_address(store: &mut Store, address: Ipv4Addr, id: ContainerId, now: Now) {
    store.write(Change::IpAllocation(IpAllocation::new(address, id), None), now);
    set_ipv6_allocation(store, address, id, false, now);
}

/// Frees the addresses of a removed node's containers.
pub(super) fn release_addresses_of(store: &mut Store, containers: &[ContainerId], now: Now) {
    let allocations = store
        .state
        .ip_allocations()
        .filter(|allocation| containers.contains(&allocation.container));
    let allocations: Vec<IpAllocation> = allocations.collect();
    for allocation in allocations {
        store.write(Change::IpAllocation(allocation, None), now);
    }
}

/// The names of a container's networks, which are unique among all projects.
fn networks_of(project: &ProjectSpec, spec: &ContainerSpec) -> Vec<String> {
    let NetworkMode::Networks(attachments) = &spec.network else { return vec![] };
    let networks = attachments.keys().filter_map(|key| project.networks.get(key));
    networks.map(|network| network.name.clone()).collect()
}

/// The published ports of a container. From a range, each replica gets the port of its slot. `free_ports` are the ports
/// to choose from if the service chooses none.
fn published_ports(
    spec: &ContainerSpec,
    slot: Slot,
    mut free_ports: Vec<u16>,
    random: &mut Random,
) -> Vec<ObservedPort> {
    let slot_index = slot.0.saturating_sub(1);
    let mut ports = vec![];
    for port_spec in &spec.ports {
        let published = match port_spec.published {
            PublishedPorts::One(port) => port,
            PublishedPorts::Range(first, last) => {
                let count = u32::from(last.saturating_sub(first)) + 1;
                first + u16::try_from(slot_index % count).unwrap_or(0)
            }
            PublishedPorts::Any => match random.below(free_ports.len()) {
                index if index < free_ports.len() => free_ports.swap_remove(index),
                _ => ASSIGNABLE_PORTS.start,
            },
        };
        ports.push(ObservedPort {
            protocol: port_spec.protocol.name().to_owned(),
            target: port_spec.target,
            host_ip: port_spec.host_ip.map_or_else(|| "0.0.0.0".to_owned(), |ip| ip.to_string()),
            published,
            host_mode: port_spec.host_mode,
        });
    }
    ports.sort();
    ports
}
