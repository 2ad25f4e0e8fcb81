//! Deployments that the nodes begin by themselves: from the source of a project, or for a newer image
//! (`docs/protocol/delivery.md`).

mod attempts;
mod automatic_rollouts;
mod failed_rollouts;
mod failures;
mod image_updates;
mod provenance;
mod requests;
mod revisions;
mod same_images;
mod rollbacks;
mod turns;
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
pub use provenance::{BuiltImage, Provenance, SkippedCommit};
pub(crate) use requests::change_source;
pub use requests::{followers, variables_of};
pub(crate) use revisions::pause_for_removal;
pub use rollbacks::Rollback;
pub use same_images::ImageComparison;
pub use version_evidence::CrashingVersion;
pub use version_results::VersionResult;
pub use webhooks::webhook_path;

pub use crate::request::source::SourceRequest;
