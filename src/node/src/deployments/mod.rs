//! Users' requests about deployments: their checks, their plans, and their writes to the state.

mod compose_adoption;
pub(super) mod commands;
mod completed_init;
pub(super) mod cron;
mod data_location;
mod decision;
pub(super) mod deploy;
mod failed_versions;
mod federation;
pub(super) mod http_routes;
pub(super) mod identity;
pub(super) mod init;
pub(super) mod lookup;
pub(super) mod migrate;
pub(super) mod overlay;
mod new_replicas;
mod planned_groups;
mod placement_checks;
mod planned_members;
mod planned_services;
pub(super) mod ports;
mod replace_reasons;
pub(super) mod rollback_data;
pub(super) mod rollout;
mod second_writers;
pub(super) mod writer_refusals;
pub(super) mod replica_requests;
