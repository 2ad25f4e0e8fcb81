//! The commands that read and change deployed projects.

pub(crate) mod actions;
pub(crate) mod config;
pub(crate) mod deployments;
pub(crate) mod down;
pub(crate) mod events;
pub(crate) mod explain;
pub(crate) mod force;
pub(crate) mod history;
pub(crate) mod edited_files;
pub(crate) mod other_folder;
pub(crate) mod pause;
pub(crate) mod recipe;
pub(crate) mod replica_counts;
mod selected;
pub(crate) mod selection;
pub(crate) mod target;
pub(crate) mod version_output;
pub(crate) mod rollout;
