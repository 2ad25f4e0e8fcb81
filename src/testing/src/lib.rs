//! What the test clusters share: virtual time, partitions and a virtual network. Only tests and benches use this crate.
//!
//! Recorded seeds depend on the order of events and of random draws, so a change to either gives them other scenarios.

mod network;
mod partitions;
mod queue;

pub use network::{HEADER_BYTES, Network, NetworkEvent, VirtualCluster, latency};
pub use partitions::Partitions;
pub use queue::{MILLI, Micros, Queue, SECOND};

/// Encodes a text as PowerShell's `>` saves it: in little-endian UTF-16 with a byte order mark.
pub fn utf16(text: &str) -> Vec<u8> {
    "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}
