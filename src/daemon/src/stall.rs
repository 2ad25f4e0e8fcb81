//! What a node does while its disk *stalls*: it neither finishes a commit nor fails it, as a cloud disk may.
//!
//! At first the node behaves as with a full disk: it refuses changes, and keeps managing its containers and its network.
//! But the other members wait for writes that it can't send, so after a while it falls silent. They then take it for
//! dead, and it takes itself for cut off. When the disk works again, it returns as after a partition.

use fizz_model::Millis;

/// The length of a stall from which the node sends and accepts no datagrams.
const SILENT_FROM: Millis = Millis::from_secs(60);

/// Whether the node is silent during a stall of this length.
pub(crate) fn silences(stall: Option<Millis>) -> bool {
    stall.is_some_and(|stall| stall >= SILENT_FROM)
}

/// Why a node with a stall of this length can't do something, as text for users.
pub(crate) fn describe(stall: Millis) -> String {
    format!("its disk has not finished a write for {stall}")
}
