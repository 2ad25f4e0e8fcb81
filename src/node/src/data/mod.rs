//! The records of the places where services keep data, and the rule that they serve: a container starts only on the
//! data that a record names. Empty data is created only if there was no record, or if a person asked for it.
//!
//! [`view`] answers which replica may use which data, and where. `docs/decisions/032-data-is-recorded.md` has the reasons.

pub(super) mod anonymous;
pub(super) mod bindings;
pub(super) mod content;
pub(super) mod empty_starts;
pub(super) mod existing;
pub(super) mod findings;
pub(super) mod loss;
pub(super) mod plan;
pub(super) mod planner;
mod protection;
pub(super) mod records;
mod remounts;
pub(super) mod replica_volumes;
pub(super) mod report;
pub(super) mod requests;
pub(super) mod sharing;
pub(super) mod users;
pub(super) mod view;
mod volume_users;
pub(super) mod writers;
