//! Images, the blobs that they consist of, and the snapshots with their unpacked layers.

use std::collections::BTreeMap;

use prost::Message;

use super::{Descriptor, Empty, FieldMask, MountPoint, Timestamp, calls};

/// An image: a name that refers to a manifest or an index.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct Image {
    #[prost(string, tag = "1")]
    pub(in super::super) name: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(in super::super) labels: BTreeMap<String, String>,
    #[prost(message, optional, tag = "3")]
    pub(in super::super) target: Option<Descriptor>,
    #[prost(message, optional, tag = "7")]
    pub(in super::super) created_at: Option<Timestamp>,
}

/// Queries an image by its name.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct GetImage {
    #[prost(string, tag = "1")]
    pub(in super::super) name: String,
}

/// The response to [`GetImage`], [`NewImage`] and [`UpdateImage`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ImageResponse {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) image: Option<Image>,
}

/// Creates an image.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct NewImage {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) image: Option<Image>,
}

/// Changes the manifest or index that a name refers to.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct UpdateImage {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) image: Option<Image>,
    #[prost(message, optional, tag = "2")]
    pub(in super::super) update_mask: Option<FieldMask>,
}

/// Queries the images that match any of the filters.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ListImages {
    #[prost(string, repeated, tag = "1")]
    pub(in super::super) filters: Vec<String>,
}

/// The response to [`ListImages`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ListImagesResponse {
    #[prost(message, repeated, tag = "1")]
    pub(in super::super) images: Vec<Image>,
}

/// Deletes an image. Blobs that no other image refers to are deleted by the garbage collection.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct DeleteImage {
    #[prost(string, tag = "1")]
    pub(in super::super) name: String,
    #[prost(bool, tag = "2")]
    pub(in super::super) sync: bool,
}

calls! { "images.v1.Images":
    GetImage => "Get" ImageResponse;
    NewImage => "Create" ImageResponse;
    UpdateImage => "Update" ImageResponse;
    ListImages => "List" ListImagesResponse;
    DeleteImage => "Delete" Empty;
}

/// The size and the labels of a blob.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct BlobInfo {
    #[prost(string, tag = "1")]
    pub(in super::super) digest: String,
    #[prost(int64, tag = "2")]
    pub(in super::super) size: i64,
    #[prost(btree_map = "string, string", tag = "5")]
    pub(in super::super) labels: BTreeMap<String, String>,
}

/// Queries a blob's size and labels.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct GetBlob {
    #[prost(string, tag = "1")]
    pub(in super::super) digest: String,
}

/// The response to [`GetBlob`] and [`UpdateBlob`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct BlobResponse {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) info: Option<BlobInfo>,
}

/// Changes a blob's labels.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct UpdateBlob {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) info: Option<BlobInfo>,
    #[prost(message, optional, tag = "2")]
    pub(in super::super) update_mask: Option<FieldMask>,
}

/// Reads a blob: the responses are [`BlobPart`]s.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ReadBlob {
    #[prost(string, tag = "1")]
    pub(in super::super) digest: String,
    #[prost(int64, tag = "2")]
    pub(in super::super) offset: i64,
    #[prost(int64, tag = "3")]
    pub(in super::super) size: i64,
}

/// A part of a blob.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct BlobPart {
    #[prost(int64, tag = "1")]
    pub(in super::super) offset: i64,
    #[prost(bytes = "vec", tag = "2")]
    pub(in super::super) data: Vec<u8>,
}

/// The action of a step of writing a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub(in super::super) enum WriteAction {
    /// Only report how much is written.
    Stat = 0,
    /// Write the part.
    Write = 1,
    /// Write the part, check the digest of the whole blob, and store it.
    Commit = 2,
}

/// One step of writing a blob.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct WriteBlob {
    #[prost(enumeration = "WriteAction", tag = "1")]
    pub(in super::super) action: i32,
    #[prost(string, tag = "2")]
    pub(in super::super) name: String,
    #[prost(int64, tag = "3")]
    pub(in super::super) total: i64,
    #[prost(string, tag = "4")]
    pub(in super::super) expected: String,
    #[prost(int64, tag = "5")]
    pub(in super::super) offset: i64,
    #[prost(bytes = "vec", tag = "6")]
    pub(in super::super) data: Vec<u8>,
    #[prost(btree_map = "string, string", tag = "7")]
    pub(in super::super) labels: BTreeMap<String, String>,
}

/// The response to [`WriteBlob`]: how much is written.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct WriteBlobResponse {
    #[prost(enumeration = "WriteAction", tag = "1")]
    pub(in super::super) action: i32,
    #[prost(int64, tag = "4")]
    pub(in super::super) offset: i64,
    #[prost(string, tag = "6")]
    pub(in super::super) digest: String,
}

calls! { "content.v1.Content":
    GetBlob => "Info" BlobResponse;
    UpdateBlob => "Update" BlobResponse;
    ReadBlob => "Read" BlobPart;
    WriteBlob => "Write" WriteBlobResponse;
}

/// Creates a writable snapshot on top of a committed one.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct PrepareSnapshot {
    #[prost(string, tag = "1")]
    pub(in super::super) snapshotter: String,
    #[prost(string, tag = "2")]
    pub(in super::super) key: String,
    #[prost(string, tag = "3")]
    pub(in super::super) parent: String,
    #[prost(btree_map = "string, string", tag = "4")]
    pub(in super::super) labels: BTreeMap<String, String>,
}

/// Queries the mounts of a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct GetMounts {
    #[prost(string, tag = "1")]
    pub(in super::super) snapshotter: String,
    #[prost(string, tag = "2")]
    pub(in super::super) key: String,
}

/// The response to [`PrepareSnapshot`] and [`GetMounts`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct MountsResponse {
    #[prost(message, repeated, tag = "1")]
    pub(in super::super) mounts: Vec<MountPoint>,
}

/// Commits a snapshot under a name, so that others can be based on it.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct CommitSnapshot {
    #[prost(string, tag = "1")]
    pub(in super::super) snapshotter: String,
    #[prost(string, tag = "2")]
    pub(in super::super) name: String,
    #[prost(string, tag = "3")]
    pub(in super::super) key: String,
    #[prost(btree_map = "string, string", tag = "4")]
    pub(in super::super) labels: BTreeMap<String, String>,
}

/// Removes a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct RemoveSnapshot {
    #[prost(string, tag = "1")]
    pub(in super::super) snapshotter: String,
    #[prost(string, tag = "2")]
    pub(in super::super) key: String,
}

/// Queries a snapshot. Only its existence matters.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct StatSnapshot {
    #[prost(string, tag = "1")]
    pub(in super::super) snapshotter: String,
    #[prost(string, tag = "2")]
    pub(in super::super) key: String,
}

calls! { "snapshots.v1.Snapshots":
    PrepareSnapshot => "Prepare" MountsResponse;
    GetMounts => "Mounts" MountsResponse;
    CommitSnapshot => "Commit" Empty;
    RemoveSnapshot => "Remove" Empty;
    StatSnapshot => "Stat" Empty;
}

/// Unpacks a layer into a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ApplyLayer {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) diff: Option<Descriptor>,
    #[prost(message, repeated, tag = "2")]
    pub(in super::super) mounts: Vec<MountPoint>,
}

/// The response to [`ApplyLayer`]: the descriptor of the unpacked layer.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ApplyLayerResponse {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) applied: Option<Descriptor>,
}

calls! { "diff.v1.Diff": ApplyLayer => "Apply" ApplyLayerResponse; }

/// Creates a lease, which protects new objects from garbage collection until something refers to them.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct CreateLease {
    #[prost(string, tag = "1")]
    pub(in super::super) id: String,
    #[prost(btree_map = "string, string", tag = "3")]
    pub(in super::super) labels: BTreeMap<String, String>,
}

/// Releases a lease.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct DeleteLease {
    #[prost(string, tag = "1")]
    pub(in super::super) id: String,
}

calls! { "leases.v1.Leases":
    CreateLease => "Create" Empty;
    DeleteLease => "Delete" Empty;
}
