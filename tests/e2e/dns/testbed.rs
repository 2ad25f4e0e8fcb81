//! A host with two containers, Fizz's DNS server on the host, and a network outside. All are network namespaces.

use std::{
    fs::{self, File},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::{Child, Stdio},
    sync::{Arc, mpsc},
    thread,
};

use fizz_cluster::topology::zone::{
    AddressOrder, Addresses, NetworkName, Replica, Zone, ZoneInputs,
};
use fizz_model::{NodeId, ServiceKey, Slot};
use fizz_network::{
    Routing,
    dns::{Config, Server, Sockets, ZoneHandle},
};
use nix::sched::{CloneFlags, setns};
use tokio::{runtime::Handle, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    network::{Netns, command, gateway, veth_pair},
    wait::poll_until,
};

/// The gateway's address, at which containers reach the DNS server.
pub(super) const GATEWAY: &str = "10.100.4.1";

/// The host's address outside.
pub(super) const HOST: &str = "192.0.2.1";

/// The address of the resolver outside.
pub(super) const RESOLVER: &str = "192.0.2.2";

/// Suffix of the names by which the server finds out which resolvers send queries back to it.
pub(super) const LOOP_PROBE_SUFFIX: &str = ".fizz-loop.example.com";

/// A host that is the gateway of two containers, and a network outside with a resolver.
pub(super) struct DnsTestbed {
    pub(super) host: Netns,
    pub(super) web: Netns,
    pub(super) db: Netns,
    pub(super) outside: Netns,
    pub(super) folder: PathBuf,
}

impl DnsTestbed {
    pub(super) async fn new() -> Self {
        let [host, web, db, outside] = ["host", "web", "db", "outside"].map(Netns::new);
        let netns = host.open();
        gateway().ensure(&netns).await.unwrap();
        veth_pair(2).ensure(&netns, &web.open(), &Routing::default()).await.unwrap();
        veth_pair(3).ensure(&netns, &db.open(), &Routing::default()).await.unwrap();
        for net in [&host, &outside] {
            net.run(&["ip", "link", "set", "lo", "up"]);
        }
        let link = ["ip", "link", "add", "out", "type", "veth", "peer", "name", "in", "netns"];
        host.run(&[&link[..], &[&outside.0]].concat());
        for (net, link, address) in [(&host, "out", HOST), (&outside, "in", RESOLVER)] {
            net.run(&["ip", "addr", "add", &format!("{address}/24"), "dev", link]);
            net.run(&["ip", "link", "set", link, "up"]);
        }
        outside.run(&["ip", "route", "add", "default", "via", HOST]);
        let folder = std::env::temp_dir().join(&host.0);
        fs::create_dir(&folder).unwrap();
        let testbed = Self { host, web, db, outside, folder };
        // A link is up a moment after the command that enables it.
        wait_until(|| testbed.web.reaches(GATEWAY) && testbed.db.reaches(GATEWAY));
        wait_until(|| testbed.outside.reaches(HOST));
        testbed.set_resolvers(&[RESOLVER]);
        testbed
    }

    pub(super) fn resolv_conf(&self) -> PathBuf {
        self.folder.join("resolv.conf")
    }

    /// Writes the host's `resolv.conf` with these resolvers.
    pub(super) fn set_resolvers(&self, addresses: &[&str]) {
        let lines: String =
            addresses.iter().map(|address| format!("nameserver {address}\n")).collect();
        fs::write(self.resolv_conf(), lines).unwrap();
    }

    /// Starts the DNS server on the host, at the gateway's address and a loopback address.
    pub(super) fn start_server(&self, zone_inputs: &ZoneInputs) -> RunningServer {
        let addresses = [GATEWAY, "127.0.0.2"];
        RunningServer::new(&self.host, &addresses, &self.resolv_conf(), zone_inputs)
    }

    /// Starts dnsmasq in a network namespace. It answers for `example.com` as `options` say, and asks no other resolver.
    pub(super) fn start_resolver(&self, net: &Netns, address: &str, options: &[&str]) -> Resolver {
        let log = self.folder.join(format!("{address}.log"));
        let listen = format!("--listen-address={address}");
        let log_facility = format!("--log-facility={}", log.display());
        let args = [
            "ip",
            "netns",
            "exec",
            &net.0,
            "dnsmasq",
            "--keep-in-foreground",
            "--conf-file=/dev/null",
            "--no-resolv",
            "--no-hosts",
            "--bind-interfaces",
            "--user=root",
            "--pid-file=",
            "--log-queries",
            &listen,
            &log_facility,
        ];
        let child =
            command(&[&args[..], options].concat()).stderr(Stdio::inherit()).spawn().unwrap();
        let resolver = Resolver { child, log };
        let server = format!("@{address}");
        wait_until(|| dig(net, &[&server, "version.bind", "chaos", "txt"]).0);
        resolver
    }
}

impl Drop for DnsTestbed {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.folder).unwrap();
    }
}

pub(super) struct Resolver {
    pub(super) child: Child,
    pub(super) log: PathBuf,
}

impl Resolver {
    /// The names of all queries so far.
    pub(super) fn queried_names(&self) -> Vec<String> {
        let log = fs::read_to_string(&self.log).unwrap();
        let queried_name =
            |line: &str| Some(line.split_once(" query[")?.1.split_once("] ")?.1.to_owned());
        log.lines()
            .filter_map(queried_name)
            .map(|name| name.split(' ').next().unwrap().to_owned())
            .collect()
    }
}

impl Drop for Resolver {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}

/// A DNS server on a thread in its network namespace.
pub(super) struct RunningServer {
    pub(super) zones: ZoneHandle,
    runtime: Handle,
    pub(super) stop: CancellationToken,
    /// Returns how many of the server's tasks were still alive when it ended.
    pub(super) thread: Option<thread::JoinHandle<usize>>,
}

impl RunningServer {
    pub(super) fn new(
        net: &Netns,
        addresses: &[&str],
        resolv_conf: &Path,
        zone_inputs: &ZoneInputs,
    ) -> Self {
        Self::with_sockets(vec![], net, addresses, resolv_conf, zone_inputs)
    }

    /// Like [`Self::new`], with sockets that a previous server has left open.
    pub(super) fn with_sockets(
        inherited: Vec<OwnedFd>,
        net: &Netns,
        addresses: &[&str],
        resolv_conf: &Path,
        zone_inputs: &ZoneInputs,
    ) -> Self {
        let socket_address = |text: &&str| SocketAddr::new(text.parse().unwrap(), 53);
        let addresses: Vec<SocketAddr> = addresses.iter().map(socket_address).collect();
        let (zone, resolv_conf) = (Arc::new(Zone::new(zone_inputs)), resolv_conf.to_owned());
        let (stop, (handles_sender, handles)) = (CancellationToken::new(), mpsc::channel());
        let cancelled = stop.clone();
        let thread = spawn_in_netns(net, async move || {
            let sockets = Sockets::adopt(inherited, &addresses).await.unwrap();
            let clients = vec!["10.100.0.0/16".parse().unwrap(), "fd00::/16".parse().unwrap()];
            let (server, zones) = Server::new(Config { sockets, clients, resolv_conf }, zone);
            handles_sender.send((zones, Handle::current())).unwrap();
            run_until_cancelled(server, cancelled).await;
            // Tasks that were aborted are dropped at their next poll.
            for _ in 0..100 {
                tokio::task::yield_now().await;
            }
            Handle::current().metrics().num_alive_tasks()
        });
        let (zones, runtime) = handles.recv().unwrap();
        Self { zones, runtime, stop, thread: Some(thread) }
    }

    /// Runs `work` while no time passes for the server.
    pub(super) fn with_paused_clock(&self, work: impl FnOnce()) {
        let ((switched_sender, switched), (done_sender, done)) =
            (mpsc::channel(), mpsc::channel::<()>());
        self.runtime.spawn(async move {
            tokio::time::pause();
            // Tokio does not advance a paused clock while a blocking task runs.
            let blocked = tokio::task::spawn_blocking(move || done.recv());
            switched_sender.send(()).unwrap();
            blocked.await.unwrap().unwrap_err();
            tokio::time::resume();
            switched_sender.send(()).unwrap();
        });
        switched.recv().unwrap();
        work();
        drop(done_sender);
        switched.recv().unwrap();
    }

    /// Stops the server, and returns how many of its tasks were still alive then.
    pub(super) fn stop(&mut self) -> usize {
        self.stop.cancel();
        self.thread.take().map_or(0, |handle| handle.join().unwrap())
    }
}

impl Drop for RunningServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

/// Runs a server, and expects that it stops without waiting for anything, such as a silent resolver.
async fn run_until_cancelled(server: Server, cancelled: CancellationToken) {
    let stop = CancellationToken::new();
    let pause_and_stop = async {
        cancelled.cancelled().await;
        // From now on, time passes only if the server waits.
        tokio::time::pause();
        stop.cancel();
        Instant::now()
    };
    let ((), stopped_at) = tokio::join!(server.run(stop.clone()), pause_and_stop);
    assert_eq!(Instant::now(), stopped_at, "the server waited before it stopped");
}

/// Runs a future on a new thread in a network namespace.
pub(super) fn spawn_in_netns<T: Send + 'static, F: Future<Output = T>>(
    net: &Netns,
    task: impl FnOnce() -> F + Send + 'static,
) -> thread::JoinHandle<T> {
    let namespace = File::open(Path::new("/run/netns").join(&net.0)).unwrap();
    thread::spawn(move || {
        setns(&namespace, CloneFlags::CLONE_NEWNET).unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(task())
    })
}

pub(super) fn replica(service_name: &str, slot: u32, address: Ipv4Addr) -> Replica {
    let (service, project) = service_name.split_once('.').unwrap();
    let [a, b, c, d] = address.octets().map(u16::from);
    let v6 = Ipv6Addr::new(0xfd00, 0xf122, 1, 1, 0, 0, a << 8 | b, c << 8 | d);
    let network = NetworkName(format!("{project}_default").into());
    Replica {
        key: ServiceKey { project: project.parse().unwrap(), service: service.parse().unwrap() },
        slot: Some(Slot(slot)),
        name: format!("{project}-{service}-{slot}").parse().unwrap(),
        node: NodeId(1),
        networks: [(network, Addresses { v4: Some(address), v6: Some(v6), publish_aaaa: true })]
            .into(),
        healthy: true,
        starting: false,
        reachable: true,
        member: <_>::default(),
    }
}

/// The project `shop` with this many replicas of `cache`, and the project `blog` on another node.
pub(super) fn zone_inputs(caches: u8) -> ZoneInputs {
    let mut replicas = vec![
        replica("web.shop", 1, Ipv4Addr::new(10, 100, 4, 2)),
        replica("db.shop", 1, Ipv4Addr::new(10, 100, 4, 3)),
        replica("db.blog", 1, Ipv4Addr::new(10, 100, 9, 9)),
    ];
    let cache_replica =
        |number: u8| replica("cache.shop", number.into(), Ipv4Addr::new(10, 100, 5, number));
    replicas.extend((1..=caches).map(cache_replica));
    ZoneInputs {
        imports: vec![],
        me: NodeId(1),
        local_query_sources: [GATEWAY.parse().unwrap()].into(),
        ranges: vec!["10.100.0.0/16".parse().unwrap()],
        order: AddressOrder::Rotated,
        internal_networks: [].into(),
        hosts: vec![],
        services: vec![],
        replicas,
    }
}

/// Runs `dig`. Returns whether there was an answer, and the output.
pub(super) fn dig(net: &Netns, args: &[&str]) -> (bool, String) {
    let command_line = ["ip", "netns", "exec", &net.0, "dig", "+tries=1", "+time=6"];
    let output =
        command(&[&command_line[..], args].concat()).stdout(Stdio::piped()).output().unwrap();
    (output.status.success(), String::from_utf8(output.stdout).unwrap())
}

/// The sorted records of an answer, its status if there are none, or `silence` without an answer.
pub(super) fn query(net: &Netns, server: &str, args: &[&str]) -> String {
    let server = format!("@{server}");
    let (answered, output) = dig(net, &[&[server.as_str()], args].concat());
    if !answered {
        return "silence".to_owned();
    }
    if output.contains("Transfer failed") {
        return "no transfer".to_owned();
    }
    let record_data = |line: &str| line.split_whitespace().skip(4).collect::<Vec<_>>().join(" ");
    let is_record =
        |text: &&str| !text.starts_with(';') && !text.contains("\tSOA\t") && !text.is_empty();
    let mut records: Vec<String> = output.lines().filter(is_record).map(record_data).collect();
    records.sort();
    if records.is_empty() {
        let status = output.split_once("status: ").unwrap().1.split(',').next().unwrap();
        return status.to_owned();
    }
    records.join(", ")
}

pub(super) fn wait_until(condition: impl Fn() -> bool) {
    assert!(poll_until(condition), "timed out");
}
