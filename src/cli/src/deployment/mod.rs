//! `fizz up` and `fizz create`: the plan, its confirmation, and the progress until the services are ready.

pub(crate) mod adopt;
pub(crate) mod backup_targets;
pub(crate) mod data_plan;
pub(crate) mod deploy;
pub(crate) mod foreground;
pub(crate) mod lost_containers;
pub(crate) mod pending_reasons;
pub(crate) mod placement_notes;
pub(crate) mod plan;
pub(crate) mod plan_reasons;
pub(crate) mod progress;
pub(crate) mod progress_tracker;
pub(crate) mod readiness;
pub(crate) mod up;
pub(crate) mod watch;
mod image_volumes;
