//! Removes layers from BuildKit's cache, which keeps them after their image is gone.
//!
//! All tools that build with the engine share this cache, and a record does not say which of them created it. So Fizz
//! removes only the layers of its own removed images, and old layers when the cache is large. It never removes cache mounts
//! or contexts. BuildKit itself skips the layers that an image or a running build uses.
//!
//! This uses BuildKit's own API, because Docker 20.10 lists the cache only together with the sizes of all volumes.

use std::sync::atomic::Ordering;

use futures_util::FutureExt;
use hyper::http::uri::PathAndQuery;
use prost::Message;
use tonic::Request;
use tonic_prost::ProstCodec;
use tracing::warn;

use super::control;
use crate::{
    RuntimeError,
    docker::{
        connect::{CHANGE_TIMEOUT, Engine, QUERY_TIMEOUT},
        errors::{CallError, error_context},
        flavour::Flavour,
        images,
    },
};

const DISK_USAGE_METHOD: &str = "/moby.buildkit.v1.Control/DiskUsage";
const PRUNE_METHOD: &str = "/moby.buildkit.v1.Control/Prune";

/// The filter for all layers.
const LAYERS: &str = "type==regular";

/// The filter for the layers that are part of an image.
const IMAGE_LAYERS: &str = "shared,type==regular";

/// The size of the cache, without the layers of images, up to which [`trim`] removes nothing.
const KEEP_BYTES: i64 = 5_000_000_000;

/// How long [`trim`] keeps a layer after a build has used it: one day.
const KEEP_NANOS: i64 = 24 * 3600 * 1_000_000_000;

/// The `driver-type` of an engine that has the containerd image store.
const CONTAINERD_STORE: &str = "io.containerd.snapshotter.v1";

#[derive(Clone, PartialEq, Message)]
struct DiskUsageRequest {
    #[prost(string, repeated, tag = "1")]
    filters: Vec<String>,
}

#[derive(Clone, PartialEq, Message)]
struct DiskUsageResponse {
    #[prost(message, repeated, tag = "1")]
    records: Vec<UsageRecord>,
}

#[derive(Clone, PartialEq, Message)]
struct PruneRequest {
    /// A record must match one of them. An empty list matches all records.
    #[prost(string, repeated, tag = "1")]
    filters: Vec<String>,
    #[prost(int64, tag = "3")]
    keep_nanos: i64,
    #[prost(int64, tag = "4")]
    keep_bytes: i64,
}

#[derive(Clone, PartialEq, Message)]
struct UsageRecord {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(int64, tag = "4")]
    size_bytes: i64,
}

/// Removes an image, and those of its cached layers that no other image has. A failure of the cache is only logged, so that
/// it never keeps the image.
pub(in crate::docker) async fn remove_with_image(
    engine: &Engine,
    reference: &str,
) -> Result<(), RuntimeError> {
    // BuildKit does not say which image has a layer. So this lists the layers of all images, and then asks to remove them all:
    // BuildKit skips those that are still part of an image.
    let layers = engine.with_timeout(CHANGE_TIMEOUT, image_layers(engine)).await;
    images::remove(engine, reference).await?;
    let removed = match layers {
        Ok(layers) => engine.with_timeout(CHANGE_TIMEOUT, remove_layers(engine, layers)).await,
        Err(error) => Err(error),
    };
    if let Err(error) = removed {
        let error = error.message();
        warn!(image = reference, error, "can't remove the build cache of an image");
    }
    Ok(())
}

/// Removes old layers while the cache is too large, if Fizz has built with this engine. Returns the freed bytes.
pub(in crate::docker) async fn trim(engine: &Engine) -> Result<u64, RuntimeError> {
    let failed = |error| engine.error(error, error_context("prune", "build cache of", "the node"));
    if !engine.has_used_buildkit.load(Ordering::Relaxed)
        || !can_prune(engine).await.map_err(failed)?
    {
        return Ok(0);
    }
    let request = PruneRequest {
        filters: vec![LAYERS.to_owned()],
        keep_nanos: KEEP_NANOS,
        keep_bytes: KEEP_BYTES,
    };
    engine.with_timeout(CHANGE_TIMEOUT, prune(engine, request)).await.map_err(failed)
}

/// Whether the engine has a cache from which single layers can be removed. Podman has no BuildKit. With the containerd image
/// store, Docker 28.5 also forgets unrelated layers in any prune, so that the next builds of all tools miss the cache.
async fn can_prune(engine: &Engine) -> Result<bool, CallError> {
    if engine.flavour == Flavour::Podman {
        return Ok(false);
    }
    let info = engine.with_timeout(QUERY_TIMEOUT, engine.client.info()).await?;
    let status = info.driver_status.unwrap_or_default();
    Ok(!status.iter().flatten().any(|value| value == CONTAINERD_STORE))
}

/// The cached layers that are part of any image. There are none if the cache can't be pruned.
async fn image_layers(engine: &Engine) -> Result<Vec<UsageRecord>, CallError> {
    if !can_prune(engine).await? {
        return Ok(Vec::new());
    }
    let channel = control::connect(engine).await?;
    let request = DiskUsageRequest { filters: vec![IMAGE_LAYERS.to_owned()] };
    let usage: DiskUsageResponse = control::call(&channel, DISK_USAGE_METHOD, request).await?;
    Ok(usage.records)
}

/// Removes those of the layers that nothing uses.
async fn remove_layers(engine: &Engine, layers: Vec<UsageRecord>) -> Result<(), CallError> {
    // A request without filters would remove the whole cache.
    if layers.is_empty() {
        return Ok(());
    }
    let filters = layers.iter().map(|layer| format!("id=={}", layer.id)).collect();
    prune(engine, PruneRequest { filters, keep_nanos: 0, keep_bytes: 0 }).await?;
    Ok(())
}

/// Removes records, and returns the sum of their sizes in bytes.
async fn prune(engine: &Engine, request: PruneRequest) -> Result<u64, CallError> {
    let channel = control::connect(engine).await?;
    let request = Request::new(request);
    let call = async {
        let path = PathAndQuery::from_static(PRUNE_METHOD);
        let codec = ProstCodec::<PruneRequest, UsageRecord>::default();
        let mut client = control::client(&channel).await?;
        let mut records = client.server_streaming(request, path, codec).await?.into_inner();
        let mut bytes = 0;
        while let Some(record) = records.message().await? {
            bytes += u64::try_from(record.size_bytes).unwrap_or(0);
        }
        Ok::<u64, tonic::Status>(bytes)
    };
    call.boxed().await.map_err(|status| CallError::failed(status.message()))
}
