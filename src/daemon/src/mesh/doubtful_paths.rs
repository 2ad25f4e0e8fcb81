//! The paths to members that have lost a large packet.

use std::{collections::BTreeSet, sync::Mutex};

use fizz_model::NodeId;
use tokio::sync::Notify;

/// The members whose paths are to be measured again.
#[derive(Default)]
pub(super) struct DoubtfulPaths {
    pub(super) members: Mutex<BTreeSet<NodeId>>,
    pub(super) added: Notify,
}
