//! The network of a node: links, routes, the firewall, WireGuard and published ports in the kernel, and the DNS server.
//!
//! The configuration of the kernel is level-triggered: a call gets the desired configuration, reads the current one and
//! changes the differences. So repeating a call changes nothing, and a restarted daemon adopts what exists. Only links
//! of Fizz are changed; they are found by their names.

pub mod udp_flows;
mod address_marks;
pub mod changes;
mod diag;
pub mod dns;
pub mod echo;
mod error;
pub mod file_server;
pub mod firewall;
pub mod floating;
mod gateway;
pub mod host;
pub mod ingress;
mod links;
pub mod multicast;
mod namespace;
mod netlink;
pub mod redirected_flows;
mod routing;
mod veth;
pub mod sockets;
pub mod wireguard;

pub use error::NetworkError;
pub use gateway::Gateway;
pub use namespace::Namespace;
pub use routing::{DefaultRoute, Routing};
pub use veth::VethPair;
