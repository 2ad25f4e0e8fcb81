//! HTTP routes: which service gets which requests, and which of its replicas. Replicas are chosen by the same rules as
//! for published ports.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::Arc,
};

use fizz_model::{
    HostName, NodeId, ProjectName, ServiceKey, TemplateHash,
    registry::is_proxy_image,
    spec::{ContainerSpec, HttpRoute, NetworkMode, PortSpec, ProjectSpec, Protocol, ServiceSpec},
};

use super::{
    Primaries, TopologyView,
    pool::{Backend, Pool, PoolBuilder, Replica},
    versions::{self, VersionBackends},
};
use crate::state::{ClusterState, ContainerRecord};

/// A route of a deployed service.
#[derive(Clone, Debug, PartialEq)]
pub struct DeployedRoute<'a> {
    /// The service's key.
    pub service: ServiceKey,
    /// The service's spec, or the stand-in of an import.
    pub spec: &'a ServiceSpec,
    /// The route.
    pub route: &'a HttpRoute,
    /// The service that gets the route's requests instead, as it has a route for the same ones.
    pub shadowed_by: Option<ServiceKey>,
}

/// The routes (`x-fizz.http` in Compose files) of all deployed services, by their hosts and paths. Of several routes
/// for the same requests, one that a user has written wins over one derived from the labels of a proxy such as Traefik,
/// then one that denies the requests, and else that of the first service.
#[must_use]
pub fn deployed_routes(
    projects: &BTreeMap<ProjectName, Arc<ProjectSpec>>,
) -> Vec<DeployedRoute<'_>> {
    let mut by_host: BTreeMap<Option<&HostName>, Vec<DeployedRoute<'_>>> = BTreeMap::new();
    let targets =
        projects.iter().flat_map(|(name, it)| it.route_targets().map(move |spec| (name, spec)));
    for (project, spec) in targets {
        for route in &spec.x_fizz.http {
            let service = ServiceKey { project: project.clone(), service: spec.name.clone() };
            let deployed = DeployedRoute { service, spec, route, shadowed_by: None };
            by_host.entry(route.host.as_ref()).or_default().push(deployed);
        }
    }
    let mut all = vec![];
    for mut routes in by_host.into_values() {
        routes.sort_by_key(|DeployedRoute { route, .. }| {
            (&route.path, route.source.is_some(), route.forwards())
        });
        let first_of_host = all.len();
        for mut deployed in routes {
            let is_winner = |earlier: &&DeployedRoute<'_>| {
                earlier.shadowed_by.is_none() && earlier.route.conflicts_with(deployed.route)
            };
            let winner = all[first_of_host..].iter().find(is_winner);
            deployed.shadowed_by = winner.map(|winner| winner.service.clone());
            all.push(deployed);
        }
    }
    all
}

/// The deployed service that publishes the TCP port of an address, or is a proxy that listens there in the host's
/// network. Fizz's proxy leaves such a port to the service.
#[must_use]
pub fn port_publisher(
    projects: &BTreeMap<ProjectName, Arc<ProjectSpec>>,
    address: SocketAddr,
) -> Option<ServiceKey> {
    let (project, spec) =
        services(projects).find(|(_, spec)| takes_port(&spec.container, address))?;
    Some(ServiceKey { project: project.clone(), service: spec.name.clone() })
}

fn takes_port(container: &ContainerSpec, address: SocketAddr) -> bool {
    let is_host_proxy = container.network == NetworkMode::Host && is_proxy_image(&container.image);
    (is_host_proxy && [80, 443].contains(&address.port()))
        || container.ports.iter().any(|port| may_listen_at(port, address))
}

/// Whether a published port may be at this address.
fn may_listen_at(port: &PortSpec, address: SocketAddr) -> bool {
    let overlaps = |host_ip: IpAddr| {
        host_ip.is_unspecified() || address.ip().is_unspecified() || host_ip == address.ip()
    };
    port.protocol == Protocol::Tcp
        && port.range().is_some_and(|(first, last)| (first..=last).contains(&address.port()))
        && port.host_ip.is_none_or(overlaps)
}

fn services(
    projects: &BTreeMap<ProjectName, Arc<ProjectSpec>>,
) -> impl Iterator<Item = (&ProjectName, &ServiceSpec)> {
    projects
        .iter()
        .flat_map(|(name, project)| project.services.values().map(move |spec| (name, &**spec)))
}

/// The specs of services with routes, by the hash of their container template, for versions that differ from the
/// deployed spec, as during a rollout.
pub type TemplateSpecs = BTreeMap<(ServiceKey, TemplateHash), Arc<ServiceSpec>>;

static NO_PROJECTS: BTreeMap<ProjectName, Arc<ProjectSpec>> = BTreeMap::new();

/// The running replicas of all services, as the proxy of one node reaches them.
pub struct HttpBackends<'a> {
    me: NodeId,
    state: &'a ClusterState,
    templates: &'a TemplateSpecs,
    mesh: Option<&'a TopologyView<'a>>,
    primaries: Primaries<'a>,
}

impl<'a> HttpBackends<'a> {
    /// The replicas for node `me`. Without the WireGuard mesh between the nodes it reaches only its own containers.
    #[must_use]
    pub fn new(
        me: NodeId,
        state: &'a ClusterState,
        templates: &'a TemplateSpecs,
        mesh: Option<&'a TopologyView<'a>>,
    ) -> Self {
        let without_mesh = || Primaries::new(state, &NO_PROJECTS, |node| node == me);
        let primaries = mesh.map_or_else(without_mesh, TopologyView::primaries);
        Self { me, state, templates, mesh, primaries }
    }

    /// The running replicas of a service.
    fn replicas(&self, key: &ServiceKey) -> impl Iterator<Item = &'a ContainerRecord> + use<'a> {
        let containers = self.state.containers_of(key).map(AsRef::as_ref);
        containers.filter(|it: &&ContainerRecord| it.state.is_up() && it.one_off.is_none())
    }

    /// The backends of a route.
    #[must_use]
    pub fn pool(&self, deployed: &DeployedRoute<'_>) -> Pool {
        // A replica of another version listens at the port that the route had in that version.
        self.pool_at(&deployed.service, deployed.spec, |spec| {
            let own =
                spec.x_fizz.forwarding_routes().find(|route| route.conflicts_with(deployed.route));
            own.unwrap_or(deployed.route).port
        })
    }

    /// The backends in the [pools](Self::pool) of some services by their version, if there are several versions. A service
    /// with a primary has none, as its other replicas must get no request.
    #[doc(hidden)]
    #[must_use]
    pub fn versions(&self, pools: &[(&ServiceSpec, Pool)]) -> Vec<VersionBackends> {
        let pools = pools.iter().filter(|(spec, _)| spec.x_fizz.primary.is_none());
        let versions: Vec<VersionBackends> = pools
            .flat_map(|(_, pool)| versions::split(pool, self.state, |it| self.reaches(it.node)))
            .collect();
        if versions.len() < 2 { vec![] } else { versions }
    }

    fn reaches(&self, node: NodeId) -> bool {
        self.mesh.is_none_or(|mesh| mesh.reaches(node))
    }

    /// Whether any replica of a service runs.
    #[must_use]
    pub fn has_running_replica(&self, key: &ServiceKey) -> bool {
        self.replicas(key).next().is_some()
    }

    /// Whether a service has running replicas, but this node reaches none of them.
    #[must_use]
    pub fn is_out_of_reach(&self, key: &ServiceKey, spec: &ServiceSpec) -> bool {
        let is_reached = |container: &ContainerRecord| {
            container.node == self.me || self.address(container, spec).is_some()
        };
        self.has_running_replica(key) && !self.replicas(key).any(is_reached)
    }

    /// The replicas of a service, each at the port that `port_of` returns for the spec of its version.
    #[must_use]
    pub fn pool_at(
        &self,
        key: &ServiceKey,
        current: &ServiceSpec,
        port_of: impl Fn(&ServiceSpec) -> u16,
    ) -> Pool {
        let service = self.state.services().get(key).map(AsRef::as_ref);
        let mut builder = PoolBuilder::default();
        for container in self.replicas(key) {
            let template = self.templates.get(&(key.clone(), container.template_hash));
            let spec = template.map_or(current, AsRef::as_ref);
            let Some(address) = self.address(container, spec) else { continue };
            let node = container.node;
            let port = port_of(spec);
            let is_reachable = self.reaches(node);
            let primaries = Some(&self.primaries);
            let replica =
                Replica { container, service, spec: Some(current), is_reachable, primaries };
            builder.add(
                replica,
                Backend { container: container.id, address, port, node, ipv6: false },
            );
        }
        builder.build()
    }

    /// The address at which this node reaches the network namespace of a container.
    fn address(&self, container: &ContainerRecord, spec: &ServiceSpec) -> Option<Ipv4Addr> {
        match &spec.container.network {
            NetworkMode::Host => (container.node == self.me).then_some(Ipv4Addr::LOCALHOST),
            NetworkMode::Service(name) => {
                let key = ServiceKey {
                    project: container.service.project.clone(),
                    service: name.clone(),
                };
                let owners = self.replicas(&key).filter(|owner| owner.node == container.node);
                self.own_address(owners.min_by_key(|owner| owner.slot)?)
            }
            NetworkMode::Networks(_)
            | NetworkMode::Bridge
            | NetworkMode::Named(_)
            | NetworkMode::Container(_)
            | NetworkMode::None => self.own_address(container),
        }
    }

    /// The address of a container in the mesh, or in a network of this node's runtime.
    fn own_address(&self, container: &ContainerRecord) -> Option<Ipv4Addr> {
        let in_mesh = self.mesh.and_then(|mesh| mesh.address_of(container.id));
        if in_mesh.is_some() || container.node != self.me {
            return in_mesh;
        }
        container.addresses.values().find_map(|address| address.parse().ok())
    }
}
