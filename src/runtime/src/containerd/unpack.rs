//! Unpacks an image's layers into snapshots, containerd's mountable file systems.
//!
//! Each layer is unpacked on top of the ones below it, and its snapshot is named by the chain of their digests. So
//! images share the layers that they have in common. A label of the image's configuration protects the snapshots from
//! garbage collection (containerd's documentation of garbage collection, "labels").

use std::time::Duration;

use containerd_client::services::v1::{
    ApplyRequest, CreateRequest as CreateLeaseRequest, DeleteRequest as DeleteLeaseRequest,
    snapshots::{
        CommitSnapshotRequest, PrepareSnapshotRequest, RemoveSnapshotRequest, StatSnapshotRequest,
    },
};

use super::{
    connect::{Connection, LAYER_TIMEOUT, QUERY_TIMEOUT, SNAPSHOTTER},
    content,
    errors::{CallError, ErrorContext, error_context},
    ids::random_id,
    images::ResolvedImage,
    oci,
};
use crate::RuntimeError;

/// The lifetime of a lease that is never released, for instance because the daemon was killed.
const LEASE_HOURS: u64 = 24;

/// A lease protects new objects from containerd's garbage collection, although nothing refers to them yet.
pub(super) struct Lease {
    pub(super) id: String,
}

impl Lease {
    pub(super) async fn acquire(connection: &Connection) -> Result<Self, CallError> {
        let id = format!("fizz-{}", random_id());
        let expires = jiff::Timestamp::now() + Duration::from_hours(LEASE_HOURS);
        let labels = [("containerd.io/gc.expire".to_owned(), expires.to_string())].into();
        connection.call(CreateLeaseRequest { id: id.clone(), labels }).await?;
        Ok(Self { id })
    }

    /// Releases the lease. If that fails, it expires later.
    pub(super) async fn release(self, connection: &Connection) {
        if let Err(error) = connection.call(DeleteLeaseRequest { id: self.id, sync: false }).await {
            tracing::debug!(%error, "can't release a lease; it will expire");
        }
    }
}

/// Unpacks an image, unless that was done before. Returns the name of the snapshot with all its layers.
pub(super) async fn unpack(
    connection: &Connection,
    image: &ResolvedImage,
) -> Result<String, RuntimeError> {
    let chain_ids = oci::chain_ids(&image.config.rootfs.diff_ids);
    let Some(top_snapshot) = chain_ids.last() else { return Ok(String::new()) };
    if snapshot_exists(connection, top_snapshot).await? {
        return Ok(top_snapshot.clone());
    }
    // If several tasks need the image, only one of them unpacks it.
    let _lock = connection.unpack_lock.lock().await;
    if snapshot_exists(connection, top_snapshot).await? {
        return Ok(top_snapshot.clone());
    }
    let context = error_context("unpack", "image", &*image.id);
    if image.layers.len() != chain_ids.len() {
        let layers = image.layers.len();
        let ids = chain_ids.len();
        return Err(context.failed(format!("it has {layers} layers but {ids} layer IDs")));
    }
    let lease =
        Lease::acquire(connection).await.map_err(|error| connection.error(error, &context))?;
    let result = unpack_layers(connection, image, &chain_ids, &lease, &context).await;
    lease.release(connection).await;
    result.map(|()| top_snapshot.clone())
}

async fn snapshot_exists(connection: &Connection, name: &str) -> Result<bool, RuntimeError> {
    let call = StatSnapshotRequest { snapshotter: SNAPSHOTTER.to_owned(), key: name.to_owned() };
    match connection.call(call).await {
        Ok(_) => Ok(true),
        Err(CallError::NotFound(_)) => Ok(false),
        Err(error) => Err(connection.error(error, &error_context("look for", "snapshot", name))),
    }
}

async fn unpack_layers(
    connection: &Connection,
    image: &ResolvedImage,
    chain_ids: &[String],
    lease: &Lease,
    context: &ErrorContext,
) -> Result<(), RuntimeError> {
    for (index, name) in chain_ids.iter().enumerate() {
        if snapshot_exists(connection, name).await? {
            continue;
        }
        let parent = index.checked_sub(1).map(|index| chain_ids[index].clone()).unwrap_or_default();
        let key = format!("fizz-{}", random_id());
        let result = unpack_layer(connection, image, index, (&key, &parent, name), lease).await;
        if let Err(error) = result {
            let remove = RemoveSnapshotRequest { snapshotter: SNAPSHOTTER.to_owned(), key };
            // Errors of this removal are ignored, so that the caller sees why the unpacking failed.
            let _ = connection.call_with_long_timeout(remove).await;
            match error {
                // Another task has unpacked the layer meanwhile.
                CallError::AlreadyExists(_) => {}
                CallError::Unavailable(_)
                | CallError::NotFound(_)
                | CallError::FailedPrecondition(_)
                | CallError::Other(_) => return Err(connection.error(error, context)),
            }
        }
    }
    // This label of the image's configuration protects the snapshots from garbage collection.
    let label = format!("containerd.io/gc.ref.snapshot.{SNAPSHOTTER}");
    let top_snapshot = chain_ids.last().map(String::as_str).unwrap_or_default();
    let labelled = content::add_label(connection, &image.id, &label, top_snapshot).await;
    labelled.map_err(|error| connection.error(error, context))
}

async fn unpack_layer(
    connection: &Connection,
    image: &ResolvedImage,
    index: usize,
    (key, parent, name): (&str, &str, &str),
    lease: &Lease,
) -> Result<(), CallError> {
    let snapshotter = SNAPSHOTTER.to_owned();
    let id = Some(&*lease.id);
    let prepare = PrepareSnapshotRequest {
        snapshotter: snapshotter.clone(),
        key: key.to_owned(),
        parent: parent.to_owned(),
        labels: Default::default(),
    };
    let mounts = connection.call_with_timeout(prepare, QUERY_TIMEOUT, id).await?.mounts;
    let diff = Some(oci::containerd_descriptor(&image.layers[index]));
    let apply = ApplyRequest { diff, mounts, ..Default::default() };
    let applied = connection.call_with_timeout(apply, LAYER_TIMEOUT, id).await?;
    let expected = &image.config.rootfs.diff_ids[index];
    let actual = applied.applied.unwrap_or_default().digest;
    if actual != *expected {
        return Err(CallError::Other(format!("layer {index} is {actual}, expected {expected}")));
    }
    let commit = CommitSnapshotRequest {
        snapshotter,
        name: name.to_owned(),
        key: key.to_owned(),
        labels: Default::default(),
    };
    connection.call_with_timeout(commit, LAYER_TIMEOUT, id).await.map(drop)
}
