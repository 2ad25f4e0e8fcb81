//! Pulls, builds, shares and pins the images of services.

pub mod build;
pub mod build_context;
pub mod build_inputs;
pub mod build_request;
mod build_secrets;
mod build_sources;
mod buildx;
pub mod credentials;
mod dockerfile;
mod dockerignore;
pub(crate) mod engine_images;
pub mod event;
pub mod image_archive;
pub mod image_catalog;
pub mod image_transfer;
mod node_images;
pub mod own_names;
pub(crate) mod pins;
pub(crate) mod proxies;
pub mod pull;
pub(crate) mod shared_names;
pub mod source_builds;
