//! The one path of a deployment, for the API's clients and for the daemon's duties: admission, confinement and preflight,
//! and then the request to the node. `tests/tidy.rs` checks that nothing else sends that request.

pub(crate) mod admission;
mod compose_checks;
pub(crate) mod deployer;
mod engine_networks;
mod existing_networks;
mod existing_volumes;
mod generated_secrets;
mod http_checks;
pub(crate) mod moving_in;
mod neighbours;
mod networks;
mod placeholders;
mod preflight;
mod shadowed_names;
mod traefik_names;
pub(crate) mod request;
