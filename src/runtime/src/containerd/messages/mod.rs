//! The messages of containerd's gRPC interface that Fizz uses.
//!
//! They are written by hand from the interface's definition (`api/` in containerd's repository), to which containerd
//! only adds fields. So building Fizz does not need a Protobuf compiler. `docs/decisions/017` has the reasons.

mod containers;
mod content;
mod metrics;
mod tasks;

use std::collections::BTreeMap;

use prost::Message;

pub(super) use self::{containers::*, content::*, metrics::*, tasks::*};

/// A request, with its method and the type of its response.
pub(super) trait Call: Message + 'static {
    /// The path of the call: service and method.
    const PATH: &'static str;
    /// The type of the response, or of each message of a streamed response.
    type Response: Message + Default + 'static;
}

/// Implements [`Call`] for the requests of a service.
macro_rules! calls {
    ($service:literal: $($request:ty => $method:literal $response:ty;)+) => {
        $(impl $crate::containerd::messages::Call for $request {
            const PATH: &'static str = concat!("/containerd.services.", $service, "/", $method);
            type Response = $response;
        })+
    };
}
use calls;

/// A response without content.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Empty {}

/// A message whose type is named by its URL.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Any {
    #[prost(string, tag = "1")]
    pub(super) type_url: String,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) value: Vec<u8>,
}

/// A point in time: seconds and nanoseconds since the Unix epoch.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct Timestamp {
    #[prost(int64, tag = "1")]
    pub(super) seconds: i64,
    #[prost(int32, tag = "2")]
    pub(super) nanos: i32,
}

/// The fields that an update changes.
#[derive(Clone, PartialEq, Message)]
pub(super) struct FieldMask {
    #[prost(string, repeated, tag = "1")]
    pub(super) paths: Vec<String>,
}

/// The arguments of one mount(2).
#[derive(Clone, PartialEq, Message)]
pub(super) struct MountPoint {
    #[prost(string, tag = "1")]
    pub(super) kind: String,
    #[prost(string, tag = "2")]
    pub(super) source: String,
    #[prost(string, tag = "3")]
    pub(super) target: String,
    #[prost(string, repeated, tag = "4")]
    pub(super) options: Vec<String>,
}

/// A blob of the content store.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Descriptor {
    #[prost(string, tag = "1")]
    pub(super) media_type: String,
    #[prost(string, tag = "2")]
    pub(super) digest: String,
    #[prost(int64, tag = "3")]
    pub(super) size: i64,
    #[prost(btree_map = "string, string", tag = "5")]
    pub(super) annotations: BTreeMap<String, String>,
}

/// Queries containerd's version.
#[derive(Clone, Copy, PartialEq, Message)]
pub(super) struct GetVersion {}

/// The response to [`GetVersion`].
#[derive(Clone, PartialEq, Message)]
pub(super) struct Version {
    #[prost(string, tag = "1")]
    pub(super) version: String,
    #[prost(string, tag = "2")]
    pub(super) revision: String,
}

impl Call for GetVersion {
    const PATH: &'static str = "/containerd.services.version.v1.Version/Version";
    type Response = Version;
}

/// One of containerd's namespaces.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Namespace {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(btree_map = "string, string", tag = "2")]
    pub(super) labels: BTreeMap<String, String>,
}

/// Creates a namespace.
#[derive(Clone, PartialEq, Message)]
pub(super) struct CreateNamespace {
    #[prost(message, optional, tag = "1")]
    pub(super) namespace: Option<Namespace>,
}

impl Call for CreateNamespace {
    const PATH: &'static str = "/containerd.services.namespaces.v1.Namespaces/Create";
    type Response = CreateNamespace;
}

/// Subscribes to events: the responses are [`Envelope`]s.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Subscribe {
    #[prost(string, repeated, tag = "1")]
    pub(super) filters: Vec<String>,
}

impl Call for Subscribe {
    const PATH: &'static str = "/containerd.services.events.v1.Events/Subscribe";
    type Response = Envelope;
}

/// An event.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Envelope {
    #[prost(message, optional, tag = "1")]
    pub(super) timestamp: Option<Timestamp>,
    #[prost(string, tag = "2")]
    pub(super) namespace: String,
    #[prost(string, tag = "3")]
    pub(super) topic: String,
    #[prost(message, optional, tag = "4")]
    pub(super) event: Option<Any>,
}

/// The first field of every event about a task: the id of its container.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TaskEvent {
    #[prost(string, tag = "1")]
    pub(super) container_id: String,
}

/// The event for the end of a process: the main process of a container, or another command in it.
#[derive(Clone, PartialEq, Message)]
pub(super) struct TaskExit {
    #[prost(string, tag = "1")]
    pub(super) container_id: String,
    #[prost(string, tag = "2")]
    pub(super) id: String,
}
