//! Deploys projects without a user: from their sources, and when a registry has a newer image
//! (`docs/protocol/delivery.md`). `fizz_node::sources` decides what is due, and which node does it.

mod api;
mod approval;
mod attempts;
mod commit_statuses;
mod dotenv;
mod downgrades;
mod export;
mod failed_rollouts;
mod failure;
mod forges;
mod image_report;
mod image_updates;
mod inventory;
mod job;
mod loader;
mod log;
mod mounts;
mod pins;
mod plan;
mod polls;
mod preview_cleanup;
mod preview_data;
mod previews;
mod pulled_images;
mod repository;
mod rollbacks;
mod shared;
mod sops;
mod source_files;
mod stored_logs;
pub(crate) mod webhooks;
mod worker;

pub(crate) use attempts::Attempts;
pub(crate) use commit_statuses::CommitStatuses;
pub(crate) use failed_rollouts::FailedRollouts;
pub(crate) use image_updates::ImageUpdates;
pub(crate) use polls::Polls;
pub(crate) use preview_cleanup::PreviewCleanup;
pub(crate) use previews::Previews;
pub(crate) use shared::Delivery;
pub use worker::run_loader;
