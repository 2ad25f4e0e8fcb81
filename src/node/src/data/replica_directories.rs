//! Tells readers of a node's view which replicas have which directory, so that a backup returns to its own.

use super::bindings::ReplicaDirectories;
use crate::NodeView;

impl NodeView {
    /// Which replicas have the directories of a volume or path.
    #[must_use]
    pub fn replica_directories(&self, name: &str) -> ReplicaDirectories {
        ReplicaDirectories::of(&self.state, name, self.me, |node| !self.is_dead(node))
    }
}
