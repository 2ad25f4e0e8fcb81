//! Which IP addresses are public.

use std::net::IpAddr;

/// Whether an address is public: neither local to a host nor of a private network (RFC 6890).
#[must_use]
pub fn is_public_address(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(v4) => {
            let [first, second, ..] = v4.octets();
            let is_shared = first == 100 && (64..128).contains(&second);
            let is_special = first == 0 || first >= 224 || v4.is_loopback() || v4.is_link_local();
            !(is_shared || is_special || v4.is_private())
        }
        // All global unicast addresses so far are in 2000::/3.
        IpAddr::V6(v6) => v6.segments()[0] >> 13 == 1,
    }
}
