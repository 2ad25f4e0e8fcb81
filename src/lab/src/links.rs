//! The network interfaces of a lab and their addresses, over rtnetlink(7). A socket belongs to the network namespace in
//! which it was opened, so all functions work in the network namespace of the thread that calls them.

use std::{
    fs::File,
    io,
    net::{IpAddr, Ipv4Addr},
    os::fd::{AsRawFd, RawFd},
};

use fizz_client::Error;
use futures_util::TryStreamExt;
use rtnetlink::{
    Handle, LinkBridge, LinkMessageBuilder, LinkUnspec, LinkVeth, RouteMessageBuilder,
    packet_route::link::{InfoData, InfoVeth},
};

use super::{model::LabNode, record::LabRecord, resolver};

/// The name of the bridge in the switch's namespace.
const BRIDGE: &str = "lab";

/// The name of a node's network interface, in the node's namespace.
const NODE_INTERFACE: &str = "eth0";

/// The prefix length of a lab's network.
const PREFIX_BITS: u8 = 24;

/// Creates the switch's bridge with the resolver's address, unless it exists.
pub(crate) fn create_bridge(lab_number: u8) -> Result<(), Error> {
    with_netlink("create the switch's bridge", async |netlink| {
        if link_index(netlink, BRIDGE).await?.is_some() {
            return Ok(());
        }
        let bridge = LinkBridge::new(BRIDGE).mcast_snooping(false).up();
        netlink.link().add(bridge.build()).execute().await?;
        let bridge = link_index(netlink, BRIDGE).await?.ok_or(rtnetlink::Error::RequestFailed)?;
        let address = IpAddr::V4(resolver::address(lab_number));
        netlink.address().add(bridge, address, PREFIX_BITS).execute().await
    })
}

/// Whether the switch has an interface for a node.
pub(crate) fn has_switch_port(node: LabNode) -> Result<bool, Error> {
    exists(&node.switch_port())
}

/// Creates a node's veth pair: one end is a port of the bridge, the other one is in the node's network namespace.
pub(crate) fn create_switch_port(
    node: LabNode,
    lab_number: u8,
    namespace: &File,
) -> Result<(), Error> {
    with_netlink(&format!("create the port of node {node}"), async |netlink| {
        let bridge = link_index(netlink, BRIDGE).await?.ok_or(rtnetlink::Error::RequestFailed)?;
        let peer = veth_peer(node, lab_number, namespace.as_raw_fd());
        let port = LinkMessageBuilder::<LinkVeth>::new(&node.switch_port(), NODE_INTERFACE)
            .set_info_data(peer)
            .controller(bridge)
            .up();
        netlink.link().add(port.build()).execute().await
    })
}

/// The node's end of its veth pair.
fn veth_peer(node: LabNode, lab_number: u8, namespace: RawFd) -> InfoData {
    let peer = LinkMessageBuilder::<LinkUnspec>::new()
        .name(NODE_INTERFACE)
        .address(node.mac(lab_number).to_vec())
        .setns_by_fd(namespace);
    InfoData::Veth(InfoVeth::Peer(peer.build()))
}

/// Removes a node's veth pair.
pub(crate) fn remove_switch_port(node: LabNode) -> Result<(), Error> {
    with_netlink(&format!("remove the port of node {node}"), async |netlink| {
        match link_index(netlink, &node.switch_port()).await? {
            Some(index) => netlink.link().del(index).execute().await,
            None => Ok(()),
        }
    })
}

/// Gives the node's interface its address, and adds all other nodes as
/// neighbours. To be called in the node's network namespace.
pub(crate) fn configure_interface(node: LabNode, record: LabRecord) -> Result<(), Error> {
    with_netlink(&format!("set up the network of node {node}"), async |netlink| {
        let loopback = link_index(netlink, "lo").await?.ok_or(rtnetlink::Error::RequestFailed)?;
        let interface =
            link_index(netlink, NODE_INTERFACE).await?.ok_or(rtnetlink::Error::RequestFailed)?;
        for link in [loopback, interface] {
            netlink.link().set(LinkUnspec::new_with_index(link).up().build()).execute().await?;
        }
        let address = IpAddr::V4(node.address(record.number));
        netlink.address().add(interface, address, PREFIX_BITS).replace().execute().await?;
        add_neighbours(netlink, interface, node, record).await
    })
}

/// Routes the addresses of other labs through the switch. To be called in a node's network namespace.
pub(crate) fn route_other_labs(lab_number: u8) -> Result<(), Error> {
    with_netlink("add the route to other labs", async |netlink| {
        let switch = resolver::address(lab_number);
        let all_labs = Ipv4Addr::from_bits(switch.to_bits() >> 16 << 16);
        let route =
            RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(all_labs, 16).gateway(switch);
        netlink.route().add(route.build()).replace().execute().await
    })
}

/// Routes the addresses of another lab into an interface of the switch.
pub(crate) fn route_lab(lab_number: u8, interface: &str) -> Result<(), Error> {
    with_netlink("add the route to the other lab", async |netlink| {
        let interface =
            link_index(netlink, interface).await?.ok_or(rtnetlink::Error::RequestFailed)?;
        netlink.link().set(LinkUnspec::new_with_index(interface).up().build()).execute().await?;
        let network = Ipv4Addr::from_bits(resolver::address(lab_number).to_bits() >> 8 << 8);
        let route = RouteMessageBuilder::<Ipv4Addr>::new().destination_prefix(network, PREFIX_BITS);
        netlink.route().add(route.output_interface(interface).build()).replace().execute().await
    })
}

/// Whether there is an interface of this name.
pub(crate) fn exists(interface: &str) -> Result<bool, Error> {
    with_netlink("list the interfaces", async |netlink| {
        Ok(link_index(netlink, interface).await?.is_some())
    })
}

/// Adds permanent neighbour entries for all other nodes. All network namespaces of a machine share one neighbour table,
/// which holds 1,024 learned entries, and 34 nodes that all communicate need more. Permanent entries do not count.
async fn add_neighbours(
    netlink: &Handle,
    interface: u32,
    node: LabNode,
    record: LabRecord,
) -> Result<(), rtnetlink::Error> {
    for other in record.nodes().into_iter().filter(|other| *other != node) {
        let address = IpAddr::V4(other.address(record.number));
        let mac = other.mac(record.number);
        let neighbour = netlink.neighbours().add(interface, address).link_layer_address(&mac);
        neighbour.replace().execute().await?;
    }
    Ok(())
}

/// The index of an interface, if there is one of that name.
async fn link_index(netlink: &Handle, name: &str) -> Result<Option<u32>, rtnetlink::Error> {
    let mut found = netlink.link().get().match_name(name.to_owned()).execute();
    match found.try_next().await {
        Ok(link) => Ok(link.map(|link| link.header.index)),
        Err(rtnetlink::Error::NetlinkError(error)) if error.raw_code() == -nix::libc::ENODEV => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// Runs an operation with a netlink connection. `action` names the operation in errors.
fn with_netlink<T>(
    action: &str,
    operation: impl AsyncFnOnce(&Handle) -> Result<T, rtnetlink::Error>,
) -> Result<T, Error> {
    let failed = |error: io::Error| Error::io(format!("can't {action}"))(error);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build();
    runtime.map_err(failed)?.block_on(async {
        let (connection, netlink, _) = rtnetlink::new_connection().map_err(failed)?;
        let result = tokio::select! {
            result = operation(&netlink) => result,
            () = connection => Err(rtnetlink::Error::RequestFailed),
        };
        result.map_err(|error| {
            if let rtnetlink::Error::NetlinkError(error) = error {
                return failed(error.to_io());
            }
            Error::Failed(format!("can't {action}: {error}"))
        })
    })
}
