//! The TCP listener for scrapes of Prometheus (`metrics.listen`).

use std::net::SocketAddr;

use fizz_api::{self as api, DaemonHandle};
use tracing::info;

use super::tcp_listener;
use crate::evidence::SharedEvidence;

/// Serves the metrics until the future is dropped.
pub(crate) async fn run(address: SocketAddr, backend: DaemonHandle, evidence: SharedEvidence) {
    let listener = tcp_listener::listen(address, "metrics.listen", &evidence).await;
    info!(%address, "serving metrics");
    api::serve_metrics(listener, backend).await;
}
