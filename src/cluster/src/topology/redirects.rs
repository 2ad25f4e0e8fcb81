//! Where new connections go if the container that had their address is gone, or can't take them.
//!
//! Many programs resolve a name once. So an address belongs to a replica for longer than one container does, and the client's
//! node translates it (decision 50 in `docs/decisions`).

use std::{collections::BTreeSet, net::Ipv4Addr};

use fizz_model::{ContainerId, NodeId, ServiceKey, Slot, spec::ServiceSpec};

use super::{node_blocks::NodeBlocks, zone_cache::has_own_names};
use crate::state::{ClusterState, ContainerRecord};

/// What a node does with new connections of its containers to an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirect {
    /// The container that gets them. `None`: they are refused, so that a client tries its next address at once.
    pub to: Option<Ipv4Addr>,
    /// The node's containers whose connections are not translated. They are replicas of the same service, which would take one
    /// peer for another.
    pub exempt_clients: Vec<Ipv4Addr>,
}

/// What a node knows about the other nodes.
#[derive(Debug, PartialEq)]
pub(super) struct Nodes {
    pub(super) me: NodeId,
    pub(super) blocks: NodeBlocks,
    pub(super) unreachable: BTreeSet<NodeId>,
}

/// Why an address may lead elsewhere.
#[derive(Clone, Copy)]
enum Vacancy {
    /// Its container has ended, or was removed.
    Ended,
    /// Its container's node is unreachable. The container may still run, as while that node's daemon restarts.
    Unreachable,
    /// Its container runs, and is about to stop.
    Leaving,
    /// It is a former address, and its new container has not started.
    Pending,
    /// It is a former address, and the health check of its new container has no result yet.
    Starting,
}

/// An address without a container that takes its connections, and the replica that it belongs to.
struct VacantAddress {
    address: Ipv4Addr,
    vacancy: Vacancy,
    slot: Slot,
    node: NodeId,
}

/// A running container that this node reaches.
struct Target<'a> {
    record: &'a ContainerRecord,
    address: Ipv4Addr,
}

/// The redirects for the addresses of one service. `former` are its former addresses.
pub(super) fn redirects_of(
    state: &ClusterState,
    nodes: &Nodes,
    key: &ServiceKey,
    spec: &ServiceSpec,
    former: &BTreeSet<Ipv4Addr>,
    writes_data: bool,
) -> Vec<(Ipv4Addr, Redirect)> {
    let vacant = vacant_addresses(state, nodes, key, former);
    if vacant.is_empty() {
        return vec![];
    }

    let service = Service::new(state, nodes, key, spec, writes_data);
    vacant.iter().filter_map(|it| Some((it.address, service.redirect(it)?))).collect()
}

/// The recorded containers to which an address is allocated. There are several while their writes arrive.
pub(super) fn holders(
    state: &ClusterState,
    address: Ipv4Addr,
) -> impl Iterator<Item = &ContainerRecord> {
    let allocations = state.ip_allocations_from(address);
    let allocations = allocations.take_while(move |allocation| allocation.address == address);
    allocations.filter_map(|allocation| state.container(allocation.container).map(AsRef::as_ref))
}

fn vacant_addresses(
    state: &ClusterState,
    nodes: &Nodes,
    key: &ServiceKey,
    former: &BTreeSet<Ipv4Addr>,
) -> Vec<VacantAddress> {
    let mut vacant = vec![];
    for &address in former {
        if let Some(record) = state.former_addresses().get(&address)
            && holders(state, address).next().is_none()
        {
            let (slot, node) = (record.slot, record.node);
            vacant.push(VacantAddress { address, vacancy: Vacancy::Ended, slot, node });
        }
    }

    for container in state.containers_of(key).filter(|it| it.one_off.is_none()) {
        let Some(vacancy) = vacancy_of(container, nodes) else { continue };
        // No client has resolved an address that is new.
        let needs_record = matches!(vacancy, Vacancy::Pending | Vacancy::Starting);
        for address in state.addresses_of(container.id) {
            if (!needs_record || former.contains(&address)) && holders(state, address).count() == 1
            {
                let (slot, node) = (container.slot, container.node);
                vacant.push(VacantAddress { address, vacancy, slot, node });
            }
        }
    }
    vacant
}

/// An unhealthy container keeps its address, as its number still resolves to it.
fn vacancy_of(container: &ContainerRecord, nodes: &Nodes) -> Option<Vacancy> {
    if nodes.unreachable.contains(&container.node) {
        Some(Vacancy::Unreachable)
    } else if container.state.has_ended() {
        Some(Vacancy::Ended)
    } else if !container.state.is_up() {
        Some(Vacancy::Pending)
    } else if container.is_terminating() {
        Some(Vacancy::Leaving)
    } else {
        container.is_starting().then_some(Vacancy::Starting)
    }
}

/// The containers of a service that can take connections.
struct Service<'a> {
    is_global: bool,
    /// Sorted by their slots.
    targets: Vec<Target<'a>>,
    /// The addresses of the healthy ones, if any replica can stand in for another.
    substitutes: Vec<Ipv4Addr>,
    /// The addresses of its containers on this node.
    local_peers: Vec<Ipv4Addr>,
}

impl<'a> Service<'a> {
    fn new(
        state: &'a ClusterState,
        nodes: &Nodes,
        key: &ServiceKey,
        spec: &ServiceSpec,
        writes_data: bool,
    ) -> Self {
        let address_of = |id: ContainerId| nodes.blocks.address_of(state, id);
        let mut targets = vec![];
        let mut local_peers = vec![];
        for record in state.containers_of(key).filter(|it| it.one_off.is_none()) {
            let Some(address) = address_of(record.id) else { continue };
            if record.node == nodes.me {
                local_peers.push(address);
            }
            if record.may_receive_traffic() && !nodes.unreachable.contains(&record.node) {
                targets.push(Target { record, address });
            }
        }
        targets.sort_by_key(|target| target.record.slot);

        // The client may have asked for one replica by its number. What it writes must not reach the data of another.
        let is_interchangeable = !writes_data && !has_own_names(spec);
        let serving = targets.iter().filter(|it| is_interchangeable && it.record.is_serving());
        let substitutes = serving.map(|target| target.address).collect();
        Self { is_global: spec.deploy.mode.is_global(), targets, substitutes, local_peers }
    }

    fn redirect(&self, vacant: &VacantAddress) -> Option<Redirect> {
        let successor = self.successor(vacant);
        let serving_successor = successor.filter(|it| it.record.is_serving()).map(|it| it.address);
        let successor = successor.map(|it| it.address);
        let substitute = self.substitute(vacant.address);
        let to = match vacant.vacancy {
            Vacancy::Ended | Vacancy::Unreachable | Vacancy::Pending => {
                serving_successor.or(substitute).or(successor)
            }
            Vacancy::Leaving => serving_successor.or(substitute),
            // Outside of an update it keeps its address: another service may have to call it before it can become healthy.
            Vacancy::Starting => serving_successor,
        };

        if to.is_none() {
            let refusal = Redirect { to: None, exempt_clients: vec![] };
            return matches!(vacant.vacancy, Vacancy::Ended).then_some(refusal);
        }

        let is_replaced =
            matches!(vacant.vacancy, Vacancy::Ended | Vacancy::Unreachable) && to == successor;
        let exempt_clients = if is_replaced { vec![] } else { self.local_peers.clone() };
        Some(Redirect { to, exempt_clients })
    }

    /// The best other container of the replica that an address belongs to.
    fn successor(&self, vacant: &VacantAddress) -> Option<&Target<'a>> {
        let first = self.targets.partition_point(|it| it.record.slot < vacant.slot);
        let in_slot = self.targets[first..].iter().take_while(|it| it.record.slot == vacant.slot);
        let of_replica = in_slot.filter(|it| !self.is_global || it.record.node == vacant.node);
        of_replica.filter(|it| it.address != vacant.address).max_by_key(|it| it.record.is_serving())
    }

    /// Another replica. Addresses are random, so they spread over all of them.
    fn substitute(&self, address: Ipv4Addr) -> Option<Ipv4Addr> {
        let index = (u32::from(address) as usize).checked_rem(self.substitutes.len())?;
        Some(self.substitutes[index])
    }
}
