//! Finds a range of private addresses that a machine does not use.

use std::net::Ipv4Addr;

use ipnet::{IpNet, Ipv4Net};

/// The private ranges, in the order in which they are tried. Networks seldom begin in the first one.
const PRIVATE_RANGES: [Ipv4Net; 5] = [
    Ipv4Net::new_assert(Ipv4Addr::new(10, 200, 0, 0), 13),
    Ipv4Net::new_assert(Ipv4Addr::new(10, 0, 0, 0), 8),
    Ipv4Net::new_assert(Ipv4Addr::new(172, 16, 0, 0), 12),
    Ipv4Net::new_assert(Ipv4Addr::new(192, 168, 0, 0), 16),
    Ipv4Net::new_assert(Ipv4Addr::new(100, 64, 0, 0), 10),
];

/// The largest number of candidates that are tried in one private range.
const CANDIDATES_MAX: usize = 256;

/// The first private range with this prefix length that overlaps with none of the `used` ones.
pub(super) fn free_range(prefix_len: u8, used: &[IpNet]) -> Option<Ipv4Net> {
    let large_enough = PRIVATE_RANGES.iter().filter_map(|range| range.subnets(prefix_len).ok());
    let mut candidates = large_enough.flat_map(|subnets| subnets.take(CANDIDATES_MAX));
    candidates.find(|candidate| !used.iter().any(|range| overlaps(*candidate, *range)))
}

/// Whether two ranges have an address in common.
pub(super) fn overlaps(range: Ipv4Net, other: IpNet) -> bool {
    let range = IpNet::V4(range);
    range.contains(&other) || other.contains(&range)
}
