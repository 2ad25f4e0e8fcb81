//! The commands that build, pull, push, share and list images.

pub(crate) mod build;
pub(crate) mod build_context;
pub(crate) mod build_request;
pub(crate) mod buildx;
pub(crate) mod credentials;
pub(crate) mod dockerfile;
pub(crate) mod dockerignore;
pub(crate) mod image;
pub(crate) mod image_archive;
pub(crate) mod image_catalog;
pub(crate) mod image_transfer;
pub(crate) mod list;
pub(crate) mod pull;
pub(crate) mod push;
