//! The network configuration of a host: its addresses, routes, links, MTU and forwarding.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, UdpSocket},
    os::fd::AsRawFd,
    path::PathBuf,
};

use futures_util::{
    FutureExt, StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
    stream::BoxStream,
};
use ipnet::IpNet;
use nix::{
    ifaddrs::{InterfaceAddress, getifaddrs},
    libc,
    net::if_::{if_indextoname, if_nametoindex},
};
use rtnetlink::{
    MulticastGroup,
    packet_core::{NetlinkMessage, NetlinkPayload},
    packet_route::{
        RouteNetlinkMessage,
        link::{LinkAttribute, LinkLayerType, LinkMessage},
        route::{RouteAttribute, RouteHeader, RouteMessage},
    },
};

use super::{Namespace, NetworkError, address_marks, links};

/// The MTU of a host without a default route: Ethernet's.
const DEFAULT_MTU: u32 = 1500;

/// The name prefixes of the links between a host and its own containers and virtual machines. Many hosts have the same
/// addresses on them.
const INTERNAL_LINK_PREFIXES: [&str; 8] =
    ["docker", "br-", "podman", "cni", "virbr", "veth", "fizz", "fz"];

/// The name prefixes of the bridges of the runtimes' own networks.
const RUNTIME_BRIDGE_PREFIXES: [&str; 4] = ["docker", "podman", "cni", "virbr"];

/// The number of digits of the network's id in the name of a bridge of Docker, after `br-`.
const DOCKER_BRIDGE_ID_DIGITS: usize = 12;

/// The addresses by which other hosts may reach this one, in the order of its links. Floating addresses are none.
pub fn external_addresses() -> impl Iterator<Item = IpAddr> {
    let external =
        getifaddrs().into_iter().flatten().filter(|address| !is_on_internal_link(address));
    let addresses = external.filter_map(|address| ip_of(&address)).filter(is_own());
    addresses.filter(|address| !address.is_loopback() && !is_link_local(address))
}

fn is_link_local(address: &IpAddr) -> bool {
    matches!(address, IpAddr::V6(v6) if v6.is_unicast_link_local())
}

fn is_on_internal_link(address: &InterfaceAddress) -> bool {
    INTERNAL_LINK_PREFIXES.iter().any(|name| address.interface_name.starts_with(name))
}

/// Tells the host's own addresses from floating ones. If the kernel does not say which are which, all are its own.
fn is_own() -> impl Fn(&IpAddr) -> bool {
    let own = address_marks::unmarked_addresses().ok();
    move |address| own.as_ref().is_none_or(|own| own.contains(address))
}

/// The IP address of an interface address, if it is one.
fn ip_of(interface: &InterfaceAddress) -> Option<IpAddr> {
    let address = interface.address.as_ref()?;
    let v4 = address.as_sockaddr_in().map(|socket| IpAddr::V4(socket.ip()));
    v4.or_else(|| address.as_sockaddr_in6().map(|socket| IpAddr::V6(socket.ip())))
}

/// A route of a host, or one of its own addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRoute {
    /// The destination.
    pub destination: IpNet,
    /// The name of its link.
    pub link: String,
    /// Whether this is an address of the host that no route by the same link covers.
    pub is_address: bool,
}

/// The routes and addresses of a host, without those of the links that `is_excluded` selects, and without the link-local and
/// multicast routes that each link has in IPv6.
pub async fn routes(
    host: &Namespace,
    is_excluded: impl Fn(&str) -> bool,
) -> Result<Vec<HostRoute>, NetworkError> {
    let mut routes = host
        .with_netlink("list the host's routes", async |handle| {
            let messages = links::routes(handle).await?.into_iter();
            let main =
                messages.filter(|message| message.header.table == RouteHeader::RT_TABLE_MAIN);
            Ok(main.filter_map(|message| host_route(&message)).collect::<Vec<_>>())
        })
        .await?;
    for address in getifaddrs().into_iter().flatten() {
        let Some(destination) = ip_of(&address).map(IpNet::from) else { continue };
        let link = address.interface_name;
        let covers_address = |route: &HostRoute| {
            route.link == link
                && route.destination.prefix_len() != 0
                && route.destination.contains(&destination)
        };
        if !routes.iter().any(covers_address) {
            routes.push(HostRoute { destination, link, is_address: true });
        }
    }
    routes.retain(|route| !is_excluded(&route.link) && !is_on_every_link(&route.destination));
    Ok(routes)
}

fn is_on_every_link(network: &IpNet) -> bool {
    matches!(network, IpNet::V6(v6) if v6.addr().is_unicast_link_local() || v6.addr().is_multicast())
}

fn host_route(message: &RouteMessage) -> Option<HostRoute> {
    let index = message.attributes.iter().find_map(|attribute| {
        if let RouteAttribute::Oif(index) = attribute { Some(*index) } else { None }
    });
    let link = index.and_then(|index| if_indextoname(index).ok());
    let link = link.map_or_else(|| "no link".to_owned(), |name| name.to_string_lossy().into());
    Some(HostRoute { destination: links::destination(message)?, link, is_address: false })
}

/// Waits for changes of a host's own addresses (rtnetlink(7), `RTM_NEWADDR`).
pub struct AddressChanges {
    connection: BoxFuture<'static, ()>,
    changes: BoxStream<'static, ()>,
}

impl AddressChanges {
    /// Subscribes to the changes from now on.
    pub fn new(host: &Namespace) -> Result<Self, NetworkError> {
        let groups = [MulticastGroup::Ipv4Ifaddr, MulticastGroup::Ipv6Ifaddr];
        let (connection, _, messages) =
            host.run(|| rtnetlink::new_multicast_connection(&groups)).map_err(|error| {
                NetworkError::Refused { operation: "watch the host's addresses".to_owned(), error }
            })?;
        let changes = messages.filter(|(message, _)| ready(!is_about_floating(message)));
        let changes = changes.map(drop).boxed();
        Ok(Self { connection: connection.boxed(), changes })
    }

    /// Waits for the next change.
    pub async fn next(&mut self) {
        tokio::select! {
            () = &mut self.connection => {}
            change = self.changes.next() => if change.is_some() {
                return;
            },
        }
        // There will be no more notifications.
        std::future::pending().await
    }
}

fn is_about_floating(message: &NetlinkMessage<RouteNetlinkMessage>) -> bool {
    use RouteNetlinkMessage::{DelAddress, NewAddress};
    matches!(&message.payload, NetlinkPayload::InnerMessage(NewAddress(it) | DelAddress(it)) if address_marks::is_marked(it))
}

/// A link of a host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostLink {
    /// The link's index.
    pub index: u32,
    /// The link's name.
    pub name: String,
    /// Whether its packets have Ethernet headers.
    pub is_ethernet: bool,
    /// Whether it is the loopback link.
    pub is_loopback: bool,
    /// Whether it is part of another link, such as a port of a bridge. Its packets then arrive by that link.
    pub is_enslaved: bool,
}

/// All links of a host.
pub async fn all_links(host: &Namespace) -> Result<Vec<HostLink>, NetworkError> {
    host.with_netlink("list the host's links", async |handle| {
        let messages: Vec<LinkMessage> = handle.link().get().execute().try_collect().await?;
        Ok(messages.iter().filter_map(host_link).collect())
    })
    .await
}

fn host_link(message: &LinkMessage) -> Option<HostLink> {
    let name = message.attributes.iter().find_map(|attribute| {
        if let LinkAttribute::IfName(name) = attribute { Some(name.clone()) } else { None }
    });
    Some(HostLink {
        index: message.header.index,
        name: name?,
        is_ethernet: message.header.link_layer_type == LinkLayerType::Ether,
        is_loopback: message.header.link_layer_type == LinkLayerType::Loopback,
        is_enslaved: message
            .attributes
            .iter()
            .any(|attribute| matches!(attribute, LinkAttribute::Controller(index) if *index != 0)),
    })
}

/// All addresses of this host, on any link, without floating addresses.
pub fn all_addresses() -> impl Iterator<Item = IpAddr> {
    getifaddrs().into_iter().flatten().filter_map(|interface| ip_of(&interface)).filter(is_own())
}

impl Namespace {
    /// The cookie by which eBPF programs identify this namespace. `None` before Linux 5.14.
    pub fn cookie(&self) -> Result<Option<u64>, NetworkError> {
        self.run(netns_cookie).map_err(|error| NetworkError::Refused {
            operation: "get a network namespace's cookie".to_owned(),
            error,
        })
    }

    /// Enables IPv6 on a link of this namespace; `all` means all links.
    pub(super) fn enable_ipv6(&self, link: &str, operation: &str) -> Result<(), NetworkError> {
        self.run(|| enable_ipv6(link))
            .map_err(|error| NetworkError::Refused { operation: operation.to_owned(), error })
    }
}

/// The cookie by which eBPF programs identify the network namespace of this thread (socket(7), `SO_NETNS_COOKIE`). `None`
/// before Linux 5.14.
pub fn netns_cookie() -> io::Result<Option<u64>> {
    socket_cookie(libc::SO_NETNS_COOKIE)
}

/// Reads a socket option that is a cookie. `None` if the kernel does not know the option.
fn socket_cookie(option: libc::c_int) -> io::Result<Option<u64>> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    let mut cookie = 0_u64;
    let mut bytes = 8;
    let level = libc::SOL_SOCKET;
    let pointer = std::ptr::from_mut(&mut cookie).cast();
    // SAFETY: the kernel writes at most `bytes` bytes to `pointer`, which is the size of `cookie`.
    let failed =
        unsafe { libc::getsockopt(socket.as_raw_fd(), level, option, pointer, &raw mut bytes) };
    if failed == 0 {
        return Ok(Some(cookie));
    }
    let error = io::Error::last_os_error();
    if error.raw_os_error() == Some(libc::ENOPROTOOPT) { Ok(None) } else { Err(error) }
}

/// The largest packet that leaves this host unfragmented: the lowest MTU of the links of its default routes, and of the
/// link with the address `advertised`, by which others reach the host, if it is given.
pub async fn outbound_mtu(
    host: &Namespace,
    advertised: Option<IpAddr>,
) -> Result<u32, NetworkError> {
    let advertised_link = getifaddrs()
        .into_iter()
        .flatten()
        .find(|address| advertised.is_some() && ip_of(address) == advertised);
    let advertised_link =
        advertised_link.and_then(|address| if_nametoindex(address.interface_name.as_str()).ok());
    host.with_netlink("determine the host's MTU", async |handle| {
        let routes = links::routes(handle).await?;
        let default_routes =
            routes.iter().filter(|message| message.header.destination_prefix_length == 0);
        let indexes =
            default_routes.flat_map(|message| &message.attributes).filter_map(|attribute| {
                if let RouteAttribute::Oif(index) = attribute { Some(*index) } else { None }
            });
        let mut mtus = vec![];
        for index in indexes.chain(advertised_link) {
            let link = handle.link().get().match_index(index).execute().try_next().await?;
            let mtu = link.iter().flat_map(|message| &message.attributes).find_map(|attribute| {
                if let LinkAttribute::Mtu(mtu) = attribute { Some(*mtu) } else { None }
            });
            mtus.extend(mtu);
        }
        Ok(mtus.into_iter().min().unwrap_or(DEFAULT_MTU))
    })
    .await
}

/// Enables forwarding in this thread's network namespace. A host that learns its default route from router advertisements
/// (RFC 4862) ignores them as soon as it forwards packets, unless `accept_ra` is 2 (the kernel's ip-sysctl).
pub fn enable_forwarding() -> io::Result<()> {
    let v6 = PathBuf::from("/proc/sys/net/ipv6/conf");
    match fs::read_to_string(v6.join("all/forwarding")) {
        Ok(value) if value.trim() == "0" => {
            for link in fs::read_dir(&v6)? {
                let accept_ra = link?.path().join("accept_ra");
                if fs::read_to_string(&accept_ra).is_ok_and(|value| value.trim() == "1") {
                    fs::write(&accept_ra, "2")?;
                }
            }
            fs::write(v6.join("all/forwarding"), "1")?;
        }
        // It is enabled already, or the kernel has no IPv6.
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) => return Err(error),
    }
    let v4 = "/proc/sys/net/ipv4/ip_forward";
    if fs::read_to_string(v4)?.trim() == "0" {
        fs::write(v4, "1")?;
    }
    Ok(())
}

/// Whether a link is the bridge of a runtime's own network, by its name. `br-lan` is not one: a host may be connected to its
/// local network by it.
#[must_use]
pub fn is_runtime_bridge(link: &str) -> bool {
    link.strip_prefix("br-").is_some_and(is_docker_bridge_id)
        || RUNTIME_BRIDGE_PREFIXES.iter().any(|prefix| link.starts_with(prefix))
}

fn is_docker_bridge_id(digits: &str) -> bool {
    digits.len() == DOCKER_BRIDGE_ID_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Enables IPv6 on a link of this host, even if it is disabled for all others (ip-sysctl, `disable_ipv6`); `all` means all
/// links.
pub fn enable_ipv6(link: &str) -> io::Result<()> {
    set_ipv6_option(link, "disable_ipv6", "0")
}

/// Lets every group in this thread's network namespace ping without root's privileges (icmp(7), `ping_group_range`), as
/// Docker does.
pub fn enable_ping() -> io::Result<()> {
    fs::write("/proc/sys/net/ipv4/ping_group_range", "0 2147483647")
}

/// Has the host ignore router advertisements on a link (ip-sysctl, `accept_ra`).
pub fn ignore_router_advertisements(link: &str) -> io::Result<()> {
    set_ipv6_option(link, "accept_ra", "0")
}

fn set_ipv6_option(link: &str, name: &str, value: &str) -> io::Result<()> {
    let setting = format!("/proc/sys/net/ipv6/conf/{link}/{name}");
    match fs::read_to_string(&setting) {
        Ok(current) if current.trim() == value => Ok(()),
        Ok(_) => fs::write(setting, value),
        // The kernel has no IPv6. Setting an IPv6 address fails later, and reports that.
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// Lets packets with loopback addresses be forwarded through a link to containers (ip-sysctl, `route_localnet`).
pub fn enable_route_localnet(link: &str) -> io::Result<()> {
    fs::write(format!("/proc/sys/net/ipv4/conf/{link}/route_localnet"), "1")
}

/// Whether another program has undone [`enable_ipv6`] or [`enable_route_localnet`] for a link.
#[must_use]
pub fn has_lost_sysctls(link: &str) -> bool {
    let wrong_values = [
        (format!("/proc/sys/net/ipv6/conf/{link}/disable_ipv6"), "1"),
        (format!("/proc/sys/net/ipv4/conf/{link}/route_localnet"), "0"),
    ];
    wrong_values.iter().any(|(setting, wrong)| {
        fs::read_to_string(setting).is_ok_and(|value| value.trim() == *wrong)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runtimes_bridge_is_distinguished_from_one_to_the_hosts_network() {
        for link in ["docker0", "docker_gwbridge", "br-0123456789ab", "podman1", "cni0", "virbr0"] {
            assert!(is_runtime_bridge(link), "{link}");
        }
        for link in ["br-lan", "br-ex", "br0", "eth0", "br-0123456789xy", "fz0123456789ab"] {
            assert!(!is_runtime_bridge(link), "{link}");
        }
    }

    /// Linux before 5.14 answers `SO_NETNS_COOKIE` like this.
    #[test]
    fn a_cookie_that_the_kernel_does_not_know_is_no_error() {
        assert_eq!(socket_cookie(0x7fff).unwrap(), None);
    }
}
