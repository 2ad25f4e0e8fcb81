//! The commands for networks, floating addresses, published ports, DNS, HTTP routes, certificates and other clusters.

pub(crate) mod address;
pub(crate) mod certificates;
pub(crate) mod dns;
pub(crate) mod dns_provider;
pub(crate) mod federation;
pub(crate) mod forward;
pub(crate) mod http;
pub(crate) mod ingress;
pub(crate) mod network;
pub(crate) mod port;
pub(crate) mod ports;
