//! The released forms of items of `fizz_network`.

pub mod dns;
pub mod sockets;
mod veth;

pub use veth::VethPair;
