//! The commands that build, pull, push, share and list images.

pub(crate) mod build;
pub(crate) mod image;
pub(crate) mod image_progress;
pub(crate) mod list;
pub(crate) mod pull;
pub(crate) mod push;
mod registries;
