//! Deployments that the nodes begin by themselves: from the source of a project, or for a newer image
//! (`docs/protocol/delivery.md`).

mod addresses;
mod attempts;
mod automatic_rollouts;
mod failed_rollouts;
mod failures;
mod image_updates;
mod origins;
mod preview_requests;
mod previews;
mod provenance;
mod requests;
mod revisions;
mod same_images;
mod rollbacks;
mod turns;
mod variables;
mod version_evidence;
mod version_results;
mod webhooks;

pub use attempts::{Source, SourceState};
pub use automatic_rollouts::AutomaticRollout;
pub(crate) use automatic_rollouts::standing_failure;
pub use failures::next_failure;
pub use image_updates::{
    FollowedImage, Hold, ImageUpdate, keep_updated_images, permanent_failure, record_image,
};
pub use origins::followers;
pub use preview_requests::owner_of;
pub(crate) use previews::wildcard_of;
pub use previews::{
    BranchPreview, CopyObstacle, CopyPart, CopyState, CopyWork, DataWriter, Inactivity, MaskRun,
    branch_of, is_preview, parent_of, preview_settings, previews, previews_ended_by,
    reaches_preview, with_previews,
};
pub use provenance::{BuiltImage, Provenance, SkippedCommit};
pub(crate) use requests::{change_source, is_inactive_preview};
pub(crate) use revisions::pause_for_removal;
pub use rollbacks::Rollback;
pub use same_images::ImageComparison;
pub use variables::variables_of;
pub use version_evidence::CrashingVersion;
pub use version_results::VersionResult;
pub use webhooks::webhook_path;

pub use crate::request::source::{PreviewStep, SourceRequest, VariableScope};
