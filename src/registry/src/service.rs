//! An image store with its two protocols: for the node's container engine, and for the other members.

use std::sync::Arc;

use tokio::net::TcpListener;

use super::{
    Digest,
    engine::{self, PushedTags},
    error::RegistryError,
    peer::{Downloads, PeerStream, Peers, Transferred, Uploads},
    store::Store,
};

/// The registry of one node. Clones share it.
#[derive(Clone)]
pub struct Registry {
    store: Store,
    downloads: Arc<Downloads>,
    uploads: Arc<Uploads>,
    pushed: Arc<PushedTags>,
}

impl Registry {
    /// A registry that asks `peers` for the blobs that `store` lacks.
    #[must_use]
    pub fn new(store: Store, peers: Arc<dyn Peers>) -> Self {
        let downloads = Arc::new(Downloads::new(store.clone(), peers));
        let uploads = Arc::new(Uploads::new(store.clone(), downloads.clone()));
        Self { store, downloads, uploads, pushed: Arc::default() }
    }

    /// The images of this node.
    #[must_use]
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Makes an image complete on this node, for all of its platforms, and notes it as used. Only missing blobs are
    /// transferred, and concurrent calls share the transfers. If the future is dropped, the finished blobs stay.
    pub async fn fetch_image(&self, digest: &Digest) -> Result<(), RegistryError> {
        self.downloads.fetch_image(digest).await
    }

    /// Answers the request that another member sends on this stream.
    pub async fn serve_peer(&self, stream: PeerStream) {
        self.uploads.serve(stream).await;
    }

    /// The bytes of blobs that were sent to other members and received from them.
    #[must_use]
    pub fn transferred(&self) -> Transferred {
        Transferred {
            sent_bytes: self.uploads.sent_bytes(),
            received_bytes: self.downloads.received_bytes(),
        }
    }

    /// Serves the local store by the OCI distribution protocol. Every request needs the user `fizz` and this password.
    pub async fn serve_engine(&self, listener: TcpListener, password: String) {
        engine::serve(listener, self.store.clone(), self.pushed.clone(), &password).await;
    }

    /// Takes the digest of the manifest that an engine has pushed under this tag. The image is safe from garbage
    /// collection until this call, for ten minutes at most.
    #[must_use]
    pub fn take_pushed(&self, tag: &str) -> Option<Digest> {
        self.pushed.take(tag)
    }
}
