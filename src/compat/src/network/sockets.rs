//! The comparison of a namespace's listeners, for callers that have not listed them.

use std::collections::BTreeSet;

use fizz_network::{Namespace, NetworkError, sockets};

/// Whether all TCP ports that accept connections over IPv4 in a namespace also accept them over IPv6, and likewise these UDP
/// ports. `None` if nothing listens.
pub fn serves_over_ipv6(
    namespace: &Namespace,
    udp_ports: &BTreeSet<u16>,
) -> Result<Option<bool>, NetworkError> {
    sockets::serves_over_ipv6(namespace, None, udp_ports)
}
