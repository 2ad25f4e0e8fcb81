//! The copy of another project's data on which a preview starts (`docs/protocol/previews.md`). That project is its *origin*.
//!
//! A preview gets its copy before it is deployed, so no container of its branch exists while unmasked data does.
//!
//! 1. [`selection`] finds the data that the preview may get.
//! 2. [`plan`] chooses the nodes that copy it, and [`requests`] records that.
//! 3. [`work`] tells each of those nodes what to pause and copy, and [`masks`] which jobs to run on the copy.

mod masks;
mod plan;
mod requests;
mod selection;
mod work;
mod writers;

use fizz_cluster::state::{
    ClusterState, DataCondition, DataOrigin, PreviewCopyKey, PreviewCopyRecord, PreviewCopyStage,
    PreviewStage,
};
use fizz_model::{NodeId, ProjectName};

pub use masks::MaskRun;
pub(in crate::sources) use requests::{finish_copy, forget_copies, request_copy};
pub use work::{CopyPart, CopyWork, DataWriter};

use crate::NodeView;

/// How far the copy for a preview has come on all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyState<'a> {
    /// The preview starts empty, or has been deployed already.
    NotNeeded,
    /// It must be requested: there is none, its data was deleted, or a node has died before it had made its part.
    Missing,
    /// Nodes are making it.
    Pending,
    /// A node has failed to make its part, for this reason.
    Failed(&'a str),
    /// The preview has its data.
    Done,
}

/// Why no copy can be made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyObstacle {
    /// It may pass by itself.
    Temporary(String),
    /// A person must act.
    Permanent(String),
}

impl NodeView {
    /// How far the copy for a preview has come.
    #[must_use]
    pub fn copy_state(&self, preview: &ProjectName) -> CopyState<'_> {
        let Some(origin) = awaited_origin(&self.state, preview) else {
            return CopyState::NotNeeded;
        };
        let mut state = CopyState::Missing;
        for (key, record) in copies_of(&self.state, preview) {
            match &record.stage {
                _ if record.origin != *origin => return CopyState::Missing,
                PreviewCopyStage::Failed(why) => return CopyState::Failed(why),
                PreviewCopyStage::Pending if self.is_gone(key.node) => return CopyState::Missing,
                PreviewCopyStage::Pending => state = CopyState::Pending,
                PreviewCopyStage::Done { .. } if !self.has_copied_data(record) => {
                    return CopyState::Missing;
                }
                PreviewCopyStage::Done { .. } if state == CopyState::Pending => {}
                PreviewCopyStage::Done { .. } => state = CopyState::Done,
            }
        }
        state
    }

    /// The parts of the copy for a preview, by their nodes.
    pub fn copy_parts<'a>(
        &'a self,
        preview: &'a ProjectName,
    ) -> impl Iterator<Item = (NodeId, &'a PreviewCopyRecord)> {
        copies_of(&self.state, preview).map(|(key, record)| (key.node, record))
    }

    fn is_gone(&self, node: NodeId) -> bool {
        self.is_dead(node) || self.state.has_left(node)
    }

    fn has_copied_data(&self, record: &PreviewCopyRecord) -> bool {
        record.data.values().all(|name| {
            self.state.data_named(name).any(|(_, data)| data.condition != DataCondition::Released)
        })
    }
}

/// The origin of a preview that is active, and is not deployed yet. Only such a preview gets a copy.
fn awaited_origin<'a>(state: &'a ClusterState, project: &ProjectName) -> Option<&'a DataOrigin> {
    let preview = state.sources().get(project)?.preview()?;
    let is_awaited =
        preview.stage == PreviewStage::Active && state.deployments().get(project).is_none();
    preview.origin.as_ref().filter(|_| is_awaited)
}

fn copies_of<'a>(
    state: &'a ClusterState,
    preview: &ProjectName,
) -> impl Iterator<Item = (&'a PreviewCopyKey, &'a PreviewCopyRecord)> + use<'a> {
    let preview = preview.clone();
    let own = state.preview_copies().iter().filter(move |(key, _)| key.project == preview);
    own.map(|(key, record)| (key, &**record))
}

/// This node's part of the copy for a preview, if it has yet to make it.
fn pending_part<'a>(
    state: &'a ClusterState,
    key: &PreviewCopyKey,
) -> Option<&'a PreviewCopyRecord> {
    let record = state.preview_copies().get(key)?;
    let is_pending = record.stage == PreviewCopyStage::Pending
        && awaited_origin(state, &key.project) == Some(&record.origin);
    is_pending.then_some(record)
}
