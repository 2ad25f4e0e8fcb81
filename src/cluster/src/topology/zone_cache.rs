//! A node's DNS zone, kept up to date at the cost of the services whose containers change.
//!
//! The zone is built again if its *frame* changes: the nodes, services, networks and imports, and the replicas that have a
//! role or a name of their own.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{NodeId, ServiceKey, spec::ServiceSpec};

use super::{
    TopologyInputs, TopologyView,
    node_blocks::NodeBlocks,
    zone::{AddressOrder, NetworkName, Replica, Zone, ZoneInputs},
};

/// The new replicas of some services.
type Replacements = BTreeMap<ServiceKey, Vec<Replica>>;

/// Builds the zone when it is needed, from the previous one if it can.
#[derive(Debug)]
pub struct ZoneCache {
    order: AddressOrder,
    inputs: Arc<TopologyInputs>,
    built: Option<Built>,
}

#[derive(Debug)]
struct Built {
    inputs: Arc<TopologyInputs>,
    frame: Frame,
    zone: Arc<Zone>,
    /// What the zone still lacks for `inputs`.
    pending: Replacements,
}

/// Everything but the records of ordinary containers.
#[derive(Debug, PartialEq)]
struct Frame {
    inputs: ZoneInputs,
    blocks: NodeBlocks,
    unreachable: BTreeSet<NodeId>,
    ipv4_only_networks: BTreeSet<NetworkName>,
    ipv6_networks: BTreeSet<NetworkName>,
}

impl ZoneCache {
    /// A cache without a zone.
    #[must_use]
    pub fn new(inputs: Arc<TopologyInputs>, order: AddressOrder) -> Self {
        Self { order, inputs, built: None }
    }

    /// Sets the inputs of the next zone.
    pub fn set_inputs(&mut self, inputs: Arc<TopologyInputs>) {
        // A zone that can't be updated would only keep an old state in memory.
        self.built.take_if(|built| inputs.changes_since(&built.inputs).is_none());
        self.inputs = inputs;
    }

    /// Does the work of [`Self::zone`] that may take long, while the previous zone is still in use.
    pub fn prepare(&mut self) {
        self.prepared();
    }

    /// The zone. It is changed in place if nothing else uses the previous one.
    pub fn zone(&mut self) -> Arc<Zone> {
        let built = self.prepared();
        built.apply_pending();
        Arc::clone(&built.zone)
    }

    fn prepared(&mut self) -> &mut Built {
        let followed = self.built.take().and_then(|built| built.follow(&self.inputs, self.order));
        self.built.insert(followed.unwrap_or_else(|| Built::new(&self.inputs, self.order)))
    }
}

impl Built {
    fn new(inputs: &Arc<TopologyInputs>, order: AddressOrder) -> Self {
        let view = inputs.full_view();
        Self {
            inputs: Arc::clone(inputs),
            frame: Frame::new(&view, order),
            zone: Arc::new(Zone::new(&view.zone_inputs(order))),
            pending: Replacements::new(),
        }
    }

    /// Finds the replicas that change with `inputs`. `None` if the zone must be built again.
    fn follow(mut self, inputs: &Arc<TopologyInputs>, order: AddressOrder) -> Option<Self> {
        if Arc::ptr_eq(inputs, &self.inputs) {
            return Some(self);
        }
        self.apply_pending();
        let earlier = &*self.inputs;
        let changes = inputs.changes_since(earlier)?;
        let services: BTreeSet<&ServiceKey> =
            inputs.changed_records(earlier, &changes).map(|record| &record.service).collect();
        let view = inputs.local_view();
        let scope = inputs.scope();
        let may_change_frame = |key: &&ServiceKey| {
            scope.contains_project(&key.project)
                || view.service_spec(key).is_some_and(has_own_names)
        };
        let has_same_frame = inputs.differs_only_in_containers(earlier, &changes)
            && !services.iter().any(may_change_frame);
        if !has_same_frame && Frame::new(&view, order) != self.frame {
            return None;
        }
        let replacements = services.into_iter().map(|key| (key.clone(), view.replicas_of([key])));
        let pending: Replacements = replacements.collect();
        if !self.zone.can_replace(&pending) {
            return None;
        }
        Some(Self { inputs: Arc::clone(inputs), pending, ..self })
    }

    fn apply_pending(&mut self) {
        if !self.pending.is_empty() {
            Arc::make_mut(&mut self.zone).replace(&std::mem::take(&mut self.pending));
        }
    }
}

impl Frame {
    fn new(view: &TopologyView<'_>, order: AddressOrder) -> Self {
        let mut named = vec![];
        for (project, spec) in view.projects() {
            for service in spec.services.values().filter(|service| has_own_names(service)) {
                named.push(ServiceKey { project: project.clone(), service: service.name.clone() });
            }
        }
        let nodes = view.state().nodes().iter().map(|(id, _)| *id);
        Self {
            inputs: view.zone_inputs_with(order, view.replicas_of(&named)),
            blocks: view.blocks().clone(),
            unreachable: nodes.filter(|node| !view.reaches(*node)).collect(),
            ipv4_only_networks: view.ipv4_only_networks().clone(),
            ipv6_networks: view.ipv6_networks().clone(),
        }
    }
}

/// Whether the replicas of a service may have a role or a host name in the zone.
pub(super) fn has_own_names(spec: &ServiceSpec) -> bool {
    spec.x_fizz.primary.is_some() || spec.x_fizz.group.is_some() || spec.x_fizz.placeholders
}

#[cfg(test)]
impl ZoneCache {
    /// Whether the zone for the current inputs is an update of the previous one.
    pub(super) fn is_updated_in_place(&mut self) -> bool {
        self.built = self.built.take().and_then(|built| built.follow(&self.inputs, self.order));
        self.built.is_some()
    }
}
