//! Backups: a document with everything that users made in a cluster, from which a new cluster can be created.
//!
//! `docs/protocol/backup.md` specifies the document, and what a new cluster takes from it.

mod addresses;
mod collect;
mod data;
mod dns_providers;
mod single_sign_on;
mod sources;
mod input;
mod restore;
#[cfg(test)]
mod tests;

pub(super) use collect::{Origin, collect};
pub(super) use input::RestoringNode;
pub(super) use restore::restore;
