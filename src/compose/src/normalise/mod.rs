//! Completes the merged tree of a Compose project: makes relative paths absolute, reads variables and labels from
//! files, and adds names of resources, implied dependencies and defaults.
//!
//! The tree must be in the canonical form, without short syntax. Follows the Compose specification and compose-go.

mod environment;
mod implied;
mod paths;

pub use environment::{ReadVariables, Request, read_env_files, read_label_files};
pub use implied::normalise;
pub use paths::resolve_paths;

#[cfg(test)]
mod tests;
