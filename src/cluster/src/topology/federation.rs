//! Exports and imports in the topology: the replicas to which a gateway relays a neighbour's connections, and the
//! addresses to which an import's name resolves.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::Ipv4Addr,
    sync::Arc,
};

use fizz_model::{
    NodeId, ProjectName, ServiceKey,
    federation::{ChosenSource, ImportSource, ServiceHealth},
    spec::{ExportSpec, ImportSpec, ProjectSpec},
};

use super::{
    TopologyView,
    http::{HttpBackends, TemplateSpecs},
    pool::{Backend, Pool},
    zone::{Import, NetworkName},
};
use crate::state::{Availability, ClusterState, DesiredState, ImportEndpoint, Stage};

/// An export has the same ports in all versions of its service.
static NO_TEMPLATES: TemplateSpecs = TemplateSpecs::new();

type Projects = BTreeMap<ProjectName, Arc<ProjectSpec>>;

/// The exports of all projects in the mesh.
pub fn deployed_exports<'a>(
    state: &'a ClusterState,
    projects: &'a Projects,
) -> impl Iterator<Item = (ServiceKey, &'a ExportSpec)> {
    in_mesh(state, projects).flat_map(|project| {
        project.services.values().filter_map(|spec| {
            let export = spec.x_fizz.export.as_ref()?;
            Some((ServiceKey { project: project.name.clone(), service: spec.name.clone() }, export))
        })
    })
}

/// The imports of all projects in the mesh, by their project and their name there.
pub fn deployed_imports<'a>(
    state: &'a ClusterState,
    projects: &'a Projects,
) -> impl Iterator<Item = (ServiceKey, &'a ImportSpec)> {
    in_mesh(state, projects).flat_map(|project| {
        project.x_fizz.imports.iter().map(|(name, import)| {
            (ServiceKey { project: project.name.clone(), service: name.clone() }, import)
        })
    })
}

/// This includes projects that are being removed, as their containers may use an import while they stop.
fn in_mesh<'a>(
    state: &'a ClusterState,
    projects: &'a Projects,
) -> impl Iterator<Item = &'a ProjectSpec> {
    projects.values().filter(|project| state.uses_overlay(&project.name)).map(AsRef::as_ref)
}

/// An address that takes connections for a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The address of a replica, or of an import on a gateway.
    pub address: Ipv4Addr,
    /// Its node.
    pub node: NodeId,
    /// Its share of the connections.
    pub weight: u32,
}

/// Where the connections of an import go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImportRoute {
    /// The cluster that gets them. Without one they are refused.
    pub source: Option<ChosenSource>,
    /// The addresses to which the import's name resolves: those of local replicas, or else those on gateways.
    pub endpoints: Vec<Endpoint>,
}

/// The exports and imports of a topology.
pub struct FederationView<'a> {
    topology: &'a TopologyView<'a>,
    backends: HttpBackends<'a>,
}

impl<'a> FederationView<'a> {
    /// The exports and imports of this topology.
    #[must_use]
    pub fn new(topology: &'a TopologyView<'a>) -> Self {
        let backends =
            HttpBackends::new(topology.me(), topology.state(), &NO_TEMPLATES, Some(topology));
        Self { topology, backends }
    }

    /// The health of a service of this cluster, and its replicas that take new connections.
    #[must_use]
    pub fn replicas(&self, key: &ServiceKey) -> (ServiceHealth, Vec<Endpoint>) {
        let topology = self.topology;
        let mut endpoints = vec![];
        for (Backend { container, address, node, .. }, weight) in
            self.pool(key).weights_on(topology.me())
        {
            // A pool falls back to unhealthy replicas, but an import falls back to the next cluster.
            let is_healthy =
                topology.container(container).is_some_and(|container| container.is_serving())
                    && topology.reaches(node)
                    && topology.plan().contains(address.into());
            if is_healthy && weight != 0 {
                endpoints.push(Endpoint { address, node, weight });
            }
        }
        let is_updating = topology.service_record(key).is_some_and(|record| {
            record.desired_state == DesiredState::Run
                && matches!(record.rollout.stage, Stage::Progressing | Stage::RollingBack)
        });
        let health = match (endpoints.is_empty(), is_updating) {
            (false, _) => ServiceHealth::Healthy,
            (true, true) => ServiceHealth::Updating,
            (true, false) => ServiceHealth::Down,
        };
        (health, endpoints)
    }

    fn pool(&self, key: &ServiceKey) -> Pool {
        let spec = self.topology.service_spec(key);
        spec.map(|spec| self.backends.pool_at(key, spec, |_| 0)).unwrap_or_default()
    }

    /// Where the connections of an import go.
    #[must_use]
    pub fn route(&self, key: &ServiceKey, import: &ImportSpec) -> ImportRoute {
        let (local_health, replicas) = self.replicas(&import.service);
        let mut gateways = self.gateways_of(key);
        let source = ChosenSource::among(&import.from, |source| {
            let chosen = gateways.iter().filter_map(|(_, endpoint)| endpoint.source.as_ref());
            let healths = chosen.filter(|it| it.source == *source).map(|it| it.health);
            if *source == ImportSource::Here {
                local_health
            } else {
                healths.min().unwrap_or_default()
            }
        });
        // Until the gateways know that the local replicas are gone, they name no other source.
        let is_behind = |(_, it): &(NodeId, &ImportEndpoint)| {
            it.source.as_ref().is_some_and(|it| it.source == ImportSource::Here)
        };
        let waiting = ChosenSource { source: ImportSource::Here, health: ServiceHealth::Updating };
        let source = source.or_else(|| gateways.iter().any(is_behind).then_some(waiting));
        if source
            == Some(ChosenSource { source: ImportSource::Here, health: ServiceHealth::Healthy })
        {
            return ImportRoute { source, endpoints: replicas };
        }
        // Without a source, the name still resolves: programs such as nginx exit if a name has no address.
        prefer(&mut gateways, |(_, endpoint)| endpoint.source == source);
        prefer(&mut gateways, |(node, _)| {
            let record = self.topology.state().nodes().get(node);
            record.is_some_and(|record| record.settings.availability != Availability::Draining)
        });
        let endpoints = gateways.into_iter().map(|(node, it)| Endpoint {
            address: it.address,
            node,
            weight: 1,
        });
        ImportRoute { source, endpoints: endpoints.collect() }
    }

    /// An import on the gateways that this node reaches.
    fn gateways_of(&self, key: &ServiceKey) -> Vec<(NodeId, &'a ImportEndpoint)> {
        let topology = self.topology;
        let gateways =
            topology.state().gateways().iter().filter(|(node, _)| topology.reaches(**node));
        let endpoints =
            gateways.filter_map(|(node, record)| Some((*node, record.imports.get(key)?)));
        endpoints.filter(|(node, it)| topology.is_in_blocks_of(*node, it.address)).collect()
    }
}

/// Keeps only the preferred items, if there are any.
fn prefer<T>(items: &mut Vec<T>, is_preferred: impl Fn(&T) -> bool) {
    if items.iter().any(&is_preferred) {
        items.retain(is_preferred);
    }
}

impl TopologyView<'_> {
    /// The imports, as the DNS zone has them.
    pub(super) fn zone_imports(&self) -> Vec<Import> {
        let mut view = None;
        let mut imports = vec![];
        for (key, spec) in deployed_imports(self.state(), self.projects()) {
            let route = view.get_or_insert_with(|| FederationView::new(self)).route(&key, spec);
            let addresses = route.endpoints.iter().map(|it| (it.node, it.address)).collect();
            imports.push(Import { networks: self.networks_of_import(&key, spec), key, addresses });
        }
        imports
    }

    /// The replicas of services that are imported from this cluster itself, each with the networks of those imports.
    pub(super) fn imported_replicas(&self) -> BTreeMap<Ipv4Addr, BTreeSet<NetworkName>> {
        let mut view = None;
        let mut replicas = BTreeMap::<_, BTreeSet<_>>::new();
        for (key, spec) in deployed_imports(self.state(), self.projects()) {
            if spec.from.contains(&ImportSource::Here) {
                let pool =
                    view.get_or_insert_with(|| FederationView::new(self)).pool(&spec.service);
                for backend in pool.active.iter().chain(&pool.draining) {
                    let networks = replicas.entry(backend.address).or_default();
                    networks.extend(self.networks_of_import(&key, spec));
                }
            }
        }
        replicas
    }

    /// The addresses of imports on this node, each with the containers that may connect to it.
    #[must_use]
    pub fn import_clients(&self) -> BTreeMap<Ipv4Addr, BTreeSet<Ipv4Addr>> {
        let Some(record) = self.state().gateways().get(&self.me()) else { return BTreeMap::new() };
        let members = self.addresses_by_network();
        let mut by_address = BTreeMap::new();
        for (key, spec) in deployed_imports(self.state(), self.projects()) {
            if let Some(import) = record.imports.get(&key)
                && self.is_in_blocks_of(self.me(), import.address)
            {
                let networks = self.networks_of_import(&key, spec);
                let clients = networks.iter().filter_map(|network| members.get(network)).flatten();
                by_address.insert(import.address, clients.copied().collect());
            }
        }
        by_address
    }

    fn networks_of_import(&self, key: &ServiceKey, import: &ImportSpec) -> BTreeSet<NetworkName> {
        let project = self.projects().get(&key.project);
        let name = |key| Some(NetworkName(project?.networks.get(key)?.name.as_str().into()));
        import.networks.iter().filter_map(name).collect()
    }
}
