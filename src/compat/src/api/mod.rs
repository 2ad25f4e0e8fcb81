//! The items of `fizz::api` that name the node's requests or its view.

mod backend;
mod deployer;

use std::sync::Arc;

use fizz_api::{Limits, Listeners, MemberStream, RemoteClient};
use fizz_model::{NodeId, WallTime};
use fizz_node::BaseView;
use tokio::{
    net::{TcpListener, UnixListener},
    sync::mpsc,
};

use crate::node::inner_view;
pub use backend::{DaemonHandle, PendingRequest};
pub use deployer::Deployer;

/// Serves the API until `shutdown` resolves, and then lets requests in flight finish within [`Limits::shutdown_timeout`].
pub async fn serve(
    listener: Arc<UnixListener>,
    members: mpsc::Receiver<(MemberStream, NodeId)>,
    clients: mpsc::Receiver<RemoteClient>,
    backend: DaemonHandle,
    limits: Limits,
    shutdown: impl Future<Output = ()>,
) {
    let listeners = Listeners { socket: listener, members, clients };
    fizz_api::serve(listeners, backend.connect(), None, limits, shutdown).await;
}

/// Serves the metrics, and nothing else, until it is dropped.
pub async fn serve_metrics(listener: TcpListener, backend: DaemonHandle) {
    fizz_api::serve_metrics(listener, backend.connect()).await;
}

/// All stored certificates, and those that routes need, by their names.
#[must_use]
pub fn certificates(view: &BaseView, now: WallTime) -> Vec<fizz_wire::Certificate> {
    fizz_api::certificates(&inner_view(view), now)
}
