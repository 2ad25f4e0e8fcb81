//! Imports a cluster image: an image that the nodes store themselves, without a registry server.
//!
//! Its blobs are fetched from other nodes into this node's image store. The container runtime then pulls it from there.

use fizz_model::{BlobDigest, ImageId};
use fizz_node::{Failure, NodeView};
use fizz_registry::RegistryError;
use fizz_runtime::Progress;
use tokio::sync::mpsc;

use super::{ExecutorState, failure::pull_failure};

impl ExecutorState {
    /// Fetches a cluster image, and imports it into the runtime as `name`.
    pub(super) async fn import_cluster_image(
        &self,
        digest: BlobDigest,
        name: &str,
        platform: Option<&str>,
        progress: mpsc::Sender<Progress>,
    ) -> Result<ImageId, Failure> {
        let images = &self.images;
        if let Err(error) = images.registry().fetch_image(&digest.into()).await {
            let view = self.node.view();
            return Err(fetch_failure(&view, digest, &error));
        }
        let imported = images.import(digest, name, platform, progress).await;
        imported.map_err(|error| pull_failure(&error, None))
    }
}

/// The failure for an image that could not be fetched. It is permanent only if all nodes said that they lack it.
fn fetch_failure(view: &NodeView, digest: BlobDigest, error: &RegistryError) -> Failure {
    let image = digest.short();
    let RegistryError::Unavailable { failed, .. } = error else {
        return Failure {
            reason: format!("can't fetch image {image}: {error}").into(),
            is_transient: true,
        };
    };
    let unavailable = view.unreachable().chain(failed.iter().map(|(node, _)| *node));
    let mut unavailable: Vec<String> = unavailable.map(|node| view.name_of(node)).collect();
    unavailable.sort();
    unavailable.dedup();
    let remedy = "upload it again with `fizz up --build`, or with `fizz image push` and `fizz up`";
    let reason = if unavailable.is_empty() {
        format!("no node has image {image}; {remedy}")
    } else {
        format!(
            "waiting for image {image}; the only nodes that may have it are offline or failing: {}; {remedy}",
            unavailable.join(", ")
        )
    };
    Failure { reason: reason.into(), is_transient: !unavailable.is_empty() }
}
