//! Accepts the connections of the small servers beside the API: that of the metrics, and that of a daemon without a node.

use std::io;

use tokio::{task::JoinSet, time::sleep};
use tracing::warn;

use super::connection::ACCEPT_PAUSE;

/// The maximum number of connections. Further ones wait.
const CONNECTIONS_MAX: usize = 32;

/// Serves each connection in a task of its own, until it is dropped. `purpose` names the server in the log.
pub(crate) async fn accept_loop<Stream, Address, Accepted, Served>(
    purpose: &str,
    accept: impl Fn() -> Accepted,
    serve: impl Fn(Stream) -> Served,
) where
    Accepted: Future<Output = io::Result<(Stream, Address)>>,
    Served: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = connections.join_next() => {}
            accepted = accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((stream, _)) => {
                    connections.spawn(serve(stream));
                }
                Err(why) => {
                    warn!(%why, "could not accept a connection for {purpose}");
                    sleep(ACCEPT_PAUSE).await;
                }
            },
        }
    }
}
