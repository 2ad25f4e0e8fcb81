//! The remaining capacity of a node while a group of services is being placed. A group is one service, or several that
//! must share a node.
//!
//! A *claim* is the resources that one container needs.

use std::collections::BTreeMap;

use fizz_model::{NodeId, ServiceKey, Slot};

use super::{
    devices::DeviceClaim,
    node_info::{NodeEntry, NodeInfo, NodeTable, Schedulability},
    rejection::Rejection,
    request::{Count, ExistingContainer, PlacementRequest},
    rules::RuleViolation,
    usage::{HostPort, Owner, ServiceUsage, Usage},
};

/// The context of one placement: the group's services, the nodes, and their usage.
#[derive(Debug)]
pub(super) struct PlacementContext<'a> {
    /// The requests of the group's services, sorted by name.
    pub(super) requests: Vec<&'a PlacementRequest<'a>>,
    /// Whether all services must be on one node.
    pub(super) colocated: bool,
    pub(super) node_table: &'a NodeTable,
    usage: &'a Usage,
    /// Whether any of the services reserves CPU or memory. Otherwise reservations are not computed.
    has_reservations: bool,
    /// What the group's own containers use already, by node.
    group_usage: Vec<&'a BTreeMap<NodeId, ServiceUsage>>,
    /// The devices and `generic_resources` that placement considers, for each service that asks for any.
    counted_devices: BTreeMap<&'a ServiceKey, DeviceClaim>,
}

/// Whether a new container may get devices that others use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sharing {
    Avoided,
    Allowed,
}

/// A node's remaining capacity while a group is being placed.
#[derive(Clone, Debug)]
pub(super) struct NodeCapacity<'a> {
    node: &'a NodeEntry,
    /// Thousandths of a core that are reserved by other services, and by the group so far.
    reserved_cpus_milli: u64,
    /// Bytes of memory that are reserved in the same way.
    reserved_memory_bytes: u64,
    /// The host ports that the group uses so far, each with its service and slot.
    ports: Vec<(HostPort, &'a ServiceKey, Slot)>,
    /// The claims of the group's containers to devices and generic resources so far.
    device_claims: Vec<&'a DeviceClaim>,
    /// The number of containers of the current service on the node so far.
    pub(super) count: u32,
}

impl<'a> PlacementContext<'a> {
    pub(super) fn new(
        requests: Vec<&'a PlacementRequest<'a>>,
        colocated: bool,
        node_table: &'a NodeTable,
        usage: &'a Usage,
    ) -> Self {
        let has_reservations =
            requests.iter().any(|request| request.rules.resource_claim().has_reservations());
        let group_usage = if has_reservations {
            requests.iter().filter_map(|request| usage.usage_of_service(request.service)).collect()
        } else {
            Vec::new()
        };
        let counted_devices = BTreeMap::new();
        let context = Self {
            requests,
            colocated,
            node_table,
            usage,
            has_reservations,
            group_usage,
            counted_devices,
        };
        Self { counted_devices: context.count_devices(), ..context }
    }

    /// The part of each service's claim to devices that counts. Unreachable and dead nodes are considered, too, so that
    /// a service waits for the node with its devices.
    fn count_devices(&self) -> BTreeMap<&'a ServiceKey, DeviceClaim> {
        let claims = self
            .requests
            .iter()
            .map(|request| (request.service, &request.rules.resource_claim().devices));
        let mut claims = claims.filter(|(_, claim)| !claim.is_empty()).peekable();
        if claims.peek().is_none() {
            return BTreeMap::new();
        }
        let nodes = self.node_table.entries();
        let allowed: Vec<_> = (0..nodes.len())
            .filter(|index| self.counts_devices_of(*index))
            .map(|index| &nodes[index].devices)
            .collect();
        let counted =
            claims.map(|(service, claim)| (service, claim.counted(&allowed, nodes.len() == 1)));
        counted.filter(|(_, claim)| !claim.is_empty()).collect()
    }

    /// Whether a node has the data of all services and meets their rules, apart from those about its runtime.
    fn counts_devices_of(&self, index: usize) -> bool {
        let node = &self.node_table.entries()[index];
        self.requests.iter().all(|request| {
            request.rules.allow(node, |violation| matches!(violation, RuleViolation::Runtime(_)))
                && self.missing_data(request, index).is_none()
        })
    }

    /// A node's capacity without the group's own containers, because these are being placed.
    pub(super) fn capacity(&self, index: usize) -> NodeCapacity<'a> {
        let node = &self.node_table.entries()[index];
        let id = node.node_info.id;
        let (mut reserved_cpus_milli, mut reserved_memory_bytes) =
            if self.has_reservations { self.usage.reserved(id) } else { (0, 0) };
        for service_usage in
            self.group_usage.iter().filter_map(|service_usage| service_usage.get(&id))
        {
            reserved_cpus_milli = reserved_cpus_milli.saturating_sub(service_usage.cpus_milli);
            reserved_memory_bytes =
                reserved_memory_bytes.saturating_sub(service_usage.memory_bytes);
        }
        NodeCapacity {
            node,
            reserved_cpus_milli,
            reserved_memory_bytes,
            ports: Vec::new(),
            device_claims: Vec::new(),
            count: 0,
        }
    }

    /// Whether a node accepts new containers.
    pub(super) fn is_schedulable(&self, index: usize) -> bool {
        self.node_table.entries()[index].node_info.schedulability == Schedulability::Schedulable
    }

    /// Whether a service waits for an unreachable node, because its volume is to be created there. The node will soon
    /// return or be declared dead.
    pub(super) fn awaits_initial_data_node(
        &self,
        request: &PlacementRequest<'a>,
        node: NodeId,
    ) -> bool {
        let node = self.node_table.index(node).map(|index| &self.node_table.entries()[index]);
        request.rules.has_local_data()
            && node.is_some_and(|node| node.node_info.schedulability == Schedulability::Unreachable)
    }

    /// Whether a node meets all rules of a service.
    pub(super) fn meets_constraints(&self, request: &PlacementRequest<'a>, index: usize) -> bool {
        request.rules.allow(&self.node_table.entries()[index], |_| false)
    }

    /// The reasons against a node that do not depend on what runs there.
    pub(super) fn constraint_and_availability_rejections(
        &self,
        request: &PlacementRequest<'a>,
        index: usize,
    ) -> Vec<Rejection> {
        let node = &self.node_table.entries()[index];
        let mut rejections = Vec::new();
        request.rules.allow(node, |violation| {
            rejections.push(violation.rejection(request.rules, node));
            true
        });
        rejections.extend(
            (!self.is_schedulable(index))
                .then_some(Rejection::Unschedulable(node.node_info.schedulability)),
        );
        rejections.extend(self.missing_image_or_files(request, index));
        rejections.extend(self.missing_data(request, index));
        rejections
    }

    /// Whether a node has the image and the data of a service, or no node has them.
    pub(super) fn has_image_and_data(&self, request: &PlacementRequest<'a>, index: usize) -> bool {
        self.missing_image_or_files(request, index).is_none()
            && self.missing_data(request, index).is_none()
    }

    /// A service's locally built image or the files that it reads, if only other nodes have them. A container that is up to
    /// date needs neither, so it stays.
    pub(super) fn missing_image_or_files(
        &self,
        request: &PlacementRequest<'a>,
        index: usize,
    ) -> Option<Rejection> {
        let image = request.rules.image();
        image
            .and_then(|image| self.missing_resource(image, index, |_| true))
            .or_else(|| self.missing_files(request, index))
    }

    /// A service's volume or bind-mounted host path, if only other nodes have it. A global service has its own data on
    /// each node.
    pub(super) fn missing_data(
        &self,
        request: &PlacementRequest<'a>,
        index: usize,
    ) -> Option<Rejection> {
        let rules = request.rules;
        if !self.colocated && request.count == Count::OnePerNode {
            return None;
        }
        // A replica with a directory of its own creates it, and its scratch data. It cannot create an external volume.
        let exclusive = &rules.bindings.exclusive;
        let is_created = |resource: &String| {
            (exclusive.contains(resource)
                || (!exclusive.is_empty() && rules.is_disposable(resource)))
                && !rules.external_volumes.contains(resource)
        };
        let needed = rules.local_volumes_and_paths().chain(&rules.plugin_volumes);
        needed.filter(|resource| !is_created(resource)).find_map(|resource| {
            self.missing_resource(resource, index, |node| {
                rules.waits_for(resource, node.schedulability)
            })
        })
    }

    fn missing_resource(
        &self,
        resource: &str,
        index: usize,
        is_considered: impl Fn(&&NodeInfo) -> bool,
    ) -> Option<Rejection> {
        let id = self.node_table.entries()[index].node_info.id;
        let nodes = || self.node_table.nodes_with_data_or_image(resource);
        let is_elsewhere =
            nodes().all(|node| node.id != id) && nodes().any(|node| is_considered(&node));
        is_elsewhere.then(|| Rejection::MissingResource {
            resource: resource.to_owned(),
            nodes: nodes()
                .filter(is_considered)
                .map(|node| (node.name.clone(), node.schedulability))
                .collect(),
        })
    }

    /// Whether one more container of a service fits on a node. `container` is an existing container on the node, which
    /// may stay where a new one would not fit.
    pub(super) fn fits(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: Option<&ExistingContainer>,
    ) -> bool {
        self.rejection(request, capacity, container).is_none()
    }

    /// The first reason why one more container of a service does not fit on a node now.
    pub(super) fn rejection(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: Option<&ExistingContainer>,
    ) -> Option<Rejection> {
        self.insufficient_resources(request, capacity, container)
            .or_else(|| self.device_shortage(request, capacity, container))
            .or_else(|| external_conflict(request, capacity, container))
            .or_else(|| self.port_conflict(request, capacity, container))
            .or_else(|| self.name_conflict(request, capacity, container))
            .or_else(|| self.affinity_rejection(request, capacity, container))
    }

    /// All reasons why one more container of a service does not fit on a node now.
    pub(super) fn rejections(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
    ) -> impl Iterator<Item = Rejection> {
        let missing_resources = self.insufficient_resources(request, capacity, None).into_iter();
        let external = external_conflicts(request, capacity);
        let port_conflict = self.port_conflict(request, capacity, None).into_iter();
        let name_conflict = self.name_conflict(request, capacity, None);
        missing_resources
            .chain(self.device_shortage(request, capacity, None))
            .chain(external)
            .chain(port_conflict)
            .chain(name_conflict)
            .chain(self.affinity_rejection(request, capacity, None))
    }

    /// A rejection if the node has `max_replicas_per_node` containers already, or too little CPU or memory.
    fn insufficient_resources(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: Option<&ExistingContainer>,
    ) -> Option<Rejection> {
        let rules = request.rules;
        if let Some(max) = rules.per_node_max.filter(|max| *max <= capacity.count) {
            return Some(Rejection::PerNodeMax { max });
        }
        let resource_claim = rules.resource_claim();
        let node_info = &capacity.node.node_info;
        if !resource_claim.has_reservations() {
            return None;
        }
        let free_milli = node_info.cpus_milli.saturating_sub(capacity.reserved_cpus_milli);
        let free_bytes = node_info.memory_bytes.saturating_sub(capacity.reserved_memory_bytes);
        let lacks_cpus = free_milli < resource_claim.cpus_milli;
        let lacks_memory = free_bytes < resource_claim.memory_bytes;
        if !(lacks_cpus || lacks_memory)
            || container.is_some_and(|container| self.is_reserved(request, capacity, container))
        {
            return None;
        }
        Some(if lacks_cpus {
            Rejection::Cpus {
                requested_milli: resource_claim.cpus_milli,
                free_milli,
                total_milli: node_info.cpus_milli,
            }
        } else {
            Rejection::Memory {
                requested_bytes: resource_claim.memory_bytes,
                free_bytes,
                total_bytes: node_info.memory_bytes,
            }
        })
    }

    /// A rejection if the node has too few devices or generic resources. A container that is up to date stays with those
    /// that it has, unless the node lacks them and it does not run.
    fn device_shortage(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: Option<&ExistingContainer>,
    ) -> Option<Rejection> {
        let claim = self.counted_devices.get(request.service)?;
        let shortage =
            claim.shortage(&capacity.node.devices, capacity.count, self.device_claims(capacity))?;
        let may_stay = container.is_some_and(|container| {
            container.is_up_to_date() && (container.is_up() || !shortage.node_has_too_few())
        });
        (!may_stay).then_some(Rejection::Devices(shortage))
    }

    /// Whether a node has too few devices or generic resources even for one container of a service.
    pub(super) fn lacks_devices(&self, request: &PlacementRequest<'a>, index: usize) -> bool {
        let node = &self.node_table.entries()[index].devices;
        let claim = self.counted_devices.get(request.service);
        claim.is_some_and(|claim| claim.shortage(node, 0, std::iter::empty()).is_some())
    }

    /// The claims to devices on a node: those of other services, and those of the group so far.
    fn device_claims<'s>(
        &'s self,
        capacity: &'s NodeCapacity<'a>,
    ) -> impl Iterator<Item = &'s DeviceClaim> + Clone {
        let claims = self.usage.device_claims(capacity.node.node_info.id).iter();
        let others = claims.filter(|(service, _)| !self.is_in_group(service));
        others.map(|(_, claim)| claim).chain(capacity.device_claims.iter().copied())
    }

    /// The passes in which a service's slots are placed: first on nodes with unused devices, if it asks for any.
    pub(super) fn passes(&self, request: &PlacementRequest<'a>) -> &'static [Sharing] {
        if self.counted_devices.contains_key(request.service) {
            &[Sharing::Avoided, Sharing::Allowed]
        } else {
            &[Sharing::Allowed]
        }
    }

    /// Whether a new container of a service fits on a node in a pass.
    pub(super) fn fits_in_pass(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        sharing: Sharing,
    ) -> bool {
        let has_unused = |claim: &DeviceClaim| {
            claim.has_unused_devices(&capacity.node.devices, self.device_claims(capacity))
        };
        self.fits(request, capacity, None)
            && (sharing == Sharing::Allowed
                || self.counted_devices.get(request.service).is_none_or(has_unused))
    }

    /// Whether a running container's resources are already reserved on this node. A node that turns out to be smaller
    /// than expected keeps its containers.
    fn is_reserved(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: &ExistingContainer,
    ) -> bool {
        let usage = self
            .usage
            .usage_of_service(request.service)
            .and_then(|by_node| by_node.get(&capacity.node.node_info.id));
        let resource_claim = request.rules.resource_claim();
        let containers = u64::from(capacity.count) + 1;
        container.is_created()
            && usage.is_some_and(|usage| {
                resource_claim.cpus_milli.saturating_mul(containers) <= usage.cpus_milli
                    && resource_claim.memory_bytes.saturating_mul(containers) <= usage.memory_bytes
            })
    }

    /// A rejection if another container uses the service's host port. Of two containers with the same port, the older
    /// keeps it.
    fn port_conflict(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: Option<&ExistingContainer>,
    ) -> Option<Rejection> {
        let ports = &request.rules.resource_claim().ports;
        ports.iter().find_map(|port| {
            if let Some((_, service, slot)) =
                capacity.ports.iter().find(|(used_port, ..)| used_port.conflicts_with(port))
            {
                return Some(Rejection::Port {
                    port: port.port,
                    owner: (*service).clone(),
                    slot: *slot,
                });
            }
            let owner = self.usage.owner(capacity.node.node_info.id, port, |owner| {
                self.has_precedence(owner, request, container)
            });
            owner.map(|owner| Rejection::Port {
                port: port.port,
                owner: owner.service.clone(),
                slot: owner.slot,
            })
        })
    }

    /// A rejection if another container has the service's `container_name`. Of two containers with the same name, the
    /// older keeps it.
    fn name_conflict(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: Option<&ExistingContainer>,
    ) -> Option<Rejection> {
        let name = request.rules.resource_claim().name.as_ref()?;
        let owner = self.usage.owner_of_name(capacity.node.node_info.id, name, |owner| {
            self.has_precedence(owner, request, container)
        });
        owner.map(|owner| Rejection::ContainerName {
            name: name.clone(),
            owner: owner.service.clone(),
        })
    }

    /// Whether the owner of a port or a name keeps it: the older container does.
    fn has_precedence(
        &self,
        owner: &Owner,
        request: &PlacementRequest<'a>,
        container: Option<&ExistingContainer>,
    ) -> bool {
        let is_older = container.is_none_or(|container| {
            (owner.created, &owner.service) < (container.created, request.service)
        });
        is_older && !self.is_in_group(&owner.service)
    }

    /// Whether a program or container that is not Fizz's uses a port or name on the node that the service needs.
    pub(super) fn has_external_conflict(
        &self,
        request: &PlacementRequest<'a>,
        index: usize,
    ) -> bool {
        self.node_table.entries()[index]
            .external_conflicts(request.rules.resource_claim())
            .next()
            .is_some()
    }

    /// A rejection if the node does not meet an affinity or anti-affinity. An existing container may stay if the
    /// service that it has an affinity for runs nowhere. Of two services with an anti-affinity for each other, only the
    /// second by name moves.
    fn affinity_rejection(
        &self,
        request: &PlacementRequest<'a>,
        capacity: &NodeCapacity<'a>,
        container: Option<&ExistingContainer>,
    ) -> Option<Rejection> {
        let id = capacity.node.node_info.id;
        let runs_on_node = |key: &ServiceKey| {
            self.usage.usage_of_service(key).is_some_and(|by_node| by_node.contains_key(&id))
        };
        let missing_affinity = request.rules.affinities.iter().find(|&key| {
            let runs_nowhere = self.usage.usage_of_service(key).is_none();
            let may_stay = container.is_some() && runs_nowhere;
            !(self.is_in_group(key) || runs_on_node(key) || may_stay)
        });
        if let Some(key) = missing_affinity {
            return Some(Rejection::Affinity(key.service.clone()));
        }
        let violated_anti_affinity = request.rules.anti_affinities.iter().find(|&key| {
            let must_move = key < request.service || !request.rules.avoided_by.contains(key);
            if self.is_in_group(key) {
                must_move && self.has_slots_to_place(key)
            } else {
                runs_on_node(key) && (must_move || container.is_none())
            }
        });
        violated_anti_affinity.map(|key| Rejection::AntiAffinity(key.service.clone()))
    }

    /// Whether another service would have to leave the node, because it has an anti-affinity for this one.
    pub(super) fn would_evict(&self, request: &PlacementRequest<'a>, index: usize) -> bool {
        let id = self.node_table.entries()[index].node_info.id;
        let runs_on_node = |key: &ServiceKey| {
            self.usage.usage_of_service(key).is_some_and(|by_node| by_node.contains_key(&id))
        };
        request.rules.avoided_by.iter().any(runs_on_node)
    }

    /// The node of each member of a service's group (`x-fizz.group`), without the members that are being placed.
    pub(super) fn nodes_of_other_members(&self, request: &PlacementRequest<'a>) -> Vec<NodeId> {
        let others = request.rules.group_services.iter().filter(|key| !self.is_in_group(key));
        let usages = others.filter_map(|key| self.usage.usage_of_service(key));
        usages.flat_map(BTreeMap::keys).copied().collect()
    }

    /// Whether a service is one of those that are being placed.
    fn is_in_group(&self, key: &ServiceKey) -> bool {
        self.requests.iter().any(|request| request.service == key)
    }

    /// Whether the group has slots of a service to place.
    fn has_slots_to_place(&self, key: &ServiceKey) -> bool {
        self.requests.iter().any(|request| request.service == key && request.has_slots())
    }
}

/// The ports and names that a service needs and that programs other than Fizz use.
fn external_conflicts<'a>(
    request: &PlacementRequest<'a>,
    capacity: &NodeCapacity<'a>,
) -> impl Iterator<Item = Rejection> + use<'a> {
    let conflicts = capacity.node.external_conflicts(request.rules.resource_claim());
    conflicts.map(|taken| Rejection::External(taken.clone()))
}

/// The first of [`external_conflicts`]. A running container that is up to date has its ports and name already.
fn external_conflict<'a>(
    request: &PlacementRequest<'a>,
    capacity: &NodeCapacity<'a>,
    container: Option<&ExistingContainer>,
) -> Option<Rejection> {
    if container.is_some_and(|container| container.is_up() && container.is_current) {
        return None;
    }
    external_conflicts(request, capacity).next()
}

impl<'a> NodeCapacity<'a> {
    /// Adds one container of a service to the node.
    pub(super) fn allocate(&mut self, request: &PlacementRequest<'a>, slot: Slot) {
        let resource_claim = request.rules.resource_claim();
        self.reserved_cpus_milli =
            self.reserved_cpus_milli.saturating_add(resource_claim.cpus_milli);
        self.reserved_memory_bytes =
            self.reserved_memory_bytes.saturating_add(resource_claim.memory_bytes);
        self.ports.extend(resource_claim.ports.iter().map(|port| (*port, request.service, slot)));
        self.device_claims.extend(Some(&resource_claim.devices).filter(|claim| !claim.is_empty()));
        self.count += 1;
    }
}
