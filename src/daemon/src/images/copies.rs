//! Fetches the deployed images of which this node must keep a copy, so that they survive the node that built them.
//! These are images that the cluster stores itself, without a registry server.

use std::time::Duration;

use fizz_model::BlobDigest;
use fizz_node::{NodeView, images_to_replicate};
use fizz_registry::Registry;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::{duty::Duty, services::Services};

/// The time before an image that could not be fetched is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The time after which a complete copy is checked again: the store drops blobs that it finds damaged.
const AUDIT_INTERVAL: Duration = Duration::from_secs(3600);

/// The duty to fetch the images that are assigned to this node.
pub(crate) struct ImageCopies {
    registry: Registry,
    /// The number of nodes to which each image is assigned.
    copies: usize,
    /// Held during a fetch. The lock is fair, so images that keep failing do not hold back the others.
    fetching: Mutex<()>,
}

impl ImageCopies {
    pub(crate) fn new(services: &Services) -> Self {
        let registry = services.images.registry().clone();
        Self { registry, copies: services.config.images.copies.into(), fetching: Mutex::default() }
    }
}

impl Duty for ImageCopies {
    type Item = BlobDigest;

    const RUN_TIME_MAX: Option<Duration> = Some(Duration::from_hours(24));
    const DEBOUNCE: Duration = Duration::from_secs(1);

    fn list(&self, view: &NodeView) -> Option<Vec<BlobDigest>> {
        Some(images_to_replicate(view, self.copies).into_iter().collect())
    }

    async fn run(&self, &image: &BlobDigest, unlisted: &CancellationToken) -> Option<Duration> {
        let _fetching = unlisted.run_until_cancelled(self.fetching.lock()).await?;
        if let Err(error) = self.registry.fetch_image(&image.into()).await {
            debug!(image = image.short(), %error, "can't copy an image");
            return Some(RETRY_DELAY);
        }
        debug!(image = image.short(), "stored a copy of an image");
        Some(AUDIT_INTERVAL)
    }
}
