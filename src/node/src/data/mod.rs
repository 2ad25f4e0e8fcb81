//! Everything about the data of services: volumes and bind-mounted host paths.
//!
//! The files of this folder keep the records of the places where services have data, and the rule that they serve: a
//! container starts only on the data that a record names. Empty data is created only if there was no record, or if a person
//! asked for it. `docs/decisions/032-data-is-recorded.md` has the reasons.
//!
//! | Folder | Subject |
//! |---|---|
//! | [`view`] | Which replica may use which data, and where |
//! | [`plan`] | What a deployment does to data |
//! | [`volumes`] | The controller: moves, standby copies, failovers, backups, snapshots and reverts |
//! | [`members`] | The data of the members of a group |

pub(super) mod anonymous;
pub(super) mod bindings;
pub(super) mod content;
pub(super) mod findings;
pub(super) mod loss;
pub(super) mod members;
mod places;
pub(super) mod plan;
mod read_paths;
pub(super) mod records;
mod replica_directories;
pub(super) mod replica_volumes;
pub(super) mod report;
pub(super) mod requests;
pub(super) mod users;
pub(super) mod view;
mod volume_users;
pub(super) mod volumes;
pub(super) mod writer_refusals;
pub(super) mod writers;
