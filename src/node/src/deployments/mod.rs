//! Users' requests about deployments: their checks, their plans, and their writes to the state.

mod compose_adoption;
pub(super) mod commands;
mod completed_init;
pub(super) mod cron;
pub(super) mod decision;
pub(super) mod deploy;
pub(super) mod failed_versions;
mod federation;
mod history;
pub(super) mod http_routes;
pub(super) mod identity;
pub(super) mod init;
pub(super) mod live_settings;
pub(super) mod lookup;
pub(super) mod migrate;
mod novelty;
pub(super) mod mesh;
pub(super) mod planned_groups;
mod placement_checks;
mod planned_members;
mod planned_services;
pub(super) mod ports;
mod replace_reasons;
pub(super) mod rollout;
pub(super) mod replica_requests;
mod template_hash;
