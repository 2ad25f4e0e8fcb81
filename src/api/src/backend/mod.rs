//! The API's backend: everything that handlers use of the daemon. They read from a [`NodeView`], send changes to
//! the event queue of the node's state machine, and get logs and sessions from the container runtime.

pub(crate) mod delivery;
pub(crate) mod host_status;
pub(crate) mod token_status;
mod view_source;
pub(crate) mod volume_backups;

use std::{
    collections::BTreeSet,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use age::x25519;
use bytes::Bytes;
use fizz_wire as wire;
use futures_util::{future::BoxFuture, stream::BoxStream};
use tokio::io::{AsyncRead, AsyncWrite};
use zeroize::Zeroizing;

use tokio::sync::{OwnedMutexGuard, mpsc, oneshot};

pub use view_source::ViewSource;

use crate::{events::EventLog, metrics::Metrics};
use fizz_certificates::acme::Registration;
use fizz_cluster::{
    access::Authority,
    gossip::Epoch,
    secrets::VaultError,
    state::{SealedSecret, SecretPath},
    topology::zone::AddressOrder,
};
use fizz_federation::Invitation;
use fizz_history::History;
use fizz_model::{
    BlobDigest, ChannelName, ClusterId, Millis, NodeId, ProjectName, TokenId, WallTime,
    federation::Roster, spec::ProjectSpec,
};
use fizz_node::{NodeView, Now, Refusal, Request, Response};
use fizz_registry::NodeImages;
use fizz_runtime::{Runtime, RuntimeError};
use fizz_scheduler::TakenPortOrName;
pub use host_status::{DiskSpace, HostStatus, MeshPeer};
pub use token_status::TokenStatus;
use volume_backups::BackupJob;

/// A request to the node, and the channel for its response.
pub struct PendingRequest {
    /// The request.
    pub request: Request,
    /// Receives the response once the change is durable.
    pub reply: oneshot::Sender<Result<Response, Refusal>>,
}

/// Encrypts a secret with this cluster's key. The ciphertext is bound to the secret's path, and can't be decrypted in
/// another cluster or under another path.
pub type Sealer = Arc<dyn Fn(&SecretPath, &[u8]) -> Result<SealedSecret, VaultError> + Send + Sync>;

/// Finds the host ports and container names that containers need on this machine, and that programs other than Fizz
/// already use. The given project is taken into account even if it is not deployed yet.
pub type TakenPortsAndNames = Arc<
    dyn Fn(ProjectSpec) -> BoxFuture<'static, Result<BTreeSet<TakenPortOrName>, RuntimeError>>
        + Send
        + Sync,
>;

/// Reads the output of a project's migrations that still run on this node, and of its runs that have just ended.
pub type OpenRuns =
    Arc<dyn Fn(ProjectName) -> BoxFuture<'static, Vec<wire::RunOutput>> + Send + Sync>;

/// Reads the daemon's monotonic clock and its wall clock.
pub type Clock = Arc<dyn Fn() -> Now + Send + Sync>;

/// A stream to another member's API.
pub type MemberStream = Box<dyn Stream>;

/// A stream of bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// A join token that was just created.
#[derive(Clone, Debug)]
pub struct NewToken {
    /// The token's id.
    pub id: TokenId,
    /// The token itself. It can't be read again.
    pub text: Zeroizing<String>,
}

/// Whether the cluster's secrets are locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LockStatus {
    /// They are locked: the key that decrypts them is on no disk.
    pub is_locked: bool,
    /// This node can decrypt them.
    pub is_open: bool,
    /// The number of key shares that users have given to this node since it was started.
    pub shares: usize,
}

/// A Fizz binary that this node may be upgraded to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BinaryInfo {
    /// The size of the binary.
    pub bytes: u64,
    /// The version that the binary reports.
    pub version: String,
}

fn no_plan() -> Refusal {
    Refusal::Conflict("this request has no plan".to_owned())
}

/// Operations on the cluster itself, which need its keys.
pub trait Cluster: Send + Sync {
    /// The cluster's name, and its id if this node is in one.
    fn name_and_id(&self) -> (String, Option<ClusterId>);

    /// Creates a cluster with this node as its only member. Returns the cluster's secret, which cannot be read again.
    /// Takes effect with [`Cluster::restart`].
    fn init(&self) -> BoxFuture<'_, Result<(ClusterId, Zeroizing<String>), Refusal>>;

    /// A backup of everything that users created in the cluster, with all secrets, as an age file that each of the
    /// recipients can decrypt.
    fn backup(&self, recipients: Vec<x25519::Recipient>)
    -> BoxFuture<'_, Result<Vec<u8>, Refusal>>;

    /// Creates a cluster as [`Cluster::init`] does, with all that a backup has.
    fn restore(
        &self,
        backup: wire::Backup,
    ) -> BoxFuture<'_, Result<(ClusterId, Zeroizing<String>), Refusal>>;

    /// Joins a cluster through one of its members, with `ticket`: a join token or the cluster's secret. A member
    /// joins its own cluster again, and keeps its state. Returns the cluster's name. Takes effect with [`Cluster::restart`].
    fn join<'a>(
        &'a self,
        address: &'a str,
        ticket: &'a str,
    ) -> BoxFuture<'a, Result<String, Refusal>>;

    /// Tells this member that another one is at this address now, and waits until the two reach each other.
    fn locate<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<wire::Located, Refusal>> {
        let why = format!("this node is in no cluster, so it has no member at {address}");
        Box::pin(std::future::ready(Err(Refusal::Conflict(why))))
    }

    /// Lets the daemon restart: every connection to it ends.
    fn restart(&self);

    /// Leaves the cluster after the node's containers have moved to other nodes, for which it waits up to `drain_timeout`.
    /// With `force` it leaves at once, and even if no other member can be told. The daemon then restarts by itself.
    fn leave(&self, force: bool, drain_timeout: Millis) -> BoxFuture<'_, Result<(), Refusal>>;

    /// Refuses what [`Cluster::init`] would refuse, and changes nothing.
    #[doc(hidden)]
    fn check_init(&self) -> Result<(), Refusal> {
        Err(no_plan())
    }

    /// Refuses what [`Cluster::join`] would refuse before it asks a member, and changes nothing.
    #[doc(hidden)]
    fn check_join(&self, _ticket: &str) -> Result<(), Refusal> {
        Err(no_plan())
    }

    /// Refuses what [`Cluster::leave`] would refuse before it drains the node, and changes nothing.
    #[doc(hidden)]
    fn check_leave(&self, _force: bool) -> Result<(), Refusal> {
        Err(no_plan())
    }

    /// Creates a join token.
    fn create_token(&self, ttl: Millis, uses: u16) -> BoxFuture<'_, Result<NewToken, Refusal>>;

    /// All join tokens.
    fn tokens(&self) -> Vec<TokenStatus>;

    /// Revokes a join token.
    fn revoke_token(&self, id: TokenId) -> BoxFuture<'_, Result<(), Refusal>>;

    /// Rotates the cluster's key, and returns the epoch (generation) of the new key.
    fn rotate(&self) -> BoxFuture<'_, Result<Epoch, Refusal>>;

    /// Removes a node from the cluster. With `rotate`, the other members get a new key.
    fn remove(&self, node: NodeId, force: bool, rotate: bool)
    -> BoxFuture<'_, Result<(), Refusal>>;

    /// Decrypts a stored secret.
    #[doc(hidden)]
    fn open_secret(&self, _path: &SecretPath) -> Result<Option<Zeroizing<Vec<u8>>>, VaultError> {
        Ok(None)
    }

    /// Whether the cluster's secrets are locked.
    fn lock_status(&self) -> LockStatus;

    /// Locks the cluster's secrets with a new key, and returns its shares, each encrypted to one of the recipients if
    /// there are any.
    fn lock_secrets(
        &self,
        recipients: Vec<x25519::Recipient>,
    ) -> BoxFuture<'_, Result<Vec<Zeroizing<String>>, Refusal>>;

    /// Removes the lock, so that nodes decrypt the secrets without shares.
    fn remove_lock(&self) -> BoxFuture<'_, Result<(), Refusal>>;

    /// Takes one share of the key that the cluster's secrets are locked with. Enough of them unlock the secrets.
    fn add_share<'a>(&'a self, share: &'a str) -> BoxFuture<'a, Result<LockStatus, Refusal>>;

    /// Stores a Fizz binary on this node's disk, for an upgrade of the cluster. Returns its digest.
    fn store_binary(
        &self,
        parts: BoxStream<'static, io::Result<Bytes>>,
    ) -> BoxFuture<'_, Result<BlobDigest, Refusal>>;

    /// Checks a stored binary and its signature.
    fn check_binary<'a>(
        &'a self,
        binary: BlobDigest,
        signature: Option<&'a str>,
    ) -> BoxFuture<'a, Result<BinaryInfo, Refusal>>;

    /// Opens a stream to another member's API.
    fn dial(&self, node: NodeId) -> BoxFuture<'_, Result<MemberStream, String>>;
}

/// What a node finds out about an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AddressUse {
    /// It is in one of the node's subnets, and no machine answers for it.
    Free,
    /// It is in none of them.
    OutsideSubnets,
    /// It can't be used. The text follows the address in a sentence.
    Taken(String),
}

/// Diagnoses this node and its machine, for `fizz doctor`.
pub trait Doctor: Send + Sync {
    /// Runs all checks.
    fn examine(&self) -> BoxFuture<'_, wire::Examination>;

    /// The host's firewall rules that restrict the ports that Docker publishes, but not those of the mesh.
    fn bypassed_rules(&self) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(async { Ok(vec![]) })
    }

    /// Whether Docker has firewall rules of its own, by which its published ports bypass the host's.
    #[doc(hidden)]
    fn has_docker_firewall(
        &self,
        _has_published_ports: bool,
    ) -> BoxFuture<'_, Result<bool, String>> {
        Box::pin(async { Ok(true) })
    }

    /// Finds out whether an address could become a floating address. Takes a second.
    #[doc(hidden)]
    fn inspect_address(&self, _address: IpAddr) -> BoxFuture<'_, Result<AddressUse, String>> {
        Box::pin(async { Err("this node can't probe addresses".to_owned()) })
    }

    /// Returns what this node observes of another member. Fails with the reason if this node is in no cluster.
    fn check_peer(&self, peer: NodeId) -> BoxFuture<'_, Result<wire::PeerCheck, String>>;
}

/// Records when images were pulled on this node, for pull policies such as `daily`.
pub trait PullTimes: Send + Sync {
    /// Records that an image was pulled now.
    fn record_pull<'a>(&'a self, image: &'a str) -> BoxFuture<'a, ()>;

    /// When an image was last pulled by this name, if ever.
    fn last_pull<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Option<WallTime>>;
}

/// Reports on this node's published ports.
pub trait Ingress: Send + Sync {
    /// Returns the ports, their backends and their traffic.
    fn status(&self) -> BoxFuture<'_, wire::NodeIngress>;
}

/// Reports on this node's HTTP proxy.
pub trait Http: Send + Sync {
    /// The addresses at which it is configured to listen. There are none if it is disabled.
    fn addresses(&self) -> Vec<SocketAddr>;

    /// The addresses at which another program listens. [`Self::status`] has them only while there are routes.
    fn addresses_used_by_others(&self) -> BoxFuture<'_, Vec<wire::HttpListener>>;

    /// Returns its listeners and its traffic.
    fn status(&self) -> BoxFuture<'_, wire::HttpProxy>;

    /// Returns its last `tail` requests, and with `follow` the further ones. `None`: no proxy runs.
    fn log(
        &self,
        tail: usize,
        follow: bool,
    ) -> BoxFuture<'_, Option<BoxStream<'static, wire::HttpLogEntry>>>;
}

/// This node's part in the links to other clusters.
pub trait Federation: Send + Sync {
    /// The TCP port on which it accepts them while it is a gateway.
    fn port(&self) -> u16;

    /// Its links, if it is a gateway.
    fn gateway(&self) -> Option<wire::Gateway>;

    /// Accepts an invitation for the nodes of this cluster. Returns those of the other one, or the reason for the user.
    fn accept<'a>(
        &'a self,
        invitation: &'a Invitation,
        own: &'a Roster,
    ) -> BoxFuture<'a, Result<Roster, String>>;
}

/// Operations on the cluster's ACME account, which need its key.
pub trait Acme: Send + Sync {
    /// The account, if there is one.
    fn account(&self) -> Result<Option<wire::AcmeAccount>, Refusal>;

    /// Creates an account with its certificate authority, or changes the current one.
    fn register(
        &self,
        registration: Registration,
    ) -> BoxFuture<'_, Result<wire::AcmeAccount, Refusal>>;
}

/// The problems of the cluster, and the channels that are told about them.
pub trait Alerts: Send + Sync {
    /// The problems that this node sees now, the most urgent first.
    fn current(&self) -> Vec<wire::Alert>;

    /// The same problems, with the states of all subjects.
    fn report(&self) -> fizz_alerts::Report {
        self.current().into()
    }

    /// Sends a test message to a channel. The error is the reason why it was not delivered.
    fn test<'a>(&'a self, channel: &'a ChannelName) -> BoxFuture<'a, Result<(), String>>;
}

/// Measures this machine, for the metrics.
pub trait Host: Send + Sync {
    /// Takes the measurements.
    fn measure(&self) -> BoxFuture<'_, HostStatus>;

    /// The ports that the daemon is configured to listen on, without those of the HTTP proxy.
    fn configured_ports(&self) -> Vec<u16> {
        vec![]
    }

    /// Waits until no backup and no copy of a volume has paused containers, and keeps them from that while the guard lives.
    fn lock_pauses(&self) -> BoxFuture<'_, Option<OwnedMutexGuard<()>>> {
        Box::pin(std::future::ready(None))
    }
}

/// Everything that the routes use. Cheap to clone.
#[derive(Clone)]
pub struct DaemonHandle {
    /// Sends requests to the node.
    pub requests: mpsc::Sender<PendingRequest>,
    /// Sends requests about backups of volumes to the daemon.
    pub backup_jobs: mpsc::Sender<BackupJob>,
    /// The snapshots of the node's state.
    pub views: ViewSource,
    /// The event log.
    pub events: Arc<EventLog>,
    /// What this node has recorded.
    pub history: History,
    /// Reads the output that the history does not have yet, if this node records any.
    pub open_runs: Option<OpenRuns>,
    /// The problems of the cluster.
    pub alerts: Arc<dyn Alerts>,
    /// The container runtime.
    pub runtime: Arc<dyn Runtime>,
    /// Finds the host ports and container names that other programs use.
    pub taken_ports_and_names: TakenPortsAndNames,
    /// Encrypts secrets as soon as a request has been read.
    pub seal: Sealer,
    /// Operations on the cluster itself.
    pub cluster: Arc<dyn Cluster>,
    /// Signs the certificates of the cluster's nodes.
    pub authority: Arc<Authority>,
    /// The clocks.
    pub clock: Clock,
    /// The metrics that `/metrics` serves.
    pub metrics: Arc<Metrics>,
    /// Diagnoses this node.
    pub doctor: Arc<dyn Doctor>,
    /// The state of the published ports.
    pub ingress: Arc<dyn Ingress>,
    /// The HTTP proxy.
    pub http: Arc<dyn Http>,
    /// The links to other clusters.
    pub federation: Arc<dyn Federation>,
    /// The ACME account.
    pub acme: Arc<dyn Acme>,
    /// Measures this machine.
    pub host: Arc<dyn Host>,
    /// This node's part of the images that the cluster stores itself, without a registry.
    pub images: NodeImages,
    /// Records when images were pulled.
    pub pull_times: Arc<dyn PullTimes>,
    /// The order of a service's addresses in DNS answers.
    pub address_order: AddressOrder,
}

impl DaemonHandle {
    /// The current snapshot of the node's state.
    pub(super) fn view(&self) -> Arc<NodeView> {
        self.views.latest()
    }
}
