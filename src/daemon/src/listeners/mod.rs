//! The sockets on which the daemon serves the API and metrics.

pub(crate) mod api_listener;
pub(crate) mod metrics_listener;
pub mod socket;
pub(crate) mod tcp_listener;
