//! Hosts in a mesh with a container each, and a client outside the mesh. All are network namespaces.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::File,
    io::{Read, Write},
    net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket},
    path::{Path, PathBuf},
    sync::mpsc,
    thread,
    time::Duration,
};

use aya::maps::{HashMap, Map, MapData};
use fizz_cluster::topology::{Backend, Isolation, Pool, PublishedPort};
use fizz_model::{ContainerId, spec::Protocol};
use fizz_network::{
    Gateway, Routing, VethPair,
    firewall::{self, Rules},
    host,
    ingress::{AttachPoint, DesiredIngress, FailedBackend, Ingress, Role},
};
use nix::{
    mount::{MsFlags, mount},
    sched::{CloneFlags, unshare},
};

use tokio::{runtime, time::Instant};

use crate::{
    mesh::{DEVICE, MeshTestbed, mesh, node, plan},
    network::{Netns, in_netns},
};

/// The port on which every container listens.
pub(super) const CONTAINER_PORT: u16 = 80;

/// The port at which every host publishes the containers' port.
pub(super) const PUBLISHED_PORT: u16 = 8080;

/// Name of the bridge of a container runtime on the host. Only some tests create it.
pub(super) const BRIDGE: &str = "docker0";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const FLOWS_MAX: u32 = 65_536;

/// Time after which a replica that does not answer is ejected, in tests where none is to be. Even on a busy machine,
/// answers take less.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
const MESH_MTU: u32 = 1420;

/// Work for the thread that has a host's eBPF programs.
type Job = Box<dyn FnOnce(&mut Ingress) + Send>;

/// What forwards connections to published ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dataplane {
    /// eBPF programs.
    Ebpf,
    /// Rules of the firewall.
    Nftables,
}

impl Dataplane {
    pub(super) const ALL: [Self; 2] = [Self::Ebpf, Self::Nftables];
}

/// Hosts in a mesh with a container each, and a client outside the mesh.
pub(super) struct IngressTestbed {
    mesh_testbed: MeshTestbed,
    /// The hosts' eBPF programs. Empty with [`Dataplane::Nftables`].
    ingresses: BTreeMap<u8, HostIngress>,
    containers: BTreeMap<u8, Netns>,
    pub(super) client: Netns,
}

/// A host's eBPF programs, owned by a thread in the host's network namespace.
struct HostIngress(mpsc::Sender<Job>);

impl HostIngress {
    fn new(net: &Netns) -> Self {
        let (sender, jobs) = mpsc::channel::<Job>();
        let network = open_netns(net);
        thread::spawn(move || {
            in_netns(&network, || {
                // The programs are pinned in a file system that only this thread sees, and that ends with it.
                unshare(CloneFlags::CLONE_NEWNS).unwrap();
                let propagation = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
                mount(None::<&str>, "/", None::<&str>, propagation, None::<&str>).unwrap();
                let bpf = Some("bpf");
                mount(bpf, "/sys/fs/bpf", bpf, MsFlags::empty(), None::<&str>).unwrap();
                let mut ingress = open_ingress();
                for job in jobs {
                    job(&mut ingress);
                }
            });
        });
        Self(sender)
    }

    fn run<T: Send + 'static>(&self, job: impl FnOnce(&mut Ingress) -> T + Send + 'static) -> T {
        let (result_sender, result_receiver) = mpsc::channel();
        let job: Job = Box::new(move |ingress| result_sender.send(job(ingress)).unwrap());
        self.0.send(job).unwrap();
        result_receiver.recv().unwrap()
    }
}

/// What a container's server answers over TCP or UDP.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Answer {
    /// The host whose container answered.
    pub(super) server: u8,
    /// The client's address as the server sees it.
    pub(super) peer: IpAddr,
}

impl IngressTestbed {
    /// This many hosts, each with a port that leads to all containers, by eBPF programs.
    pub(super) async fn new(count: u8) -> Self {
        Self::with_dataplane(Dataplane::Ebpf, count).await
    }

    /// Like [`Self::new`], with another dataplane.
    pub(super) async fn with_dataplane(dataplane: Dataplane, count: u8) -> Self {
        let testbed = Self::unpublished(dataplane, count).await;
        testbed.publish(&(1..=count).collect::<Vec<u8>>());
        testbed
    }

    /// Hosts and containers before any port is published.
    pub(super) async fn unpublished(dataplane: Dataplane, count: u8) -> Self {
        let mesh_testbed = MeshTestbed::new(count);
        let ids: Vec<u8> = (1..=count).collect();
        let client = Netns::new("client");
        let link = ["ip", "link", "add", "client", "master", "lan", "up", "type", "veth", "peer"];
        mesh_testbed.switch.run(&[&link[..], &["name", "eth0", "netns", &client.0]].concat());
        for line in [
            "ip link set lo up",
            "ip link set eth0 up",
            "ip addr add 192.0.2.100/24 dev eth0",
            "ip -6 addr add 2001:db8::100/64 dev eth0 nodad",
        ] {
            client.run(&line.split(' ').collect::<Vec<_>>());
        }
        for id in &ids {
            let net = &mesh_testbed.hosts[id].net;
            net.run(&[
                "ip",
                "-6",
                "addr",
                "add",
                &format!("2001:db8::{id}/64"),
                "dev",
                "eth0",
                "nodad",
            ]);
            net.run(&["sysctl", "-qw", "net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1"]);
        }
        mesh_testbed.join(&ids).await;
        let mut containers = BTreeMap::new();
        for id in &ids {
            let net = Netns::new("container");
            let addresses = mesh(*id, &ids).gateways;
            let gateway = Gateway { name: "fizz0".to_owned(), addresses, mtu: MESH_MTU };
            gateway.ensure(&mesh_testbed.hosts[id].net.open()).await.unwrap();
            veth_pair(*id)
                .ensure(&mesh_testbed.hosts[id].net.open(), &net.open(), &Routing::default())
                .await
                .unwrap();
            start_server(*id, &net, CONTAINER_PORT);
            containers.insert(*id, net);
        }
        let with_programs = ids.iter().filter(|_| dataplane == Dataplane::Ebpf);
        let ingresses =
            with_programs.map(|id| (*id, HostIngress::new(&mesh_testbed.hosts[id].net))).collect();
        Self { mesh_testbed, ingresses, containers, client }
    }

    pub(super) fn host(&self, id: u8) -> &Netns {
        &self.mesh_testbed.hosts[&id].net
    }

    pub(super) fn container(&self, id: u8) -> &Netns {
        &self.containers[&id]
    }

    /// Publishes the containers of these hosts at the port of every host.
    pub(super) fn publish(&self, host_ids: &[u8]) {
        let active = host_ids.iter().map(|id| backend(*id, CONTAINER_PORT)).collect();
        self.publish_pool(&Pool { active, ..Pool::default() }, ANSWER_TIMEOUT);
    }

    pub(super) fn publish_pool(&self, pool: &Pool, answer_timeout: Duration) {
        self.publish_all(&pools_by_port(pool), answer_timeout);
    }

    /// Publishes these pools. Returns the longest time that a host's dataplane took to apply them.
    pub(super) fn publish_all(
        &self,
        pools: &BTreeMap<PublishedPort, Pool>,
        answer_timeout: Duration,
    ) -> Duration {
        let mut longest = Duration::ZERO;
        let host_ids: Vec<u8> = self.containers.keys().copied().collect();
        for id in host_ids.iter().filter(|id| !self.ingresses.contains_key(id)) {
            longest = longest.max(self.apply_firewall(*id, pools.clone()));
        }
        for id in self.ingresses.keys() {
            let (id, host_ids, pools) = (*id, host_ids.clone(), pools.clone());
            let netns_cookies =
                [(container_address(id), self.container(id).open().cookie().unwrap().unwrap())]
                    .into();
            let elapsed = self.ingresses[&id].run(move |ingress| {
                ingress.attach(&attach_points()).unwrap();
                let desired = DesiredIngress {
                    netns_cookies,
                    ..desired_ingress(id, &host_ids, pools, answer_timeout)
                };
                let started = Instant::now();
                ingress.apply(&desired).unwrap();
                started.elapsed()
            });
            longest = longest.max(elapsed);
        }
        longest
    }

    fn apply_firewall(&self, id: u8, published: BTreeMap<PublishedPort, Pool>) -> Duration {
        let gateways = self.containers.keys().map(|host_id| gateway_address(*host_id));
        let udp_ports = published.keys().filter(|port| port.protocol == Protocol::Udp);
        let rules = Rules {
            imports: vec![],
            plan: plan(),
            me: node(id),
            link_prefix: "fz",
            mesh: DEVICE.to_owned(),
            gateway_link: "fizz0".to_owned(),
            bridges: [BRIDGE.to_owned()].into(),
            gateway: Some(gateway_address(id)),
            member_ports: [7777].into(),
            member_addresses: self
                .containers
                .keys()
                .flat_map(|host_id| published_addresses(*host_id))
                .map(|address| address.ip())
                .collect(),
            published_udp: udp_ports.map(|udp_port| udp_port.port).collect(),
            isolation: Isolation {
                local_containers: [(container_address(id), BTreeSet::new())].into(),
                gateways: gateways.collect(),
                node_addresses: self
                    .containers
                    .keys()
                    .map(|host_id| plan().node_address(node(*host_id)))
                    .collect(),
                ..Isolation::default()
            },
            published,
            links: [(container_address(id), format!("fz{id}"))].into(),
        };
        run_in(self.host(id), || {
            let runtime = runtime::Builder::new_current_thread().enable_all().build().unwrap();
            let started = Instant::now();
            runtime.block_on(firewall::apply(&rules)).unwrap();
            started.elapsed()
        })
    }

    /// Replaces a host's dataplane, as a daemon that restarts does.
    pub(super) fn restart_dataplane(&self, id: u8, pool: &Pool) {
        if !self.ingresses.contains_key(&id) {
            self.apply_firewall(id, pools_by_port(pool));
            return;
        }
        let (host_ids, pools): (Vec<u8>, _) =
            (self.ingresses.keys().copied().collect(), pools_by_port(pool));
        self.ingresses[&id].run(move |ingress| {
            *ingress = open_ingress();
            ingress.attach(&attach_points()).unwrap();
            ingress.apply(&desired_ingress(id, &host_ids, pools, ANSWER_TIMEOUT)).unwrap();
        });
    }

    /// Loads a host's programs again and attaches those for sockets to a control group. Returns whether that has
    /// succeeded, and the number of pinned links.
    pub(super) fn attach_to_cgroup(&self, id: u8, group: PathBuf) -> (bool, usize) {
        self.ingresses[&id].run(move |ingress| {
            *ingress = open_ingress();
            let is_attached = ingress.attach_to_cgroup(&group).is_ok();
            (is_attached, std::fs::read_dir("/sys/fs/bpf/fizz/v1/links").unwrap().count())
        })
    }

    /// Removes all connections from the connection table of a host's programs. Returns how many entries it had.
    pub(super) fn forget_flows(&self, id: u8) -> usize {
        self.ingresses[&id].run(|_| {
            let flows = MapData::from_pin("/sys/fs/bpf/fizz/v1/flows").unwrap();
            let mut flows: HashMap<MapData, [u8; 40], [u8; 72]> =
                Map::LruHashMap(flows).try_into().unwrap();
            let keys: Vec<[u8; 40]> = flows.keys().flatten().collect();
            keys.iter().filter(|key| flows.remove(*key).is_ok()).count()
        })
    }

    /// Runs one of a host's programs with a packet, and returns its verdict and the packet that it made.
    pub(super) fn run_program(
        &self,
        id: u8,
        role: Role,
        link: u32,
        packet: &[u8],
    ) -> (u32, Vec<u8>) {
        let packet = packet.to_vec();
        self.ingresses[&id].run(move |ingress| ingress.run(role, link, &packet).unwrap())
    }

    /// Number of packets that a host's programs have dropped, by reason.
    pub(super) fn drop_counts(&self, id: u8) -> BTreeMap<&'static str, u64> {
        self.ingresses[&id].run(|ingress| ingress.dropped().unwrap())
    }

    /// Number of open connections that a host forwards.
    pub(super) fn open_connections(&self, id: u8) -> u64 {
        self.ingresses[&id].run(|ingress| {
            ingress.stats().unwrap().values().map(|stats| stats.open_connections).sum()
        })
    }

    /// Number of TCP connections that a host has routed to the container of another host, or to its own.
    pub(super) fn routed_connections(&self, id: u8, container: u8) -> u64 {
        let key = (Protocol::Tcp, SocketAddr::from((container_address(container), CONTAINER_PORT)));
        self.ingresses[&id].run(move |ingress| ingress.stats().unwrap()[&key].connections)
    }

    /// Interface index of the host's link to its container.
    pub(super) fn container_ifindex(&self, id: u8) -> u32 {
        self.ingresses[&id].run(move |_| ifindex(&format!("fz{id}")))
    }

    /// Backends that a host has ejected.
    pub(super) fn ejected(&self, id: u8) -> Vec<FailedBackend> {
        self.ingresses[&id]
            .run(|ingress| ingress.ejected().unwrap())
            .into_iter()
            .map(|ejected| ejected.0)
            .collect()
    }

    /// Has a host use an ejected backend again.
    pub(super) fn restore(&self, id: u8, backend: FailedBackend) {
        self.ingresses[&id].run(move |ingress| ingress.restore(&backend).unwrap());
    }

    /// Connects from a network namespace to a published port. Returns `None` if there is no answer.
    pub(super) fn request(
        &self,
        client: &Netns,
        address: SocketAddr,
        protocol: Protocol,
    ) -> Option<Answer> {
        let answer = in_netns(&open_netns(client), || match protocol {
            Protocol::Tcp => request_tcp(address),
            Protocol::Udp => request_udp(address),
            Protocol::Sctp => None,
        })?;
        let (server, peer) = answer.split_once(' ')?;
        Some(Answer { server: server.parse().ok()?, peer: peer.parse().ok()? })
    }

    /// The different answers to this many requests.
    pub(super) fn request_repeatedly(
        &self,
        client: &Netns,
        address: SocketAddr,
        protocol: Protocol,
        times: usize,
    ) -> BTreeSet<Option<Answer>> {
        (0..times).map(|_| self.request(client, address, protocol)).collect()
    }
}

/// A host's programs, loaded as a daemon does when it starts.
fn open_ingress() -> Ingress {
    let mut ingress = Ingress::open(FLOWS_MAX).unwrap();
    ingress.attach_to_listeners().unwrap();
    ingress
}

/// A container's port as a backend. `id` is that of its host, as everywhere here.
pub(super) fn backend(id: u8, port: u16) -> Backend {
    let container = ContainerId(id.into());
    Backend { container, address: container_address(id), port, node: node(id), ipv6: true }
}

/// A container's address.
pub(super) fn container_address(id: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 100, id, 2)
}

/// A host's address in the mesh, which is its container's gateway.
pub(super) fn gateway_address(id: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 100, id, 1)
}

/// An IPv4 address of the mesh, or the IPv6 address that belongs to it.
pub(super) fn in_family(address: Ipv4Addr, v6: bool) -> IpAddr {
    if v6 { plan().v6(address).into() } else { address.into() }
}

/// One pool for the published port, for TCP and UDP.
fn pools_by_port(pool: &Pool) -> BTreeMap<PublishedPort, Pool> {
    let port = |protocol| PublishedPort { protocol, port: PUBLISHED_PORT, host_ip: None };
    [Protocol::Tcp, Protocol::Udp].map(|protocol| (port(protocol), pool.clone())).into()
}

/// The IPv4 and the IPv6 address at which a host publishes its port.
pub(super) fn published_addresses(id: u8) -> [SocketAddr; 2] {
    [format!("192.0.2.{id}:{PUBLISHED_PORT}"), format!("[2001:db8::{id}]:{PUBLISHED_PORT}")]
        .map(|address| address.parse().unwrap())
}

/// The client's address.
pub(super) fn client_address(v6: bool) -> IpAddr {
    if v6 { "2001:db8::100".parse().unwrap() } else { "192.0.2.100".parse().unwrap() }
}

fn veth_pair(id: u8) -> VethPair {
    let (plan, gateway) = (plan(), gateway_address(id));
    let address = container_address(id);
    VethPair {
        name: format!("fz{id}"),
        peer_name: "eth0".to_owned(),
        addresses: [IpAddr::V4(address), plan.v6(address).into()].map(Into::into).into(),
        gateways: [IpAddr::V4(gateway), plan.v6(gateway).into()].into(),
        mtu: MESH_MTU,
    }
}

/// The links of the network namespace of this thread to which programs are attached.
fn attach_points() -> BTreeSet<AttachPoint> {
    let mut attach_points = BTreeSet::new();
    for entry in std::fs::read_dir(links_dir()).unwrap().flatten() {
        let name = entry.file_name().into_string().unwrap();
        let role = match name.as_str() {
            "eth0" => Role::Outside,
            DEVICE => Role::Mesh,
            name if name.starts_with("fz") => Role::Container,
            _ => continue,
        };
        attach_points.insert(AttachPoint { index: ifindex(&name), name, role });
    }
    attach_points
}

fn desired_ingress(
    id: u8,
    host_ids: &[u8],
    pools: BTreeMap<PublishedPort, Pool>,
    answer_timeout: Duration,
) -> DesiredIngress {
    DesiredIngress {
        plan: plan(),
        me: node(id),
        host_netns_cookie: host::netns_cookie().unwrap().unwrap(),
        mesh: (ifindex(DEVICE), MESH_MTU),
        gateways: host_ids.iter().map(|id| (node(*id), [gateway_address(*id)].into())).collect(),
        local_addresses: host::all_addresses().filter(|address| !address.is_loopback()).collect(),
        pools,
        host_owned_ports: BTreeSet::new(),
        links: [(container_address(id), ifindex(&format!("fz{id}")))].into(),
        netns_cookies: BTreeMap::new(),
        answer_timeouts: host_ids.iter().map(|id| (node(*id), answer_timeout)).collect(),
    }
}

/// A directory with an entry for each link in this thread's network namespace. `/sys` may show another namespace.
fn links_dir() -> PathBuf {
    Path::new("/proc/thread-self/net/dev_snmp6").to_owned()
}

fn ifindex(link: &str) -> u32 {
    nix::net::if_::if_nametoindex(link).unwrap()
}

pub(super) fn open_netns(net: &Netns) -> File {
    File::open(Path::new("/run/netns").join(&net.0)).unwrap()
}

/// Starts a server in a container, for TCP and UDP over IPv4 and IPv6.
pub(super) fn start_server(id: u8, net: &Netns, port: u16) {
    start_server_at(id, net, format!("[::]:{port}").parse().unwrap());
}

/// Starts a server at one address. Its threads end with the test process.
pub(super) fn start_server_at(id: u8, net: &Netns, at: SocketAddr) {
    let (tcp, udp) = in_netns(&open_netns(net), || {
        (TcpListener::bind(at).unwrap(), UdpSocket::bind(at).unwrap())
    });
    let greeting = move |client: SocketAddr| format!("{id} {}", client.ip().to_canonical());
    thread::spawn(move || {
        for mut stream in tcp.incoming().flatten() {
            let Ok(peer) = stream.peer_addr() else { continue };
            thread::spawn(move || {
                let mut request = Vec::new();
                let _ = stream.read_to_end(&mut request);
                let _ = stream.write_all(greeting(peer).as_bytes());
                // The server echoes the whole request.
                let _ = stream.write_all(b"\n").and_then(|()| stream.write_all(&request));
            });
        }
    });
    thread::spawn(move || {
        let mut request = [0; 65_536];
        while let Ok((bytes, client)) = udp.recv_from(&mut request) {
            let answer = [greeting(client).as_bytes(), b"\n", &request[..bytes]].concat();
            let _ = udp.send_to(&answer, client);
        }
    });
}

fn request_tcp(address: SocketAddr) -> Option<String> {
    let answer = exchange_tcp(address, b"who?")?;
    String::from_utf8(answer).ok()?.lines().next().map(str::to_owned)
}

/// Sends bytes over TCP, and returns the answer.
pub(super) fn exchange_tcp(address: SocketAddr, request: &[u8]) -> Option<Vec<u8>> {
    let mut stream = TcpStream::connect_timeout(&address, REQUEST_TIMEOUT).ok()?;
    stream.set_read_timeout(Some(REQUEST_TIMEOUT)).ok()?;
    stream.write_all(request).ok()?;
    stream.shutdown(std::net::Shutdown::Write).ok()?;
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).ok()?;
    Some(answer)
}

fn request_udp(address: SocketAddr) -> Option<String> {
    let answer = exchange_udp(address, b"who?")?;
    String::from_utf8(answer).ok()?.lines().next().map(str::to_owned)
}

/// Sends a datagram, and returns the answer.
pub(super) fn exchange_udp(address: SocketAddr, request: &[u8]) -> Option<Vec<u8>> {
    let unspecified: SocketAddr =
        if address.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }.parse().unwrap();
    let socket = UdpSocket::bind(unspecified).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(2))).unwrap();
    socket.connect(address).ok()?;
    let mut answer = vec![0; 65_536];
    // A datagram may be lost, so it is sent up to three times.
    (0..3)
        .find_map(|_| {
            socket.send(request).ok()?;
            socket.recv(&mut answer).ok()
        })
        .map(|bytes| answer[..bytes].to_vec())
}

/// Runs a function in a network namespace.
pub(super) fn run_in<T: Send>(net: &Netns, work: impl FnOnce() -> T + Send) -> T {
    in_netns(&open_netns(net), work)
}
