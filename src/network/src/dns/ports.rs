//! The ports of DNS servers.

/// The port of DNS (RFC 1035, section 4.2).
pub const PORT: u16 = 53;

/// The port on which a node's server listens. The host's own resolver may use port 53 at all addresses, or start later and
/// need it. So the [firewall](crate::firewall) redirects queries to this port. It differs from the API's default
/// port, which the API may use at all addresses.
pub const LISTEN_PORT: u16 = 7753;
