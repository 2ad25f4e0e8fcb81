//! The sockets of a network namespace: lists them (proc_pid_net(5)), and resets connections.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufRead, BufReader},
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
};

use netlink_packet_sock_diag::{
    constants::{IPPROTO_TCP, IPPROTO_UDP},
    inet::StateFlags,
};

use super::{Namespace, NetworkError, diag};

/// The state of a listening TCP socket (linux/tcp_states.h).
const TCP_LISTEN: &str = "0A";

/// The state of a UDP socket that accepts datagrams from any peer.
const UDP_UNCONNECTED: &str = "07";

/// The states in which the local side may still send, or has sent data that is not acknowledged. `SYN_RECV` is one of them:
/// the client may consider the connection established, and have sent a request already.
const OPEN_STATES: [&str; 6] = ["01", "03", "04", "08", "09", "0B"];

/// The number of incoming connections, which are those to listening ports.
pub fn count_incoming(namespace: &Namespace) -> Result<usize, NetworkError> {
    let tables = namespace.run(|| {
        let read = |table| match fs::read_to_string(format!("/proc/thread-self/net/{table}")) {
            // A kernel without IPv6 has no such table.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
            result => result,
        };
        Ok([read("tcp")?, read("tcp6")?])
    });
    let tables = tables.map_err(|error| NetworkError::Refused {
        operation: "count a container's connections".to_owned(),
        error,
    })?;
    Ok(tables.iter().map(|table| count_in_table(table)).sum())
}

/// The addresses at which TCP sockets listen in a namespace. Unlike [`listeners`], it does not walk the machine's table of
/// connections, so it may be called often.
pub async fn tcp_listeners(namespace: &Namespace) -> io::Result<Vec<SocketAddr>> {
    let sockets = diag::list(namespace, IPPROTO_TCP, StateFlags::LISTEN).await?;
    let ids = sockets.into_iter().map(|socket| socket.socket_id);
    Ok(ids.map(|id| SocketAddr::new(id.source_address.to_canonical(), id.source_port)).collect())
}

/// Whether a TCP or UDP socket of a namespace accepts clients from outside it.
pub async fn has_listeners(namespace: &Namespace) -> io::Result<bool> {
    for (protocol, state) in [(IPPROTO_TCP, StateFlags::LISTEN), (IPPROTO_UDP, StateFlags::CLOSE)] {
        let sockets = diag::list(namespace, protocol, state).await?;
        if sockets.iter().any(|it| !it.socket_id.source_address.to_canonical().is_loopback()) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Resets the connections that no process has any more, and whose other end has not acknowledged everything. Returns their
/// number, which is 0 if the kernel can't reset them.
pub async fn reset_leftover_connections(namespace: &Namespace) -> Result<usize, NetworkError> {
    let release = nix::sys::utsname::uname();
    if !release.is_ok_and(|release| can_reset_orphans(&release.release().to_string_lossy())) {
        return Ok(0);
    }
    // A socket without a process has no inode.
    let reset =
        diag::destroy(namespace, IPPROTO_TCP, StateFlags::FIN_WAIT1, |socket| socket.inode == 0);
    reset.await.map_err(|error| NetworkError::Refused {
        operation: "reset a container's connections".to_owned(),
        error,
    })
}

/// A TCP connection in a namespace.
#[derive(Clone, Copy, Debug)]
pub struct Connection {
    /// The address of the other end.
    pub peer: IpAddr,
    /// Whether the other end has opened it: its port in the namespace has a listening socket.
    pub is_incoming: bool,
}

/// Resets the selected connections of a namespace that are open or being opened, and returns their number.
pub async fn reset_connections(
    namespace: &Namespace,
    is_selected: impl Fn(Connection) -> bool,
) -> io::Result<usize> {
    let ports: BTreeSet<u16> =
        tcp_listeners(namespace).await?.iter().map(SocketAddr::port).collect();
    let states = StateFlags::ESTABLISHED | StateFlags::SYN_SENT | StateFlags::CLOSE_WAIT;
    let reset = diag::destroy(namespace, IPPROTO_TCP, states, |socket| {
        is_selected(Connection {
            peer: socket.socket_id.destination_address.to_canonical(),
            is_incoming: ports.contains(&socket.socket_id.source_port),
        })
    });
    reset.await
}

/// Whether a kernel of this release (uname(2)) can reset connections without a process. Before Linux 6.11 it sends no reset,
/// but stops the socket's timers, and so keeps the socket and its namespace for ever (Linux commit `bac76cf89816`).
fn can_reset_orphans(release: &str) -> bool {
    let mut numbers =
        release.split(|c: char| !c.is_ascii_digit()).map_while(|number| number.parse::<u32>().ok());
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    version >= (6, 11)
}

/// The number of incoming connections in one table.
fn count_in_table(table: &str) -> usize {
    let sockets = || table.lines().filter_map(parse_line);
    let ports: BTreeSet<&str> =
        sockets().filter(|socket| socket.state == TCP_LISTEN).map(|socket| socket.port).collect();
    sockets()
        .filter(|socket| ports.contains(socket.port) && OPEN_STATES.contains(&socket.state))
        .count()
}

/// Whether all TCP ports that accept connections over IPv4 in a namespace also accept them over IPv6, and likewise these UDP
/// ports. `None` if nothing listens. Sockets at loopback addresses are ignored.
/// It is much faster if the caller passes the [`tcp_listeners`].
pub fn serves_over_ipv6(
    namespace: &Namespace,
    tcp_listeners: Option<Vec<SocketAddr>>,
    udp_ports: &BTreeSet<u16>,
) -> Result<Option<bool>, NetworkError> {
    // Entering the namespace takes a new thread, and is needed only to read its tables.
    let compared = if tcp_listeners.is_some() && udp_ports.is_empty() {
        compare_listeners(tcp_listeners, udp_ports)
    } else {
        namespace.run(|| compare_listeners(tcp_listeners, udp_ports))
    };
    compared.map_err(|error| NetworkError::Refused {
        operation: "list a container's listening ports".to_owned(),
        error,
    })
}

/// Whether each port with a listener for IPv4 has one for IPv6, in this thread's namespace. `None` without listeners.
fn compare_listeners(
    tcp_listeners: Option<Vec<SocketAddr>>,
    udp_ports: &BTreeSet<u16>,
) -> io::Result<Option<bool>> {
    let read = |tables: [&str; 2]| -> io::Result<Vec<SocketAddr>> {
        let all = listeners(tables[0])?.into_iter().chain(listeners(tables[1])?);
        Ok(all.filter(|it| !it.is_connected).map(|it| (it.address, it.port).into()).collect())
    };
    let tcp = tcp_listeners.map_or_else(|| read(["tcp", "tcp6"]), Ok)?;
    let mut udp = if udp_ports.is_empty() { vec![] } else { read(["udp", "udp6"])? };
    udp.retain(|socket| udp_ports.contains(&socket.port()));
    let mut v4_ports = BTreeSet::new();
    let mut v6_ports = BTreeSet::new();
    for (protocol, sockets) in [("tcp", tcp), ("udp", udp)] {
        for socket in sockets.iter().filter(|socket| !socket.ip().is_loopback()) {
            // An IPv6 socket usually accepts IPv4 connections, too.
            let ports = if socket.is_ipv4() { &mut v4_ports } else { &mut v6_ports };
            ports.insert((protocol, socket.port()));
        }
    }
    let is_empty = v4_ports.is_empty() && v6_ports.is_empty();
    Ok((!is_empty).then(|| v4_ports.is_subset(&v6_ports)))
}

/// A socket that listens on a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The address; unspecified for all addresses of its family.
    pub address: IpAddr,
    /// The port.
    pub port: u16,
    /// Whether it is a UDP socket that accepts datagrams from one peer only.
    pub is_connected: bool,
    /// The socket's inode, 0 for one without a process.
    pub inode: u64,
}

/// The listening sockets from one of the kernel's tables for this thread's namespace: `tcp`, `tcp6`, `udp` or `udp6`.
/// None where the kernel has no such table.
pub fn listeners(table: &str) -> io::Result<Vec<Listener>> {
    match File::open(format!("/proc/thread-self/net/{table}")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(vec![]),
        file => parse_listeners(BufReader::new(file?), table.starts_with("tcp")),
    }
}

fn parse_listeners(table: impl BufRead, is_tcp: bool) -> io::Result<Vec<Listener>> {
    let mut listeners = vec![];
    for line in table.lines().skip(1) {
        let line = line?;
        let Some(socket) = parse_line(&line) else { continue };
        if is_tcp && socket.state != TCP_LISTEN {
            // The listening sockets come first, and there may be many connections.
            break;
        }
        listeners.extend(socket.listener());
    }
    Ok(listeners)
}

struct Socket<'a> {
    /// The address as hexadecimal digits: 32-bit words in the machine's byte order.
    address: &'a str,
    port: &'a str,
    state: &'a str,
    inode: &'a str,
}

impl Socket<'_> {
    fn listener(&self) -> Option<Listener> {
        let word = |digits: &[u8]| u32::from_str_radix(str::from_utf8(digits).ok()?, 16).ok();
        let words = self.address.as_bytes().chunks(8).map(word).collect::<Option<Vec<u32>>>()?;
        let address: IpAddr = match words.as_slice() {
            [word] => Ipv4Addr::from(word.to_ne_bytes()).into(),
            [a, b, c, d] => {
                let bytes = [a, b, c, d].map(|word| word.to_ne_bytes()).concat();
                Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?).into()
            }
            _ => return None,
        };
        Some(Listener {
            address: address.to_canonical(),
            port: u16::from_str_radix(self.port, 16).ok()?,
            is_connected: self.state != TCP_LISTEN && self.state != UDP_UNCONNECTED,
            inode: self.inode.parse().unwrap_or(0),
        })
    }
}

/// Parses a line: its number, the local address, the remote address, the state, and as the tenth word the inode.
fn parse_line(line: &str) -> Option<Socket<'_>> {
    let mut words = line.split_ascii_whitespace().skip(1);
    let (address, port) = words.next()?.rsplit_once(':')?;
    let state = words.nth(1)?;
    Some(Socket { address, port, state, inode: words.nth(5).unwrap_or_default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_counts_until_its_local_side_is_closed() {
        let table = |states: &[&str]| {
            let header =
                "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt";
            let line = |state: &&str| {
                format!("\n   1: 0202640A:0050 6400A8C0:C350 {state} 00000000:00000000 00:00000000")
            };
            let outgoing = "\n   9: 0202640A:D431 0302640A:0050 01 00000000:00000000 00:00000000";
            format!("{header}{outgoing}{}", states.iter().map(line).collect::<String>())
        };
        assert_eq!(count_in_table(&table(&["0A"])), 0, "a connection to elsewhere counts");
        assert_eq!(count_in_table(&table(&["0A", "01", "03", "04", "08", "09", "0B"])), 6);
        assert_eq!(count_in_table(&table(&["0A", "05", "06", "07"])), 0, "what is over counts");
    }

    #[test]
    fn connections_are_not_reset_on_kernels_that_would_leak_them() {
        for release in ["6.11.0-rc6", "6.18.44-cloud", "7.0.1"] {
            assert!(can_reset_orphans(release), "{release}");
        }
        for release in ["6.1.0-37-amd64", "6.8.0-51-generic", "5.10.0", ""] {
            assert!(!can_reset_orphans(release), "{release}");
        }
    }

    #[test]
    fn listening_sockets_are_read_with_their_addresses_up_to_the_first_connection() {
        let any6 = "00000000000000000000000000000000";
        let mapped = "0000000000000000FFFF00000202640A";
        let columns = "00000000:00000000 00:00000000 00000000     0        0";
        let table = format!(
            "  sl  local_address rem_address   st\n   0: 00000000:1F40 00000000:0000 0A {columns} 4711 1\n   \
             1: 0100007F:1F41 00000000:0000 0A {columns} 4712 1\n   2: {any6}:1F42 {any6}:0000 0A {columns} 4713 1\n   \
             3: {mapped}:1F43 {any6}:0000 0A {columns} 4714 1\n   4: 0202640A:1F40 0302640A:8000 01 {columns} 4715 1\n   \
             5: 00000000:1F44 00000000:0000 0A {columns} 4716 1\n",
        );
        let parse = |table: &str, is_tcp| parse_listeners(table.as_bytes(), is_tcp).unwrap();
        let addresses =
            [("0.0.0.0", 8000), ("127.0.0.1", 8001), ("::", 8002), ("10.100.2.2", 8003)];
        let listener = |((address, port), inode): ((&str, u16), u64)| {
            let address = address.parse().unwrap();
            Listener { address, port, is_connected: false, inode }
        };
        let expected: Vec<Listener> = addresses.into_iter().zip(4711..).map(listener).collect();
        if cfg!(target_endian = "little") {
            assert_eq!(parse(&table, true), expected);
        }
        let udp_sockets = parse(&table.replace(" 0A", " 07"), false);
        let connected: Vec<bool> =
            udp_sockets.iter().map(|listener| listener.is_connected).collect();
        assert_eq!(connected, [false, false, false, false, true, false], "UDP's are in no order");
    }
}
