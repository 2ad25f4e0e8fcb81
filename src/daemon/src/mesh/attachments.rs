//! Attaches this node's containers to the mesh: a veth pair for each, and their common gateway.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, Ipv4Addr},
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use fizz_cluster::{
    state::IpAllocation,
    topology::{AddressLayout, Mesh, RESOLVER, TopologyView, gateway},
};
use fizz_io::lock;
use fizz_model::ContainerId;
use fizz_network::{Gateway, Namespace, NetworkError, Routing, VethPair};
use fizz_node::NodeView;
use ipnet::IpNet;
use tokio::{
    sync::{Notify, watch},
    time::timeout,
};

use super::pacing::Pacing;
use crate::{
    containers::mesh_link::{LINK_BESIDE_ENGINE, MeshLink, ONLY_LINK},
    host::link_names::{GATEWAY, container_link},
};

/// How long a container waits until it can be attached. After that its start fails.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(15);

/// A container that is attached to the mesh.
#[derive(Clone, Debug)]
pub(super) struct Attachment {
    /// The container's id.
    pub(super) container: ContainerId,
    /// The path of its network namespace.
    pub(super) namespace: PathBuf,
    /// The cookie of its network namespace (the kernel's id for it, `SO_NETNS_COOKIE`), if the kernel supports cookies.
    netns_cookie: Option<u64>,
    /// Whether Docker's DNS server listens in the namespace.
    has_engine_resolver: bool,
}

/// The attachments of this node's containers to the mesh.
pub(crate) struct Attachments {
    host: Arc<Namespace>,
    plan: AddressLayout,
    /// The MTU of the mesh's networks.
    mtu: u32,
    /// The addresses for which this node's network is configured, each with whether the container has IPv6. Containers
    /// with these addresses can be attached.
    configured: watch::Sender<BTreeMap<Ipv4Addr, bool>>,
    /// The containers that this daemon has attached.
    attached: Mutex<BTreeMap<Ipv4Addr, Attachment>>,
    has_attached: Notify,
    has_new_namespace: Notify,
    pub(super) pacing: Pacing,
}

impl Attachments {
    pub(super) fn new(host: Arc<Namespace>, plan: AddressLayout, mtu: u32) -> Self {
        let configured = watch::Sender::new(BTreeMap::new());
        Self {
            host,
            plan,
            mtu,
            configured,
            attached: Mutex::default(),
            has_attached: Notify::new(),
            has_new_namespace: Notify::new(),
            pacing: Pacing::default(),
        }
    }

    /// Creates or updates the link that is the containers' gateway, with its addresses.
    pub(super) async fn ensure_gateway(&self, mesh: &Mesh) -> Result<(), NetworkError> {
        let name = GATEWAY.to_owned();
        let mut addresses = mesh.gateways.clone();
        addresses.insert(IpAddr::V4(RESOLVER).into());
        Gateway { name, addresses, mtu: self.mtu }.ensure(&self.host).await
    }

    /// Restores the routes to this node's containers. The kernel removes them together with their gateways' addresses.
    pub(super) async fn restore_routes(
        &self,
        topology: &TopologyView<'_>,
        local_containers: &BTreeMap<Ipv4Addr, bool>,
    ) -> Result<(), NetworkError> {
        let pairs = topology.addresses().iter().filter_map(|(id, address)| {
            Some(self.veth_pair(*id, *address, *local_containers.get(address)?, ONLY_LINK))
        });
        VethPair::ensure_host_ends(&Vec::from_iter(pairs), &self.host).await
    }

    /// Sets the addresses for which this node's network is configured, each with whether the container has IPv6.
    pub(super) fn set_configured(&self, addresses: BTreeMap<Ipv4Addr, bool>) {
        self.configured.send_if_modified(|configured| {
            let has_changed = *configured != addresses;
            *configured = addresses;
            has_changed
        });
    }

    /// Waits until this node's network is configured for an address, and returns whether its container has IPv6.
    pub(crate) async fn wait_until_configured(&self, address: Ipv4Addr) -> Result<bool, String> {
        let mut configured = self.configured.subscribe();
        let configured = configured.wait_for(|configured| configured.contains_key(&address));
        let configured = timeout(ATTACH_TIMEOUT, self.pacing.hurry(configured)).await;
        let has_ipv6 =
            configured.ok().and_then(|configured| configured.ok()?.get(&address).copied());
        has_ipv6.ok_or_else(|| {
            format!("this node's network is not ready for {address}; check the daemon's log")
        })
    }

    /// Attaches a container to the mesh, once this node's network is configured for its address.
    pub(crate) async fn attach(
        &self,
        container: ContainerId,
        address: Ipv4Addr,
        namespace_path: &Path,
        link: &MeshLink,
    ) -> Result<(), String> {
        let has_ipv6 = self.wait_until_configured(address).await?;
        let namespace = Namespace::open(namespace_path).map_err(|error| error.to_string())?;
        let veth_pair = self.veth_pair(container, address, has_ipv6, link.name());
        let ensured = veth_pair.ensure(&self.host, &namespace, &self.routing(link)).await;
        ensured.map_err(|error| error.to_string())?;
        self.record(container, address, namespace_path, &namespace, link.name())
    }

    /// Takes over the link that a running container has, and returns whether it is complete for this address.
    pub(crate) async fn adopt(
        &self,
        container: ContainerId,
        address: Ipv4Addr,
        namespace_path: &Path,
    ) -> Result<bool, String> {
        let has_ipv6 = self.wait_until_configured(address).await?;
        let namespace = Namespace::open(namespace_path).map_err(|error| error.to_string())?;
        for name in [ONLY_LINK, LINK_BESIDE_ENGINE] {
            let veth_pair = self.veth_pair(container, address, has_ipv6, name);
            if veth_pair.adopt(&self.host, &namespace).await.map_err(|error| error.to_string())? {
                self.record(container, address, namespace_path, &namespace, name)?;
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn record(
        &self,
        container: ContainerId,
        address: Ipv4Addr,
        namespace_path: &Path,
        namespace: &Namespace,
        link_name: &str,
    ) -> Result<(), String> {
        let netns_cookie = namespace.cookie().map_err(|error| error.to_string())?;
        let attachment = Attachment {
            container,
            namespace: namespace_path.to_owned(),
            netns_cookie,
            has_engine_resolver: link_name == LINK_BESIDE_ENGINE,
        };
        let previous = lock(&self.attached).insert(address, attachment);
        if previous.is_some_and(|previous| previous.netns_cookie != netns_cookie) {
            self.has_new_namespace.notify_one();
        }
        self.has_attached.notify_one();
        Ok(())
    }

    /// Waits until a container has got a new namespace and link since the last call. After a quick restart by another
    /// tool, its record may not show that.
    pub(super) async fn next_new_namespace(&self) {
        self.has_new_namespace.notified().await;
    }

    /// Waits until a container has been attached since the last call.
    pub(super) async fn next_attachment(&self) {
        self.has_attached.notified().await;
    }

    /// The attached containers that still have their addresses, with the view (snapshot of this node's state) in which
    /// they have them.
    pub(super) fn current(
        &self,
        view: &watch::Receiver<Arc<NodeView>>,
    ) -> (Arc<NodeView>, BTreeMap<Ipv4Addr, Attachment>) {
        let mut attachments = lock(&self.attached);
        // This view has all of them, as a container is attached after its address is in the replicated state.
        let view = view.borrow().clone();
        let is_allocated =
            |address, container| view.state.is_allocated(&IpAllocation::new(address, container));
        attachments.retain(|address, attachment| is_allocated(*address, attachment.container));
        let attachments = attachments.clone();
        (view, attachments)
    }

    /// The cookies of the network namespaces of the attached containers that are still in the topology, by address.
    /// Only the eBPF programs use them. A kernel that does not support the programs has no cookies.
    pub(super) fn netns_cookies(&self, topology: &TopologyView<'_>) -> BTreeMap<Ipv4Addr, u64> {
        let current: BTreeSet<&Ipv4Addr> = topology.addresses().values().collect();
        let mut attachments = lock(&self.attached);
        attachments.retain(|address, _| current.contains(address));
        attachments
            .iter()
            // The programs would answer in place of that server, which knows the names on the engine's networks.
            .filter(|(_, attachment)| !attachment.has_engine_resolver)
            .filter_map(|(address, attachment)| Some((*address, attachment.netns_cookie?)))
            .collect()
    }

    fn routing(&self, link: &MeshLink) -> Routing {
        let cluster = [
            IpNet::V4(self.plan.overlay()),
            IpNet::V6(self.plan.cluster_ipv6_prefix()),
            IpAddr::V4(RESOLVER).into(),
        ];
        Routing {
            destinations: link.subnets().chain(cluster).collect(),
            default_route: link.default_route(),
            fixed_addresses: link.fixed_addresses.clone(),
        }
    }

    /// `peer_name` is the name of the end in the container.
    fn veth_pair(
        &self,
        container: ContainerId,
        address: Ipv4Addr,
        has_ipv6: bool,
        peer_name: &str,
    ) -> VethPair {
        let plan = self.plan;
        let with_ipv6 = |address: Ipv4Addr| {
            [Some(IpAddr::V4(address)), has_ipv6.then(|| plan.v6(address).into())]
        };
        let gateway_address = gateway(plan.block_of(address));
        VethPair {
            name: container_link(container),
            peer_name: peer_name.to_owned(),
            addresses: with_ipv6(address).into_iter().flatten().map(IpNet::from).collect(),
            gateways: with_ipv6(gateway_address).into_iter().flatten().collect(),
            mtu: self.mtu,
        }
    }
}
