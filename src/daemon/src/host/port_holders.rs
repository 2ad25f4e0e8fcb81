//! Finds the processes that listen on ports of this host.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use fizz_doctor::{FactResult, Holder, MeshMode, PortClients, PortFacts};
use fizz_model::{BlobDigest, spec::Protocol};
use fizz_network::sockets::{Listener, listeners};
use fizz_scheduler::HostPort;
use nix::net::if_::if_nametoindex;

use crate::{
    config::Config,
    host::{
        link_names::MESH,
        privileges::{ONLY_ROOT, is_root},
    },
};

/// The programs with which container runtimes publish ports.
const PUBLISHERS: [&str; 5] = ["conmon", "docker-proxy", "dockerd", "rootlesskit", "rootlessport"];

/// How long a port stays reserved for a program that has stopped listening, as the program may only be restarting.
pub(crate) const PORT_RESTART_GRACE: Duration = Duration::from_secs(30);

/// The ports on which this node listens according to its configuration, with the processes that hold them now. `mesh`
/// tells whether the WireGuard mesh needs its port.
pub(crate) fn inspect(config: &Config, mesh: MeshMode) -> Vec<PortFacts> {
    let members = config.cluster.listen;
    let device = SocketAddr::new([0, 0, 0, 0].into(), config.network.port);
    let port_facts = |protocol, address, setting, clients| {
        let holder = holder(protocol, address);
        PortFacts { protocol, address, setting, clients, holder }
    };
    let member_port =
        |protocol, address, setting| port_facts(protocol, address, setting, PortClients::Members);
    let mut ports = vec![
        member_port("UDP", members, "cluster.listen"),
        member_port("TCP", members, "cluster.listen"),
    ];
    if mesh != MeshMode::Disabled {
        ports.push(member_port("UDP", device, "network.port"));
    }
    if let Some(address) = config.api.listen {
        ports.push(port_facts("TCP", address, "api.listen", PortClients::Api));
    }
    if let Some(address) = config.metrics.listen {
        ports.push(port_facts("TCP", address, "metrics.listen", PortClients::Prometheus));
    }
    ports
}

/// The holder of a port of this host. `protocol` is `UDP` or `TCP`.
pub(crate) fn holder(protocol: &str, wanted: SocketAddr) -> FactResult<Holder> {
    Listeners::read().find_holder(protocol, wanted, |_| false)
}

/// A snapshot of the listening sockets of this host. Read it once for many ports, as the kernel visits all its sockets
/// for it.
pub(crate) struct Listeners {
    udp: Vec<Listener>,
    tcp: Vec<Listener>,
}

impl Listeners {
    /// Reads the current sockets. Leaves out those that can't be read.
    pub(crate) fn read() -> Self {
        let read = |tables: [&str; 2]| -> Vec<Listener> {
            tables.into_iter().flat_map(|table| listeners(table).unwrap_or_default()).collect()
        };
        Self { udp: read(["udp", "udp6"]), tcp: read(["tcp", "tcp6"]) }
    }

    /// Whether any process listens at a TCP address.
    pub(crate) fn has_tcp(&self, address: SocketAddr) -> bool {
        self.tcp.iter().any(|socket| conflicts_with(socket, address))
    }

    /// The holder of a port. Sockets at addresses for which `is_ignored` is true do not count.
    fn find_holder(
        &self,
        protocol: &str,
        wanted: SocketAddr,
        is_ignored: impl Fn(IpAddr) -> bool,
    ) -> FactResult<Holder> {
        let mut sockets = self.sockets(protocol).filter(|socket| !is_ignored(socket.address));
        let Some(socket) = sockets.find(|socket| conflicts_with(socket, wanted)) else {
            return Ok(Holder::Nobody);
        };
        if let Some(holder) = find_process(socket.inode) {
            return Ok(holder);
        }
        // The kernel's WireGuard device listens without a process.
        if protocol == "UDP" && if_nametoindex(MESH).is_ok() {
            return Ok(Holder::Fizz);
        }
        let current = Self::read();
        if current.sockets(protocol).all(|other| other.inode != socket.inode) {
            // The socket was closed after this snapshot was read.
            current.find_holder(protocol, wanted, is_ignored)
        } else if is_root() {
            Ok(Holder::Other("the kernel or a process in another namespace".into()))
        } else {
            Err(format!("it is in use, and {ONLY_ROOT}"))
        }
    }

    fn sockets(&self, protocol: &str) -> impl Iterator<Item = &Listener> {
        if protocol == "TCP" { self.tcp.iter() } else { self.udp.iter() }
    }

    /// The process that holds a port of this host, if it is not Fizz. With `ignores_loopback`, a process that listens
    /// only on a loopback address does not count, unless `address` is that address.
    pub(crate) fn port_holder(
        &self,
        protocol: Protocol,
        address: Option<IpAddr>,
        port: u16,
        ignores_loopback: bool,
    ) -> Option<String> {
        let protocol = match protocol {
            Protocol::Tcp => "TCP",
            Protocol::Udp => "UDP",
            Protocol::Sctp => return None,
        };
        let any_address = IpAddr::V4(Ipv4Addr::UNSPECIFIED);
        let is_any_address = address.is_none_or(|address| address.is_unspecified());
        let is_ignored = |socket: IpAddr| {
            ignores_loopback && is_any_address && socket.is_loopback()
                || address.is_some_and(|wanted| is_of_other_family(socket, wanted))
        };
        match self.find_holder(
            protocol,
            SocketAddr::new(address.unwrap_or(any_address), port),
            is_ignored,
        ) {
            Ok(Holder::Other(process)) => Some(process),
            Ok(Holder::Nobody | Holder::Fizz) | Err(_) => None,
        }
    }

    /// The process that holds a host port, if it is neither Fizz nor a container runtime that has published the port.
    pub(crate) fn external_program(&self, port: &HostPort) -> Option<String> {
        let program = self.port_holder(port.protocol, port.address, port.port, false)?;
        let name = program.split(' ').next().unwrap_or_default();
        (!PUBLISHERS.contains(&name)).then_some(program)
    }
}

/// Whether a socket conflicts with an address.
fn conflicts_with(socket: &Listener, wanted: SocketAddr) -> bool {
    let overlaps = socket.address.is_unspecified()
        || wanted.ip().is_unspecified()
        || socket.address == wanted.ip();
    socket.port == wanted.port() && overlaps
}

/// Whether a socket's address and another address are of different IP families. A socket at the unspecified IPv6
/// address counts as both, as it usually accepts IPv4, too.
fn is_of_other_family(socket: IpAddr, address: IpAddr) -> bool {
    match socket {
        IpAddr::V4(_) => address.is_ipv6(),
        IpAddr::V6(at) => address.is_ipv4() && !at.is_unspecified(),
    }
}

/// The process that has a socket. If several processes have the socket, Fizz is returned: systemd has copies of some of
/// its sockets.
fn find_process(inode: u64) -> Option<Holder> {
    let link = format!("socket:[{inode}]");
    let mut other_process = None;
    for entry in fs::read_dir("/proc").ok()?.flatten() {
        let name = entry.file_name();
        let Some(pid) = name.to_str().filter(|name| name.bytes().all(|byte| byte.is_ascii_digit()))
        else {
            continue;
        };
        let Ok(files) = fs::read_dir(entry.path().join("fd")) else { continue };
        let has_socket = files.flatten().any(|file| {
            fs::read_link(file.path()).is_ok_and(|target| target.as_os_str() == link.as_str())
        });
        if has_socket {
            if is_fizz(&entry.path()) {
                return Some(Holder::Fizz);
            }
            let comm = fs::read_to_string(entry.path().join("comm")).unwrap_or_default();
            other_process.get_or_insert(Holder::Other(format!("{} (process {pid})", comm.trim())));
        }
    }
    other_process
}

/// Whether a process runs a binary of Fizz.
fn is_fizz(process: &Path) -> bool {
    let Ok(program) = fs::read_link(process.join("exe")) else { return false };
    is_name_of_fizz(&program.file_name().unwrap_or_default().to_string_lossy())
}

/// Whether a file is the installed binary, that of a release, or that of an upgrade, which is named after its digest.
fn is_name_of_fizz(name: &str) -> bool {
    // The kernel appends this if the file was replaced or removed.
    let name = name.strip_suffix(" (deleted)").unwrap_or(name);
    name == "fizz" || name.starts_with("fizz-") || name.parse::<BlobDigest>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_downloaded_or_replaced_binary_is_recognised() {
        let names = ["fizz", "fizz (deleted)", "fizz-0.4.0-linux-amd64", "fizzbuzz", "nginx"];
        assert_eq!(names.map(is_name_of_fizz), [true, true, true, false, false]);
    }

    #[test]
    fn a_socket_conflicts_with_the_addresses_it_listens_on() {
        let address = |text: &str| text.parse::<SocketAddr>().unwrap();
        let socket = |text: &str| {
            let port = address(text).port();
            let address = address(text).ip();
            Listener { address, port, is_connected: false, inode: 0 }
        };
        let local = socket("127.0.0.1:7780");
        assert!(conflicts_with(&local, address("127.0.0.1:7780")));
        assert!(conflicts_with(&local, address("0.0.0.0:7780")));
        assert!(!conflicts_with(&local, address("127.0.0.2:7780")));
        assert!(!conflicts_with(&local, address("127.0.0.1:7781")));
        assert!(conflicts_with(&socket("[::]:7780"), address("192.0.2.1:7780")));
        let is_other_family = |socket: &str, wanted: &str| {
            is_of_other_family(address(socket).ip(), address(wanted).ip())
        };
        assert!(is_other_family("0.0.0.0:53", "[::]:53"));
        assert!(!is_other_family("[::]:53", "0.0.0.0:53"), "it accepts both families");
        assert!(is_other_family("[::1]:53", "0.0.0.0:53"));
    }

    #[test]
    fn a_port_of_this_process_is_found_with_its_name() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let wanted = socket.local_addr().unwrap();
        let Holder::Other(process) = holder("UDP", wanted).unwrap() else { panic!("not found") };
        assert!(process.ends_with(&format!("(process {})", std::process::id())), "{process}");
    }

    #[test]
    fn a_socket_that_was_closed_after_the_snapshot_has_no_holder() {
        let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let wanted = socket.local_addr().unwrap();
        let snapshot = Listeners::read();
        drop(socket);
        // A program that another test starts has a copy of the socket for a moment.
        let is_closed =
            || Listeners::read().udp.iter().all(|socket| !conflicts_with(socket, wanted));
        assert!((0..6000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            is_closed()
        }));
        assert_eq!(snapshot.find_holder("UDP", wanted, |_| false), Ok(Holder::Nobody));
    }
}
