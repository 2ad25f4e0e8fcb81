//! Converts the records in a [`NodeView`] to the API's JSON types (`wire`). Pure functions.

mod addresses;
mod certificates;
mod cluster_images;
mod containers;
mod data;
mod dns_providers;
mod sources;
mod federation;
mod http;
pub(crate) mod nodes;
mod plan;
pub(super) mod protection;
mod resources;
mod services;
mod upgrade;
mod volumes;
pub mod dns_settings;
pub mod single_sign_on;
pub mod source_settings;
pub(crate) mod names;
pub(crate) mod rollouts;

pub(super) use addresses::{floating_address, floating_addresses};
pub use certificates::certificates;
pub(super) use cluster_images::{cluster_images, stored_image};
pub(super) use containers::{container, definition, log_line, stats, warning_line};
pub(super) use data::{all_data, data_change};
pub(super) use dns_providers::{dns_provider, planned_dns_records};
pub(super) use federation::federation;
pub(super) use http::{http_routes, opened_routes};
pub(super) use nodes::{member_status, node, nodes, token};
pub(super) use plan::{plan, plan_error};
pub(super) use resources::{image, volume};
pub(super) use services::{cron, deployment, service, stage};
pub(super) use sources::{key_fingerprint, source};
pub(super) use upgrade::{planned_upgrade, upgrade};
pub(super) use volumes::volume_locations;

use fizz_model::{ServiceKey, spec::ServiceSpec};
use fizz_node::NodeView;

/// A service's spec, if its project's Compose model could be decoded.
pub(super) fn spec_of<'a>(view: &'a NodeView, key: &ServiceKey) -> Option<&'a ServiceSpec> {
    view.projects.get(&key.project)?.services.get(&key.service).map(AsRef::as_ref)
}
