//! Accepts remote clients of the API, at the TCP address `api.listen` and with TLS 1.3.
//!
//! Clients are not authenticated yet at this point. So the number of connections, the number of handshakes and the
//! duration of a handshake are limited. Most of the API's connections stay free for the Unix socket and other nodes.

mod certificate;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use fizz_api::RemoteClient;
use fizz_node::NodeView;
use nix::sys::socket::{setsockopt, sockopt};
use tokio::{
    net::TcpStream,
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};
use tracing::{debug, info, warn};

use super::tcp_listener;
use crate::evidence::SharedEvidence;
pub(crate) use certificate::{CertificateSource, Certificates};

/// The largest number of connections of remote clients. Further ones are closed.
const CLIENTS_MAX: usize = 512;

/// The largest number of concurrent handshakes. Further connections wait.
const HANDSHAKES_MAX: usize = 32;

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// How long to wait after a connection could not be accepted, as when the system has no free file descriptor.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The time without traffic after which the kernel sends a client TCP keepalives.
const KEEP_ALIVE_SECONDS: u32 = 60;

/// Accepts clients until the future is dropped. While the address cannot be bound, it tries again.
pub(crate) async fn run(
    address: SocketAddr,
    mut certificates: Certificates,
    views: watch::Receiver<Arc<NodeView>>,
    clients: mpsc::Sender<RemoteClient>,
    evidence: SharedEvidence,
) {
    let listener = tcp_listener::listen(address, "api.listen", &evidence).await;
    info!(%address, "serving the API to clients with access tokens");
    let permits = Arc::new(Semaphore::new(CLIENTS_MAX));
    let mut handshakes = JoinSet::new();
    loop {
        tokio::select! {
            Some(_) = handshakes.join_next() => {}
            accepted = listener.accept(), if handshakes.len() < HANDSHAKES_MAX => match accepted {
                Ok((stream, client)) => {
                    certificates.set_floating(views.borrow().all_floating().map(|it| it.address).collect());
                    let permit = Arc::clone(&permits).try_acquire_owned();
                    let (Ok(permit), Some(server_config)) = (permit, certificates.server_config().await) else {
                        continue;
                    };
                    handshakes.spawn(accept_client(
                        stream,
                        client,
                        server_config,
                        permit,
                        clients.clone(),
                    ));
                }
                Err(error) => {
                    warn!(%error, "can't accept a remote API connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            },
        }
    }
}

/// Completes the TLS handshake, and passes the client to the API.
async fn accept_client(
    stream: TcpStream,
    address: SocketAddr,
    server_config: Arc<ServerConfig>,
    permit: OwnedSemaphorePermit,
    clients: mpsc::Sender<RemoteClient>,
) {
    if let Err(error) = set_socket_options(&stream) {
        debug!(%address, %error, "can't set socket options");
    }
    match timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(server_config).accept(stream)).await {
        Ok(Ok(stream)) => {
            let stream = Box::new(stream);
            // Sending fails only if the API has stopped.
            drop(clients.send(RemoteClient { stream, address, permit }).await);
        }
        Ok(Err(error)) => debug!(%address, %error, "TLS handshake failed"),
        Err(_) => debug!(%address, "TLS handshake timed out"),
    }
}

/// Disables Nagle's algorithm, so that small responses are sent at once, and enables keepalives, which detect clients
/// that no longer exist.
fn set_socket_options(stream: &TcpStream) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    setsockopt(stream, sockopt::KeepAlive, &true)?;
    setsockopt(stream, sockopt::TcpKeepIdle, &KEEP_ALIVE_SECONDS)?;
    Ok(())
}
