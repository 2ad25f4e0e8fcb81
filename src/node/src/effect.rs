//! Effects: the actions that a node asks the daemon to carry out.
//!
//! The [`Node`](super::Node) only decides. The daemon around it does all input and output.

use std::{
    net::{Ipv4Addr, SocketAddr},
    ops::Deref,
    sync::Arc,
};

use fizz_cluster::{
    gossip::Epoch,
    state::{ContainerRecord, SealedSecret, StateUpdate, VersionVector, WriterId},
};
use fizz_model::{
    ContainerId, ContainerName, ContainerState, HostName, ImageId, Millis, NeighbourName, NodeId,
    NodeName, ProjectName, RuntimeId, SecretsLockId, ServiceKey, ServiceName, Slot, TemplateHash,
    spec::{
        ContainerSpec, HealthTest, HookSpec, PrimaryCheck, ProjectSpec, PullPolicy,
        ServiceExtension,
    },
};
use zeroize::Zeroizing;

use super::{Reconnect, Refusal, RequestId, Response};

/// An action that a node asks the daemon to carry out.
///
/// All effects may be repeated. `Launch`, `Start`, `ReconnectNetworks`, `Stop` and `Remove` are operations on a
/// container: each is answered by one [`super::Event::OperationFinished`], and a container has at most one in progress.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Commit these updates of the replicated state to disk, all or none. The daemon carries out the other effects of
    /// the same event only after that, so that nothing becomes visible that a crash could undo. The exception is a
    /// [`Send`](Self::Send) without `once_durable`.
    Persist(Vec<StateUpdate>),
    /// Answer a request.
    Reply(RequestId, Result<Response, Refusal>),
    /// Publish an event to the API's clients.
    Notify(ApiEvent),
    /// Create and start a container, with its networks, volumes, image and files (configs and secrets), and run its
    /// `post_start` hooks.
    Launch(Box<Launch>),
    /// Start an existing container, after an update of its files, and run its hooks.
    Start(Box<Launch>),
    /// Connect a running container again to the runtime's networks that it was disconnected from.
    ReconnectNetworks(Box<Launch>),
    /// Stop a container: end its routing, run its hooks, send the stop signal, and kill it after the grace period.
    Stop {
        /// The container's id.
        container: ContainerId,
        /// The container's id in the runtime.
        runtime_id: RuntimeId,
        /// The commands to run in the container first.
        hooks: Vec<HookSpec>,
        /// The time between the stop signal and the kill, if set.
        grace: Option<Millis>,
        /// The time for connection draining: no node routes new clients to the container any more, and open connections
        /// may end before it stops. `None`: it stops at once.
        drain: Option<Millis>,
    },
    /// Send a signal to a container at once, even if an operation on it is in progress, as this can end a stop that
    /// hangs. This has no answer, as the runtime reports the result.
    Signal {
        /// The container's id.
        container: ContainerId,
        /// The container's id in the runtime.
        runtime_id: RuntimeId,
        /// The signal's name or number.
        signal: String,
    },
    /// Remove a container and its files.
    Remove {
        /// The container's id.
        container: ContainerId,
        /// The container's id in the runtime. If it is not known, the container is found by its label.
        runtime_id: Option<RuntimeId>,
        /// Whether to remove its anonymous volumes, too.
        volumes: bool,
    },
    /// Remove a project's networks, and its volumes and images if requested. Answered by [`super::Event::TornDown`].
    TearDown {
        /// The project's name.
        project: ProjectName,
        /// Whether to remove the project's volumes, too.
        volumes: bool,
        /// The images to remove.
        images: Vec<String>,
    },
    /// Check a container's health. Answered by [`super::Event::HealthChecked`].
    Probe {
        /// The container's id.
        container: ContainerId,
        /// The container's id in the runtime.
        runtime_id: RuntimeId,
        /// The container's mesh address, if it has one.
        address: Option<Ipv4Addr>,
        /// The health check.
        test: HealthTest,
        /// The time after which the check has failed.
        timeout: Millis,
    },
    /// Check whether a container is the primary of its service. Answered by [`super::Event::PrimaryChecked`].
    ProbePrimary {
        /// The container's id.
        container: ContainerId,
        /// The container's id in the runtime.
        runtime_id: RuntimeId,
        /// The container's mesh address, if it has one.
        address: Option<Ipv4Addr>,
        /// The check.
        check: PrimaryCheck,
    },
    /// Attach a running container to the mesh again, at this address.
    ReattachOverlay {
        /// The container's id.
        container: ContainerId,
        /// The container's mesh address.
        address: Ipv4Addr,
    },
    /// Inspect a container in the runtime. Answered by [`super::Event::ContainerObserved`].
    Inspect(ContainerId, RuntimeId),
    /// Pull a service's images if they are missing, as this node may soon run it. This has no answer.
    PrefetchImage(ServiceKey),
    /// Send an encrypted datagram to a member.
    Send {
        /// The member's address.
        to: SocketAddr,
        /// The encrypted datagram.
        datagram: Vec<u8>,
        /// Whether to send the datagram only once all earlier writes of this node are durable.
        once_durable: bool,
    },
    /// Fetch the writes that this node lacks from a member, over a stream instead of datagrams. Answered by any number
    /// of [`super::Event::WritesFetched`], and then one [`super::Event::FetchEnded`].
    Fetch(Fetch),
    /// Prove this node's identity to a member that does not answer. If that has reason to reject this node's datagrams,
    /// this is answered by [`super::Event::Reconnected`].
    Reconnect(Box<Reconnect>),
    /// Restart the node with a higher incarnation than this one, which the other members know from an earlier run.
    RestartAbove(u32),
    /// Unwrap this epoch of the cluster's key, and store it on disk. Answered by [`super::Event::KeyUnwrapped`].
    UnwrapKey(Epoch, Arc<SealedSecret>),
    /// Wrap a key of the cluster for a member that lacks it, with the member's public key. The result is stored by
    /// [`super::Request::PutSecret`].
    WrapKey(Epoch, NodeId, String),
    /// Create the next key of the cluster, and pass it to [`super::Request::Rotate`].
    RotateKey,
    /// Fetch the key of `fizz secret lock`, which nodes keep only in memory, from another member. Answered by
    /// [`super::Event::SecretsLockKeyReceived`].
    FetchLockKey(SecretsLockId),
    /// Give the vault, which decrypts the cluster's secrets, its private key.
    SetSecretsKey(SetSecretsKey),
    /// Stop the membership: the node has sent its last datagrams and has left the cluster.
    LeftCluster,
}

/// The private key that decrypts the cluster's secrets, and whether it may be stored on disk.
#[derive(Clone, PartialEq, Eq)]
pub struct SetSecretsKey {
    /// The private key, an identity of age (age-encryption.org).
    pub identity: Zeroizing<String>,
    /// Whether the secrets are locked, so that the identity must not be stored on disk.
    pub is_locked: bool,
}

impl std::fmt::Debug for SetSecretsKey {
    /// Never shows the identity.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "SetSecretsKey(is_locked: {})", self.is_locked)
    }
}

/// A fetch of writes from a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The member that has the writes.
    pub from: NodeId,
    /// The member's address, if known.
    pub address: Option<SocketAddr>,
    /// The version vector of this node. The member sends the writes that it does not include.
    pub version_vector: VersionVector,
    /// Set if this node joins the cluster again, with this id for its writes. The member then admits it first, and
    /// sends all writes.
    pub rejoin_as: Option<WriterId>,
}

/// Everything that the daemon needs to create or start a container. It dereferences to its base.
#[derive(Clone, Debug, PartialEq)]
pub struct Launch {
    /// The fields that the library has released.
    pub base: BaseLaunch,
    /// The keys of the container's definition that have no field in its spec.
    pub extension: Arc<ServiceExtension>,
}

impl Deref for Launch {
    type Target = BaseLaunch;

    fn deref(&self) -> &BaseLaunch {
        &self.base
    }
}

/// The specs and the identity of a container to create or start.
#[derive(Clone, Debug, PartialEq)]
pub struct BaseLaunch {
    /// The container's id.
    pub container: ContainerId,
    /// The container's name.
    pub name: ContainerName,
    /// The service's key.
    pub service: ServiceKey,
    /// The replica's number, as in `web-1`.
    pub slot: Slot,
    /// The hash of the template that the container is created from.
    pub template_hash: TemplateHash,
    /// Whether this is a container of `fizz run`.
    pub one_off: bool,
    /// Whether to create the container without starting it.
    pub no_start: bool,
    /// The container's spec.
    pub spec: Arc<ContainerSpec>,
    /// The project's networks, volumes, configs and secrets.
    pub project: Arc<ProjectSpec>,
    /// When to pull the image.
    pub pull: PullPolicy,
    /// The image's digest or id, if the service is pinned to one.
    pub image: Option<ImageId>,
    /// Whether this image was built, so that the launch fails rather than waits if the node lacks it.
    pub requires_exact_image: bool,
    /// The container's mesh address. Without one it uses the runtime's networks.
    pub address: Option<Ipv4Addr>,
    /// The container's id in the runtime, if it was created already.
    pub runtime_id: Option<RuntimeId>,
    /// The container that this one replaces, if any.
    pub replaced_container: Option<RuntimeId>,
    /// Whether another container has or is about to get `name`. Then this one is created with a temporary name, and
    /// renamed when it starts.
    pub has_temporary_name: bool,
    /// Whether to reuse the anonymous volumes of the replaced container.
    pub keep_volumes: bool,
    /// The containers whose namespaces or volumes this one shares, with their services.
    pub namespace_owners: Vec<(ServiceName, RuntimeId)>,
    /// The names of the containers that this one links to, with their services.
    pub links: Vec<(ServiceName, String)>,
}

/// The current activity on a container, as users see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Activity {
    /// Waiting for this condition, such as another service.
    Waiting(Arc<str>),
    /// Pulling the image.
    Pulling,
    /// Creating the container.
    Creating,
    /// Starting the container.
    Starting,
    /// Stopping the container.
    Stopping,
    /// Removing the container.
    Removing,
    /// Waiting for the next restart. The delay starts with this report.
    BackingOff(Millis),
}

/// An event of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiEvent {
    /// The kind of event in the API, such as `container.state`.
    pub kind: &'static str,
    /// The object that the event is about.
    pub subject: EventSubject,
    /// The new state or activity.
    pub state: Option<String>,
    /// The reason, as text for users.
    pub reason: Option<Arc<str>>,
    /// The exit code of a container that has ended.
    pub exit_code: Option<i64>,
    /// The activity on a container, for `container.doing`.
    pub activity: Option<Activity>,
}

/// The object that an event of the API is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventSubject {
    /// This node.
    Node,
    /// Another node.
    Peer(NodeId, NodeName),
    /// A deployment.
    Project(ProjectName),
    /// A service.
    Service(ServiceKey),
    /// A certificate, by its name.
    Certificate(HostName),
    /// A volume, or the host path of a bind mount.
    Volume(String),
    /// Another cluster.
    Neighbour(NeighbourName),
    /// A container.
    Container {
        /// The container's id.
        id: ContainerId,
        /// The container's id in the runtime, once it was created.
        runtime_id: Option<RuntimeId>,
        /// The service's key.
        service: ServiceKey,
        /// The container's name.
        name: ContainerName,
    },
}

impl EventSubject {
    /// The subject for a container's record.
    pub(super) fn container(record: &ContainerRecord) -> Self {
        Self::Container {
            id: record.id,
            runtime_id: record.runtime_id.clone(),
            service: record.service.clone(),
            name: record.name.clone(),
        }
    }
}

impl Activity {
    /// The activity as text for users.
    #[must_use]
    pub fn describe(&self) -> String {
        match self {
            Self::Waiting(condition) => format!("waiting for {condition}"),
            Self::Pulling => "pulling".to_owned(),
            Self::Creating => "creating".to_owned(),
            Self::Starting => "starting".to_owned(),
            Self::Stopping => "stopping".to_owned(),
            Self::Removing => "removing".to_owned(),
            Self::BackingOff(delay) => format!("restarting in {delay}"),
        }
    }
}

impl ApiEvent {
    /// An event without an exit code or activity.
    pub(super) fn new(
        kind: &'static str,
        subject: EventSubject,
        state: Option<String>,
        reason: Option<Arc<str>>,
    ) -> Self {
        Self { kind, subject, state, reason, exit_code: None, activity: None }
    }

    /// The event about a container's new state.
    #[must_use]
    pub fn container_state(
        subject: EventSubject,
        state: ContainerState,
        reason: Option<Arc<str>>,
        exit_code: Option<i64>,
    ) -> Self {
        let kind = "container.state";
        let state = Some(state.to_string());
        Self { kind, subject, state, reason, exit_code, activity: None }
    }

    /// The event about the activity on a container.
    #[must_use]
    pub fn container_activity(subject: EventSubject, activity: Activity) -> Self {
        Self {
            kind: "container.doing",
            subject,
            state: Some(activity.describe()),
            reason: None,
            exit_code: None,
            activity: Some(activity),
        }
    }
}

impl From<&Activity> for fizz_wire::Operation {
    fn from(activity: &Activity) -> Self {
        let (kind, waits_for, delay) = match activity {
            Activity::Waiting(condition) => {
                (fizz_wire::OperationKind::Waiting, Some(condition.to_string()), None)
            }
            Activity::Pulling => (fizz_wire::OperationKind::Pulling, None, None),
            Activity::Creating => (fizz_wire::OperationKind::Creating, None, None),
            Activity::Starting => (fizz_wire::OperationKind::Starting, None, None),
            Activity::Stopping => (fizz_wire::OperationKind::Stopping, None, None),
            Activity::Removing => (fizz_wire::OperationKind::Removing, None, None),
            Activity::BackingOff(delay) => {
                (fizz_wire::OperationKind::Restarting, None, Some(delay.0))
            }
        };
        Self { kind, waits_for, delay_ms: delay }
    }
}
