//! The TCP listener for scrapes of Prometheus (`metrics.listen`).

use std::net::SocketAddr;

use tracing::info;

use super::tcp_listener;
use crate::api::{self, DaemonHandle};

/// Serves the metrics until the future is dropped.
pub(super) async fn run(address: SocketAddr, backend: DaemonHandle) {
    let listener = tcp_listener::listen(address, "metrics.listen").await;
    info!(%address, "metrics are served");
    api::serve_metrics(listener, backend).await;
}
