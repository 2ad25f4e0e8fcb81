//! Serves the published web console to this node's HTTP proxy. The API treats its requests like those of any remote
//! client.

use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use fizz_api::RemoteClient;
use fizz_console::{Api, ApiRequest, ApiResponse, Site};
use fizz_io::http_client;
use fizz_node::NodeView;
use futures_util::future::BoxFuture;
use tokio::sync::{Semaphore, mpsc, watch};

/// The largest number of connections to the API. The rest stay free for other clients.
const CONNECTIONS_MAX: usize = 256;

const BUFFER_BYTES: usize = 32 << 10;

struct OwnApi {
    clients: mpsc::Sender<RemoteClient>,
    permits: Arc<Semaphore>,
}

impl Api for OwnApi {
    fn send(
        &self,
        request: ApiRequest,
        browser: IpAddr,
    ) -> BoxFuture<'_, Result<ApiResponse, String>> {
        Box::pin(async move {
            let permit = Arc::clone(&self.permits).try_acquire_owned();
            let permit = permit.map_err(|_| "the console has reached its limit of requests")?;
            let (near, far) = tokio::io::duplex(BUFFER_BYTES);
            let client =
                RemoteClient { stream: Box::new(far), address: (browser, 0).into(), permit };
            self.clients.send(client).await.map_err(|_| "the daemon is stopping")?;
            http_client::send(near, request).await.map_err(|why| why.to_string())
        })
    }
}

/// Listens while the console is published, and reports the address. A change of its settings closes all connections.
pub(crate) async fn run(
    mut views: watch::Receiver<Arc<NodeView>>,
    clients: mpsc::Sender<RemoteClient>,
    address: watch::Sender<Option<SocketAddr>>,
) {
    let api = OwnApi { clients, permits: Arc::new(Semaphore::new(CONNECTIONS_MAX)) };
    loop {
        let console = views.borrow_and_update().state.console().cloned();
        let serve = async {
            match &console {
                Some(console) => {
                    let listener = super::listen_on_loopback("console").await;
                    address.send_replace(listener.local_addr().ok());
                    fizz_console::serve(&listener, &Site::Published(console.host.to_string()), &api)
                        .await
                }
                None => std::future::pending().await,
            }
        };
        let changed =
            async { views.wait_for(|view| view.state.console() != console.as_ref()).await.is_ok() };
        tokio::select! {
            never = serve => match never {},
            is_running = changed => if !is_running { return },
        }
        address.send_replace(None);
    }
}
