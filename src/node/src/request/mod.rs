//! The requests to a node, from users and from the daemon's own tasks.

pub(super) mod certificate;
pub(super) mod channel;
pub(super) mod dns;
pub(super) mod federation;
pub(super) mod project;
pub(super) mod reboot;
pub(super) mod record;
pub(super) mod source;
pub(super) mod upgrade;
pub(super) mod volume;

use std::{collections::BTreeMap, net::SocketAddr};

use fizz_cluster::{
    gossip::{Epoch, Key},
    state::{
        Admission, Availability, Change, GrantRecord, IdentityProviderRecord, SealedSecret,
        SecretPath, WriterId,
    },
};
use fizz_model::{
    ContainerId, GrantName, NodeId, NodeName, ProjectName, SecretsLockId, ServiceKey, ServiceName,
};
use zeroize::Zeroizing;

use super::{
    CertificateRequest, ChannelAction, ChannelRequest, DeployRequest, DownRequest,
    FederationRequest, MigrateToMeshRequest, RollbackRequest, RolloutVerb, RotateSecretRequest,
    RunRequest, ServiceVerb, UpgradeRequest, VolumeRequest,
};
use dns::DnsRequest;
use reboot::{MachineReport, RebootRequest};
use record::RecordRequest;
use source::{PreviewStep, SourceRequest};

/// The id of a request, which the daemon assigns to match the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// The conditions under which a node accepts a request. The methods of [`Request`] with these names explain them.
struct Rules {
    is_mutation: bool,
    is_removal: bool,
    is_user_change: bool,
}

const NO_WRITE: Rules = Rules { is_mutation: false, is_removal: false, is_user_change: false };
const WRITE: Rules = Rules { is_mutation: true, ..NO_WRITE };
const USER_CHANGE: Rules = Rules { is_user_change: true, ..WRITE };
const USER_REMOVAL: Rules = Rules { is_removal: true, ..USER_CHANGE };
/// A wrong clock must not keep a record such as an access token valid. The removal is ordered after it even then.
const REVOCATION: Rules = Rules { is_removal: true, ..WRITE };

/// Declares [`Request`]. Each row has a variant and its [`Rules`], which may use the variant's fields by their names.
macro_rules! requests {
    ($(
        $(#[$doc:meta])*
        $Variant:ident
        $(($($item:ident: $Item:ty),*))?
        $({ $($(#[$field_doc:meta])* $field:ident: $Field:ty,)* })?
        => $rules:expr,
    )*) => {
        /// A request of a user or a tool. Reads need no request: see [`crate::NodeView`].
        #[derive(Clone, Debug)]
        pub enum Request {
            $($(#[$doc])* $Variant $(($($Item),*))? $({ $($(#[$field_doc])* $field: $Field,)* })?,)*
        }

        impl Request {
            #[allow(unused_variables, reason = "most rules do not depend on the fields")]
            fn rules(&self) -> Rules {
                match self { $(Self::$Variant $(($($item),*))? $({ $($field),* })? => $rules,)* }
            }
        }
    };
}

requests! {
    /// Deploy a project.
    Deploy(request: Box<DeployRequest>) => USER_CHANGE,
    /// Remove a deployment, or some of its services.
    Down(request: DownRequest) => USER_REMOVAL,
    /// Start, stop, restart, kill, remove or scale services. An empty list means all services of the project.
    Services(project: ProjectName, services: Vec<ServiceName>, verb: ServiceVerb) =>
        Rules { is_removal: verb.is_removal(), ..USER_CHANGE },
    /// Pause, resume or abort rollouts, or promote their canaries. An empty list means all services of the project.
    Rollout(project: ProjectName, services: Vec<ServiceName>, verb: RolloutVerb) => USER_CHANGE,
    /// Roll back a deployment.
    Rollback(request: Box<RollbackRequest>) => USER_CHANGE,
    /// Roll back a deployment, and return its data to the snapshot from the end of that version.
    RollbackWithData(request: Box<RollbackRequest>) => USER_CHANGE,
    /// Move a deployment's networks to the mesh, which spans the nodes.
    Migrate(request: MigrateToMeshRequest) => USER_CHANGE,
    /// Explain the placement of a service's replicas.
    Explain(service: ServiceKey) => NO_WRITE,
    /// Plan what scaling a service to this number of replicas would do to data.
    PlanScale(service: ServiceKey, replicas: u32) => NO_WRITE,
    /// Move replicas to nodes that have fewer than their share, such as new ones.
    Rebalance {
        /// Only return the planned moves.
        dry_run: bool,
    } => USER_CHANGE,
    /// Cordon, drain or uncordon this node.
    SetAvailability(availability: Availability) => USER_CHANGE,
    /// Create a one-off container of a service (`fizz run`).
    Run(request: Box<RunRequest>) => USER_CHANGE,
    /// Start a one-off container that has waited for a client to attach ([`RunRequest::waits_for_attach`]).
    StartAttached(container: ContainerId) => NO_WRITE,
    /// Ask whether these containers of this node may be paused now. The members of a group wait for their turn, so the
    /// request is refused until it has come.
    Pause(containers: Vec<fizz_model::RuntimeId>) => NO_WRITE,
    /// Remove a one-off container, or one that has exited.
    Remove {
        /// The container's id.
        container: ContainerId,
        /// Remove it even if it runs.
        force: bool,
        /// Remove its anonymous volumes, too.
        volumes: bool,
    } => USER_REMOVAL,
    /// Accept a node's request to join the cluster.
    Admit(request: Box<AdmitNodeRequest>) => WRITE,
    /// Admit a node again whose data directory was restored from a backup. Its writes have this new id.
    Readmit(node: NodeId, writer: WriterId) => WRITE,
    /// Tell what a member that tries to reconnect needs to be heard again.
    ExamineLockout(node: NodeId, standing: Box<crate::Standing>) => NO_WRITE,
    /// Remove a node from the cluster.
    RemoveNode {
        /// The node's id.
        node: NodeId,
        /// Remove it even if it is alive.
        force: bool,
        /// Rotate the cluster key with the removal, so that the node does not have the new key.
        rotation: Option<Box<KeyRotation>>,
    } => USER_CHANGE,
    /// Rotate the cluster key.
    Rotate(rotation: Box<KeyRotation>) => USER_CHANGE,
    /// Store an encrypted secret, or remove it.
    PutSecret(path: SecretPath, secret: Option<SealedSecret>) =>
        if secret.is_some() { USER_CHANGE } else { USER_REMOVAL },
    /// Store a generated secret for a project, unless the project has one with this name.
    GenerateSecret(project: ProjectName, name: fizz_model::SecretName, secret: SealedSecret) => USER_CHANGE,
    /// Give a secret a new value, and roll out the services that mount it.
    RotateSecret(request: Box<RotateSecretRequest>) => USER_CHANGE,
    /// Lock the cluster's secrets with a new key that is on no disk, as Swarm's autolock does, or remove the lock.
    LockSecrets(request: Box<LockRequest>) => USER_CHANGE,
    /// Give this node the key of the lock on the cluster's secrets, which was combined from users' Shamir shares.
    UnlockSecrets(lock: SecretsLockId, key: Key) => NO_WRITE,
    /// Set labels of this node. `None` removes a label.
    SetLabels(labels: BTreeMap<String, Option<String>>) => USER_CHANGE,
    /// Report that a volume was removed from this node.
    VolumeRemoved(volume: String) => NO_WRITE,
    /// Move a volume to another node, or report on a task that copies or restores one.
    Volume(request: Box<VolumeRequest>) =>
        Rules { is_mutation: request.is_mutation(), is_removal: false, is_user_change: request.is_user_change() },
    /// Start or control an upgrade of Fizz on all nodes, or report the progress of this node.
    Upgrade(request: Box<UpgradeRequest>) => Rules { is_user_change: request.is_user_change(), ..WRITE },
    /// Write or remove a record that users manage by its name.
    Record(request: Box<RecordRequest>) => if request.change.is_removal() {
        REVOCATION
    } else if matches!(request.change, Change::Claim(..)) {
        // Only its node writes a claim, so the node's clock does not matter.
        WRITE
    } else {
        USER_CHANGE
    },
    /// Store the grant of a new access token. Short for [`RecordRequest::grant`].
    CreateGrant(name: GrantName, grant: Box<GrantRecord>) => USER_CHANGE,
    /// Revoke an access token. Short for [`RecordRequest::grant`].
    RevokeGrant(name: GrantName) => REVOCATION,
    /// Set the console's identity provider with its client secret, or remove both.
    SetIdentityProvider(provider: Option<Box<(IdentityProviderRecord, SealedSecret)>>) =>
        if provider.is_some() { USER_CHANGE } else { REVOCATION },
    /// Change the HTTP proxy's certificates, or report the progress of an ACME order.
    Certificate(request: Box<CertificateRequest>) => Rules { is_user_change: request.is_user_change(), ..WRITE },
    /// Add or remove a notification channel, or report an attempt to send to it.
    Channel(request: Box<ChannelRequest>) => match request.action {
        ChannelAction::Add(..) => USER_CHANGE,
        ChannelAction::Remove => REVOCATION,
        ChannelAction::Delivered(_) | ChannelAction::Failed(_) => WRITE,
    },
    /// Add or remove a federated cluster, or report as a gateway.
    Federation(request: Box<FederationRequest>) => match **request {
        FederationRequest::Add(..) => USER_CHANGE,
        FederationRequest::Remove(_) => REVOCATION,
        FederationRequest::Accepted(..) | FederationRequest::Roster(..) | FederationRequest::Gateway(_) => WRITE,
    },
    /// Change the provider of a DNS zone, or report an update of the zone.
    Dns(zone: fizz_model::HostName, request: Box<DnsRequest>) => match **request {
        DnsRequest::Add(..) | DnsRequest::Adopt(_) => USER_CHANGE,
        DnsRequest::Remove => REVOCATION,
        DnsRequest::Updated(..) | DnsRequest::Failed { .. } => WRITE,
    },
    /// Start or abort a rolling reboot, or take this node's next step in it.
    Reboot(request: Box<RebootRequest>) => match **request {
        RebootRequest::Start(_) => USER_CHANGE,
        RebootRequest::Abort => REVOCATION,
        // A node whose disk is full must not go on, but must start its containers again.
        RebootRequest::Step(MachineReport { failure: None, .. }) => WRITE,
        RebootRequest::Check | RebootRequest::Step(_) => NO_WRITE,
    },
    /// Change the source or the variables of a project, or report on its automatic deployment.
    Source(project: ProjectName, request: Box<SourceRequest>) => match **request {
        SourceRequest::Remove | SourceRequest::Pause(true) => REVOCATION,
        SourceRequest::Preview(PreviewStep::End) => REVOCATION,
        SourceRequest::Progress(_)
        | SourceRequest::Branches(_)
        | SourceRequest::Preview(_)
        | SourceRequest::Copy(_)
        | SourceRequest::Copied(..) => WRITE,
        SourceRequest::Set { .. }
        | SourceRequest::Pause(false)
        | SourceRequest::Sync { .. }
        | SourceRequest::Approve(_)
        | SourceRequest::Refresh
        | SourceRequest::Variables(..)
        | SourceRequest::FailRollout(..) => USER_CHANGE,
    },
    /// Leave the cluster.
    Leave => WRITE,
    /// Check a request as if it were carried out, and return its writes. Nothing changes.
    Rehearse(request: Box<Request>) => request.rules(),
}

impl Request {
    /// Whether it changes the replicated state, so that it needs a disk that accepts writes.
    #[must_use]
    pub fn is_mutation(&self) -> bool {
        self.rules().is_mutation
    }

    /// Whether it only stops or removes something. Such a request is accepted even if the disk has too little free
    /// space for other changes.
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.rules().is_removal
    }

    /// Whether it is a user's change. Concurrent changes of users are ordered by their timestamps, so this node needs a
    /// correct clock.
    #[must_use]
    pub fn is_user_change(&self) -> bool {
        self.rules().is_user_change
    }
}

/// The admission of a node to the cluster.
#[derive(Clone, Debug)]
pub struct AdmitNodeRequest {
    /// The node's id.
    pub node: NodeId,
    /// The node's name.
    pub name: NodeName,
    /// The node's version of Fizz.
    pub version: String,
    /// The id that the node's writes to the replicated state carry.
    pub writer: WriterId,
    /// The node's public key (a recipient of age-encryption.org), for which the cluster's keys are encrypted.
    pub age_recipient: String,
    /// The address at which the node listens.
    pub address: SocketAddr,
    /// Who admitted the node, and how.
    pub admission: Admission,
}

/// A new lock for the cluster's secrets, or the removal of their lock.
#[derive(Clone)]
pub struct LockRequest {
    /// The new lock's key.
    pub key: Key,
    /// Whether secrets are locked with the key. If not, the lock is removed.
    pub is_locked: bool,
    /// The private key (an age identity) that decrypts the secrets.
    pub identity: Zeroizing<String>,
}

impl std::fmt::Debug for LockRequest {
    /// Never shows the key.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LockRequest(is_locked: {})", self.is_locked)
    }
}

/// A new cluster key, encrypted for each node that must get it.
#[derive(Clone, Debug)]
pub struct KeyRotation {
    /// The key's epoch, which follows the newest one.
    pub epoch: Epoch,
    /// The key, which the daemon has already stored on disk.
    pub key: Key,
    /// The encrypted key for each other node.
    pub wrapped: BTreeMap<NodeId, SealedSecret>,
}
