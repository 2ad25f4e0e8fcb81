//! The stages in which a project gets from one version to the next (`docs/protocol/scheduling.md`, "Stages of a version").
//!
//! They are functions of the replicated state, so the nodes that carry a version out and those that show it agree.

pub(crate) mod progress;
mod rotated_secrets;
mod routes;
mod serving;
mod stage;

pub use stage::{CurrentStage, VersionStage};
