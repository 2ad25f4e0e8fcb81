//! Sends the blobs of images between the cluster's nodes (`docs/protocol/images.md`).

mod download;
mod search;
#[cfg(test)]
mod tests;
mod upload;
mod wire;

pub(super) use download::Downloads;
pub(super) use upload::Uploads;
pub use wire::{PeerStream, Peers, Stream, Transferred};
