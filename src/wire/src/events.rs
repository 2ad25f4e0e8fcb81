//! The events of `/v1/events`.
//!
//! Among their states, `settling` means that a service is not ready yet, `stuck` that it needs a user's help, and
//! `returning` that it is being rolled back.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{ContainerState, Operation, Progress, text_enum::text_enum};

text_enum! {
    /// The kind of an event. In the guide, the text after `State:` describes the event's `state`.
    pub enum EventKind {
        /// A deployment was created, changed or rolled back.
        /// State: its version.
        DeploymentChanged = "deployment.changed",
        /// The removal of a deployment begins.
        /// State: its version.
        DeploymentRemoving = "deployment.removing",
        /// A deployment was removed, with everything that belongs to it.
        DeploymentRemoved = "deployment.removed",
        /// A service becomes ready, or is no longer ready.
        /// State: `ready`, `settling`, `stuck`.
        ServiceChanged = "service.changed",
        /// The rollout of a service ends, pauses, or is rolled back.
        /// State: `done`, `paused`, `returning`.
        ServiceRollout = "service.rollout",
        /// A service was removed.
        ServiceRemoved = "service.removed",
        /// A container changes its state.
        /// State: `pending`, `running`, `healthy`, `unhealthy`, `stopped`, `failed`.
        ContainerState = "container.state",
        /// A node starts an operation on a container.
        /// State: a description of the operation; `operation` has its fields.
        ContainerDoing = "container.doing",
        /// A health check ends.
        /// State: `passed`, `failed`.
        ContainerHealth = "container.health",
        /// The kernel has killed processes of a container for lack of memory.
        /// State: their number.
        ContainerOom = "container.oom",
        /// A container was removed.
        ContainerRemoved = "container.removed",
        /// A node stops or resumes sending connections of published ports to a container.
        /// State: `refused`, `silent`, `open`.
        IngressState = "ingress.state",
        /// A node's HTTP proxy listens on an address, or can't because it is in use.
        /// State: `listening`, `published`, `taken`, `failed`.
        HttpListener = "http.listener",
        /// The order of a certificate begins or ends, or a certificate is added or removed.
        /// State: `ordering`, `issued`, `failed`, `removed`.
        CertificateState = "certificate.state",
        /// The move of a volume or data path begins or ends, a standby copy replaces it or cannot be made, or its data
        /// is lost, found again, left behind, copied before an update or reverted.
        /// State: `moving`, `moved`, `move_failed`, `failed_over`, `standby_failed`, `lost`, `found`, `left_behind`, `snapshot_made`, `snapshot_failed`, `snapshot_removed`, `reverted`.
        VolumeState = "volume.state",
        /// An image is pulled or built.
        ImageProgress = "image.progress",
        /// A node joins, leaves, becomes unreachable, or is reachable again.
        /// State: its state, as this node sees it.
        NodeState = "node.state",
        /// A node's labels or availability change.
        /// State: `open`, `cordoned`, `draining`.
        NodeChanged = "node.changed",
        /// A node gains or loses the quorum that it needs to run containers that must never run twice.
        /// State: `held`, `lost`.
        NodeQuorum = "node.quorum",
        /// A node's data directory was restored from a backup.
        NodeSetBack = "node.set_back",
        /// A machine with a copy of a running node's data directory was not admitted to the cluster.
        NodeDuplicate = "node.duplicate",
        /// The cluster's key was rotated.
        /// State: `rotated`.
        ClusterKey = "cluster.key",
        /// The container runtime starts or stops responding.
        /// State: `up`, `down`.
        RuntimeState = "runtime.state",
        /// A network, volume or image was removed.
        /// State: `network`, `volume`, `image`.
        ResourceRemoved = "resource.removed",
        /// A network, volume or image could not be removed.
        /// State: `network`, `volume`, `image`.
        ResourceFailed = "resource.failed",
        /// A backup of a volume or path ends, is marked because the data is empty or lost, or is removed.
        /// State: `succeeded`, `failed`, `marked`, `removed`.
        VolumeBackup = "volume.backup",
        /// A restore of a volume or path ends.
        /// State: `succeeded`, `failed`.
        VolumeRestore = "volume.restore",
        /// A neighbour is invited or removed, or the link to it changes its state.
        /// State: `invited`, `expired`, `up`, `down`, `used_twice`, `removed`.
        FederationLink = "federation.link",
        /// Another cluster gets the new connections of an import.
        /// State: the cluster's name; absent if they are refused.
        FederationImport = "federation.import",
        /// A problem has lasted long enough for a notification, or is gone.
        /// State: `firing`, `resolved`.
        AlertState = "alert.state",
        /// A node's daemon starts.
        /// State: its version.
        NodeStarted = "node.started",
        /// The requested events are no longer available: reload the current state, and continue after this event's id.
        Gap = "gap",
    }
    /// The kinds of event that are newer than release 0.6.
    added enum AddedEventKind {}
}

text_enum! {
    /// The result of a health check: the `state` of `container.health`.
    pub enum HealthOutcome {
        /// It passed.
        Passed = "passed",
        /// It failed.
        Failed = "failed",
    }
}

text_enum! {
    /// The kind of a resource: the `state` of `resource.removed` and `resource.failed`.
    pub enum ResourceKind {
        /// A network.
        Network = "network",
        /// A volume.
        Volume = "volume",
        /// An image.
        Image = "image",
    }
}

/// An event. In the stream of server-sent events, `id:` is `id`, `event:` is `kind`, and `data:` is this document.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// The event's id. Ids are consecutive. When the daemon restarts, they continue at a higher number.
    pub id: u64,
    /// When it happened, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The kind of event.
    pub kind: EventKind,
    /// The project.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The service.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The container's id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// Its id in the runtime, once it has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime_id: Option<String>,
    /// The name of the container, network, volume, image, certificate or node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The new state. What it contains depends on the kind of event: see [`EventKind`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
    /// With `container.doing`: the operation in progress on the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// The reason, as human-readable text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The exit code of a container that has exited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// With `image.progress`: a step of the pull or build.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<Progress>,
    /// In the history: the name of the node that recorded it first. `id` is that node's id of the event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recorded_by: Option<String>,
}

impl Event {
    /// The container's new state, if this event is about one.
    #[must_use]
    pub fn container_state(&self) -> Option<ContainerState> {
        self.state_of(&[EventKind::ContainerState])
    }

    /// The result of a health check, if this event is about one.
    #[must_use]
    pub fn health(&self) -> Option<HealthOutcome> {
        self.state_of(&[EventKind::ContainerHealth])
    }

    /// The kind of resource, if this event is about one.
    #[must_use]
    pub fn resource(&self) -> Option<ResourceKind> {
        self.state_of(&[EventKind::ResourceRemoved, EventKind::ResourceFailed])
    }

    /// The state, if the event has one of these kinds.
    fn state_of<'a, T: From<&'a str>>(&'a self, kinds: &[EventKind]) -> Option<T> {
        if kinds.contains(&self.kind) { self.state.as_deref().map(T::from) } else { None }
    }
}
