//! The daemon's support for images that the cluster stores itself: the connection of this node's built-in registry to
//! the other members, the replication of images to several nodes, and garbage collection.

mod copies;
mod gc;

use std::sync::Arc;

use fizz_model::NodeId;
use fizz_registry::{PeerStream, Peers, Registry, Store};
use futures_util::future::BoxFuture;

use super::{config::Config, error::DaemonError, members::ClusterAdmin, stream::Purpose};
pub(super) use copies::ImageCopies;
pub(super) use gc::ImageCollector;

/// The store's directory in the data directory.
const DIRECTORY: &str = "images";

/// Opens this node's registry.
pub(super) fn open_registry(
    config: &Config,
    admin: &Arc<ClusterAdmin>,
) -> Result<Registry, DaemonError> {
    let store = Store::open(&config.data_dir.join(DIRECTORY)).map_err(std::io::Error::other)?;
    Ok(Registry::new(store, Arc::new(Members(Arc::clone(admin)))))
}

/// The other members, as sources of blobs.
struct Members(Arc<ClusterAdmin>);

impl Peers for Members {
    fn me(&self) -> NodeId {
        self.0.view().me
    }

    fn reachable(&self) -> Vec<NodeId> {
        self.0.view().alive_peers()
    }

    fn connect(&self, node: NodeId) -> BoxFuture<'static, Result<PeerStream, String>> {
        let admin = Arc::clone(&self.0);
        Box::pin(async move {
            Ok(Box::new(admin.open_stream(node, Purpose::Images).await?) as PeerStream)
        })
    }
}
