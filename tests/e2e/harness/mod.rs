//! Shared by the tests: container engines, a busybox image, registries, and a fixture for containers.

mod engine;
mod fixture;
mod image;
mod namespaces;
mod published;
mod skipped;
mod terminal;

use engine::Options;
pub(crate) use engine::{Engine, EngineKind};
pub(crate) use fixture::{
    Fixture, REGISTRY, REGISTRY_OPEN, allow_ping, command_line, join_networks, stderr_text, text,
};
pub(crate) use image::{HTPASSWD, busybox_archive, busybox_tar, import_dockerfile, oci_archive};
pub(crate) use published::PublishedImage;
pub(crate) use terminal::TerminalWindow;
