//! Fetches the deployed images of which this node must keep a copy, so that they survive the node that built them.
//! These are images that the cluster stores itself, without a registry server.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use fizz_node::{NodeView, images_to_replicate};
use fizz_registry::Registry;
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout_at},
};
use tracing::debug;

/// The shortest time between two checks of the replicated state.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The time before an image that could not be fetched is tried again.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The time after which complete copies are checked again: the store drops blobs that it finds damaged.
const AUDIT_INTERVAL: Duration = Duration::from_secs(3600);

/// Fetches the images that are assigned to this node, until it stops. Each image is assigned to `copies` nodes.
pub(crate) async fn keep_copies(
    registry: Registry,
    mut views: watch::Receiver<Arc<NodeView>>,
    copies: usize,
) {
    let mut complete = BTreeSet::new();
    let mut next_audit = Instant::now() + AUDIT_INTERVAL;
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        let assigned = images_to_replicate(&view, copies);
        drop(view);
        complete.retain(|image| assigned.contains(image));
        for image in &assigned - &complete {
            match registry.fetch_image(&image.into()).await {
                Ok(()) => {
                    debug!(image = image.short(), "stored a copy of an image");
                    complete.insert(image);
                }
                Err(error) => debug!(image = image.short(), %error, "can't copy an image"),
            }
        }
        if complete != assigned {
            sleep(RETRY_DELAY).await;
            continue;
        }
        sleep(CHECK_INTERVAL).await;
        if let Ok(Err(_)) = timeout_at(next_audit, views.changed()).await {
            return;
        }
        if next_audit <= Instant::now() {
            complete.clear();
            next_audit = Instant::now() + AUDIT_INTERVAL;
        }
    }
}
