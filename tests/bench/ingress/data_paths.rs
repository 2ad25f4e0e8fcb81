//! The data paths from a client to a container, each on a separate host. So the connections of different paths do not
//! interfere, and nothing has to be set up between measurements.

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    io::Write as _,
    net::{Ipv4Addr, SocketAddrV4, TcpStream},
    process::{Child, Command, Stdio},
    thread::sleep,
    time::Duration,
};

use fizz_cluster::topology::{Backend, Pool, PublishedPort};
use fizz_model::{ContainerId, spec::Protocol};
use tokio::runtime::Handle;

use crate::{
    load::serve,
    mesh::node,
    testbed::{ANSWER_TIMEOUT, Dataplane, IngressTestbed, container_address, run_in},
};

/// The container port and the published port of the first service. The following services have the next ports.
pub(crate) const FIRST_CONTAINER_PORT: u16 = 30_000;
pub(crate) const FIRST_PUBLISHED_PORT: u16 = 10_000;

/// The number of services that receive requests. They are spread evenly over all services.
const MEASURED_SERVICES: u16 = 16;

/// The host, and its external address.
const HOST_NUMBER: u8 = 1;
const HOST_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 2, HOST_NUMBER);

/// The program or the kernel mechanism that forwards a client's connections to a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Forwarder {
    /// The client connects to the container's address, and the host routes the packets.
    Direct,
    Fizz,
    /// Fizz with nftables, for kernels that accept no eBPF programs.
    FizzFirewall,
    /// The rules of Docker.
    Iptables,
    DockerProxy,
    Haproxy,
}

impl Forwarder {
    pub(crate) const ALL: [Self; 6] = [
        Self::Direct,
        Self::Fizz,
        Self::FizzFirewall,
        Self::Iptables,
        Self::DockerProxy,
        Self::Haproxy,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Direct => "direct",
            Self::Fizz => "fizz",
            Self::FizzFirewall => "fizz, nftables",
            Self::Iptables => "iptables",
            Self::DockerProxy => "docker-proxy",
            Self::Haproxy => "haproxy",
        }
    }

    /// The required program and its Debian package, if the program is not installed.
    fn missing_program(self) -> Option<(&'static str, &'static str)> {
        let (program, package) = match self {
            Self::Direct | Self::Fizz => return None,
            Self::FizzFirewall => ("nft", "nftables"),
            Self::Iptables => ("iptables-restore", "iptables"),
            Self::DockerProxy => ("docker-proxy", "docker.io"),
            Self::Haproxy => ("haproxy", "haproxy"),
        };
        let output = Command::new("sh").args(["-c", &format!("command -v {program}")]).output();
        (!output.unwrap().status.success()).then_some((program, package))
    }
}

/// A client, a host, and a container with services.
pub(crate) struct DataPath {
    pub(crate) forwarder: Forwarder,
    pub(crate) services: u16,
    pub(crate) testbed: IngressTestbed,
    /// The addresses to which the client connects.
    pub(crate) addresses: Vec<SocketAddrV4>,
    /// The time until all services were published.
    pub(crate) publish_time: Duration,
    _proxy: Option<Proxy>,
}

impl DataPath {
    /// Returns `None` and prints a message if a required program is missing.
    pub(crate) fn new(forwarder: Forwarder, services: u16) -> Option<Self> {
        if let Some((program, package)) = forwarder.missing_program() {
            println!(
                "without {}: no {program} is installed; `apt-get install {package}`",
                forwarder.name()
            );
            return None;
        }
        let dataplane =
            if forwarder == Forwarder::Fizz { Dataplane::Ebpf } else { Dataplane::Nftables };
        let testbed = Handle::current().block_on(IngressTestbed::unpublished(dataplane, 1));
        let measured_services = || {
            (0..MEASURED_SERVICES)
                .map(|index| index * (services.max(MEASURED_SERVICES) / MEASURED_SERVICES))
        };
        serve(
            testbed.container(HOST_NUMBER),
            measured_services().map(|service| FIRST_CONTAINER_PORT + service),
        );
        let is_direct = forwarder == Forwarder::Direct;
        let (address, first_port) = if is_direct {
            (container_address(HOST_NUMBER), FIRST_CONTAINER_PORT)
        } else {
            (HOST_ADDRESS, FIRST_PUBLISHED_PORT)
        };
        let published_services = measured_services().filter(|service| *service < services);
        let addresses = published_services
            .map(|service| SocketAddrV4::new(address, first_port + service))
            .collect();
        let data_path = Self {
            forwarder,
            services,
            testbed,
            addresses,
            publish_time: Duration::ZERO,
            _proxy: None,
        };
        Some(data_path.publish())
    }

    fn publish(mut self) -> Self {
        let host = &self.testbed.host(HOST_NUMBER).0;
        match self.forwarder {
            Forwarder::Direct => {
                let route =
                    ["ip", "route", "add", "10.100.0.0/16", "via", &HOST_ADDRESS.to_string()];
                self.testbed.client.run(&route);
            }
            Forwarder::Fizz | Forwarder::FizzFirewall => {
                self.publish_time = self.testbed.publish_all(&pools(self.services), ANSWER_TIMEOUT);
            }
            Forwarder::Iptables => restore_iptables(host, &docker_rules(self.services)),
            Forwarder::DockerProxy => self._proxy = Some(Proxy::docker(host)),
            Forwarder::Haproxy => self._proxy = Some(Proxy::haproxy(host)),
        }
        self.wait_until_ready();
        self
    }

    /// Waits until the first service accepts connections.
    fn wait_until_ready(&self) {
        let accepts_connections =
            || run_in(&self.testbed.client, || TcpStream::connect(self.addresses[0]).is_ok());
        let is_ready = (0..100).any(|_| {
            accepts_connections() || {
                sleep(Duration::from_millis(50));
                false
            }
        });
        assert!(is_ready, "{} does not reach the container", self.forwarder.name());
    }
}

/// The pools of this number of services, each with one replica.
pub(crate) fn pools(services: u16) -> BTreeMap<PublishedPort, Pool> {
    (0..services).map(|service| (published_port(service), pool(service, 0))).collect()
}

pub(crate) fn published_port(service: u16) -> PublishedPort {
    PublishedPort { protocol: Protocol::Tcp, port: FIRST_PUBLISHED_PORT + service, host_ip: None }
}

/// The pool of a service with one replica. Each generation of the pool has another container.
pub(crate) fn pool(service: u16, generation: u16) -> Pool {
    let container = ContainerId(u128::from(generation) << 16 | u128::from(service));
    let (address, port, node) =
        (container_address(HOST_NUMBER), FIRST_CONTAINER_PORT + service, node(HOST_NUMBER));
    Pool {
        active: [Backend { container, address, port, node, ipv6: true }].into(),
        ..Pool::default()
    }
}

/// The rules of Docker 20.10 for a container with its own bridge. This bench has a veth link instead of the bridge.
fn docker_rules(services: u16) -> String {
    let (container, link) = (container_address(HOST_NUMBER), "fz1");
    let (mut hairpin_rules, mut port_rules, mut accept_rules) =
        (String::new(), String::new(), String::new());
    for service in 0..services {
        let (target, published) = (FIRST_CONTAINER_PORT + service, FIRST_PUBLISHED_PORT + service);
        let tcp_match = "-p tcp -m tcp --dport";
        let _ = writeln!(
            hairpin_rules,
            "-A POSTROUTING -s {container} -d {container} {tcp_match} {target} -j MASQUERADE"
        );
        let _ = writeln!(
            port_rules,
            "-A DOCKER ! -i {link} {tcp_match} {published} -j DNAT --to-destination {container}:{target}"
        );
        let _ = writeln!(
            accept_rules,
            "-A DOCKER -d {container} ! -i {link} -o {link} {tcp_match} {target} -j ACCEPT"
        );
    }
    format!(
        "*nat
:DOCKER - [0:0]
-A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER
-A OUTPUT ! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j DOCKER
-A POSTROUTING -s 10.100.1.0/24 ! -o {link} -j MASQUERADE
{hairpin_rules}-A DOCKER -i {link} -j RETURN
{port_rules}COMMIT
*filter
:FORWARD DROP [0:0]
:DOCKER - [0:0]
:DOCKER-ISOLATION-STAGE-1 - [0:0]
:DOCKER-ISOLATION-STAGE-2 - [0:0]
:DOCKER-USER - [0:0]
-A FORWARD -j DOCKER-USER
-A FORWARD -j DOCKER-ISOLATION-STAGE-1
-A FORWARD -o {link} -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT
-A FORWARD -o {link} -j DOCKER
-A FORWARD -i {link} ! -o {link} -j ACCEPT
-A FORWARD -i {link} -o {link} -j ACCEPT
{accept_rules}-A DOCKER-ISOLATION-STAGE-1 -i {link} ! -o {link} -j DOCKER-ISOLATION-STAGE-2
-A DOCKER-ISOLATION-STAGE-1 -j RETURN
-A DOCKER-ISOLATION-STAGE-2 -o {link} -j DROP
-A DOCKER-ISOLATION-STAGE-2 -j RETURN
-A DOCKER-USER -j RETURN
COMMIT
"
    )
}

fn restore_iptables(host: &str, rules: &str) {
    let mut child = in_host(host, "iptables-restore").stdin(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(rules.as_bytes()).unwrap();
    assert!(child.wait().unwrap().success(), "iptables-restore rejects the rules");
}

/// A userspace proxy process, for one service.
struct Proxy(Child);

impl Proxy {
    fn docker(host: &str) -> Self {
        let container = container_address(HOST_NUMBER);
        // docker-proxy reports its start to dockerd on file descriptor 3.
        let command_line = format!(
            "exec docker-proxy -proto tcp -host-ip 0.0.0.0 -host-port {FIRST_PUBLISHED_PORT} -container-ip {container} -container-port {FIRST_CONTAINER_PORT} 3>/dev/null"
        );
        Self(in_host(host, &command_line).spawn().unwrap())
    }

    fn haproxy(host: &str) -> Self {
        let config_path = std::env::temp_dir().join(format!("{host}.cfg"));
        let container = container_address(HOST_NUMBER);
        let config = format!(
            "defaults
  mode tcp
  timeout connect 5s
  timeout client 1m
  timeout server 1m
listen service
  bind :{FIRST_PUBLISHED_PORT}
  server replica {container}:{FIRST_CONTAINER_PORT}
"
        );
        std::fs::write(&config_path, config).unwrap();
        Self(
            in_host(host, &format!("exec haproxy -db -f {}", config_path.display()))
                .spawn()
                .unwrap(),
        )
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn in_host(host: &str, command_line: &str) -> Command {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", host, "sh", "-c", command_line]).stdin(Stdio::null());
    command
}
