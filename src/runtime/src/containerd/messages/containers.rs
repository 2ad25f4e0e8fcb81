//! `containerd.services.containers.v1`: containers, without their processes.

use std::collections::BTreeMap;

use prost::Message;

use super::{Any, Empty, FieldMask, Timestamp, calls};

/// A container in containerd.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct Container {
    #[prost(string, tag = "1")]
    pub(in super::super) id: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(in super::super) labels: BTreeMap<String, String>,
    #[prost(string, tag = "3")]
    pub(in super::super) image: String,
    #[prost(message, optional, tag = "4")]
    pub(in super::super) runtime: Option<OciRuntime>,
    #[prost(message, optional, tag = "5")]
    pub(in super::super) spec: Option<Any>,
    #[prost(string, tag = "6")]
    pub(in super::super) snapshotter: String,
    #[prost(string, tag = "7")]
    pub(in super::super) snapshot_key: String,
    #[prost(message, optional, tag = "8")]
    pub(in super::super) created_at: Option<Timestamp>,
    #[prost(btree_map = "string, message", tag = "10")]
    pub(in super::super) extensions: BTreeMap<String, Any>,
}

/// The OCI runtime that runs a container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct OciRuntime {
    #[prost(string, tag = "1")]
    pub(in super::super) name: String,
    #[prost(message, optional, tag = "2")]
    pub(in super::super) options: Option<Any>,
}

/// `containerd.runc.v1.Options`.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct RuncOptions {
    #[prost(string, tag = "6")]
    pub(in super::super) binary_name: String,
}

/// Queries a container by its id.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct GetContainer {
    #[prost(string, tag = "1")]
    pub(in super::super) id: String,
}

/// The response to [`GetContainer`], [`NewContainer`] and [`UpdateContainer`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ContainerResponse {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) container: Option<Container>,
}

/// Queries the containers that match any of the filters.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ListContainers {
    #[prost(string, repeated, tag = "1")]
    pub(in super::super) filters: Vec<String>,
}

/// The response to [`ListContainers`].
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct ListContainersResponse {
    #[prost(message, repeated, tag = "1")]
    pub(in super::super) containers: Vec<Container>,
}

/// Creates a container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct NewContainer {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) container: Option<Container>,
}

/// Changes some fields of a container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct UpdateContainer {
    #[prost(message, optional, tag = "1")]
    pub(in super::super) container: Option<Container>,
    #[prost(message, optional, tag = "2")]
    pub(in super::super) update_mask: Option<FieldMask>,
}

/// Deletes a container.
#[derive(Clone, PartialEq, Message)]
pub(in super::super) struct DeleteContainer {
    #[prost(string, tag = "1")]
    pub(in super::super) id: String,
}

calls! { "containers.v1.Containers":
    GetContainer => "Get" ContainerResponse;
    ListContainers => "List" ListContainersResponse;
    NewContainer => "Create" ContainerResponse;
    UpdateContainer => "Update" ContainerResponse;
    DeleteContainer => "Delete" Empty;
}
