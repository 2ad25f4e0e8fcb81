//! What a deployment or a rollback does to data: its checks, the nodes and directories that it chooses, and the
//! [`changes`] that its plan shows.

pub(crate) mod changes;
pub(crate) mod empty_starts;
pub(crate) mod existing;
pub(crate) mod layouts;
pub(crate) mod location;
pub(crate) mod new_replicas;
pub(crate) mod planner;
mod protection;
mod remounts;
pub(crate) mod rollback;
pub(crate) mod second_writers;
pub(crate) mod sharing;
