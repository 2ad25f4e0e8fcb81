//! The commands that read and change deployed projects, and the loading of a project from its files.

pub(crate) mod actions;
pub(crate) mod config;
pub(crate) mod deployments;
pub(crate) mod down;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod history;
pub(crate) mod project;
pub(crate) mod local_files;
pub(crate) mod project_files;
pub(crate) mod edited_files;
pub(crate) mod replica_counts;
pub(crate) mod target;
pub(crate) mod rollout;
