//! The volumes and the destination of a copy.

use fizz_model::{NodeId, WallTime};
use fizz_node::VolumeTask;

use super::staging::Staging;

/// What a series of passes copies, and where to.
#[derive(Clone, Copy)]
pub(super) struct Transfer<'a> {
    /// The volumes and paths that have files of their own.
    pub(super) volumes: &'a [String],
    pub(super) to: Destination<'a>,
    /// The move whose progress the passes report.
    pub(super) reported_move: Option<&'a VolumeTask>,
}

/// Where a transfer writes.
#[derive(Clone, Copy)]
pub(super) enum Destination<'a> {
    /// The copies that another node keeps.
    Node(NodeId),
    /// This node's snapshots of this time.
    Snapshot(WallTime),
    /// The volumes and paths in which this node prepares the data of a preview.
    Staging(&'a Staging),
}

impl<'a> Transfer<'a> {
    pub(super) fn new(volumes: &'a [String], to: Destination<'a>) -> Self {
        Self { volumes, to, reported_move: None }
    }

    /// The transfer of a task's volumes to another node.
    pub(super) fn to_node(task: &'a VolumeTask, to: NodeId) -> Self {
        Self::new(&task.volumes_with_files, Destination::Node(to))
    }

    /// The node that receives it, unless that is this one.
    pub(super) fn peer(&self) -> Option<NodeId> {
        match self.to {
            Destination::Node(node) => Some(node),
            Destination::Snapshot(_) | Destination::Staging(_) => None,
        }
    }
}
