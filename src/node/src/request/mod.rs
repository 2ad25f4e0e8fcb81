//! The requests to a node, from users and from the daemon's own tasks.

pub(super) mod certificate;
pub(super) mod project;
pub(super) mod upgrade;
pub(super) mod volume;

use std::{collections::BTreeMap, net::SocketAddr};

use fizz_cluster::{
    gossip::{Epoch, Key},
    state::{Admission, Availability, GrantRecord, SealedSecret, SecretPath, WriterId},
};
use fizz_model::{
    ContainerId, GrantName, NodeId, NodeName, ProjectName, SecretsLockId, ServiceKey, ServiceName,
};
use zeroize::Zeroizing;

use super::{
    CertificateRequest, DeployRequest, DownRequest, MigrateToOverlayRequest, RollbackRequest,
    RolloutVerb, RotateSecretRequest, RunRequest, ServiceVerb, UpgradeRequest, VolumeRequest,
};

/// The id of a request, which the daemon assigns to match the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId(pub u64);

/// A request of a user or a tool. Reads need no request: see [`crate::NodeView`].
#[derive(Clone, Debug)]
pub enum Request {
    /// Deploy a project.
    Deploy(Box<DeployRequest>),
    /// Remove a deployment, or some of its services.
    Down(DownRequest),
    /// Start, stop, restart, kill, remove or scale services. An empty list means all services of the project.
    Services(ProjectName, Vec<ServiceName>, ServiceVerb),
    /// Pause, resume or abort rollouts, or promote their canaries. An empty list means all services of the project.
    Rollout(ProjectName, Vec<ServiceName>, RolloutVerb),
    /// Roll back a deployment.
    Rollback(Box<RollbackRequest>),
    /// Change a deployment's networks to overlay networks, which span the nodes.
    Migrate(MigrateToOverlayRequest),
    /// Explain the placement of a service's replicas.
    Explain(ServiceKey),
    /// Move replicas to nodes that have fewer than their share, such as new ones.
    Rebalance {
        /// Only return the planned moves.
        dry_run: bool,
    },
    /// Cordon, drain or uncordon this node.
    SetAvailability(Availability),
    /// Create a one-off container of a service (`fizz run`).
    Run(Box<RunRequest>),
    /// Start a one-off container that has waited for a client to attach ([`RunRequest::waits_for_attach`]).
    StartAttached(ContainerId),
    /// Remove a one-off container, or one that has exited.
    Remove {
        /// The container's id.
        container: ContainerId,
        /// Remove it even if it runs.
        force: bool,
        /// Remove its anonymous volumes, too.
        volumes: bool,
    },
    /// Accept a node's request to join the cluster.
    Admit(Box<AdmitNodeRequest>),
    /// Admit a node again whose data directory was restored from a backup. Its writes have this new id.
    Readmit(NodeId, WriterId),
    /// Remove a node from the cluster.
    RemoveNode {
        /// The node's id.
        node: NodeId,
        /// Remove it even if it is alive.
        force: bool,
        /// Rotate the cluster key with the removal, so that the node does not have the new key.
        rotation: Option<Box<KeyRotation>>,
    },
    /// Rotate the cluster key.
    Rotate(Box<KeyRotation>),
    /// Store an encrypted secret, or remove it.
    PutSecret(SecretPath, Option<SealedSecret>),
    /// Give a secret a new value, and roll out the services that mount it.
    RotateSecret(Box<RotateSecretRequest>),
    /// Lock the cluster's secrets with a new key that is on no disk, as Swarm's autolock does, or remove the lock.
    LockSecrets(Box<LockRequest>),
    /// Give this node the key of the lock on the cluster's secrets, which was combined from users' Shamir shares.
    UnlockSecrets(SecretsLockId, Key),
    /// Set labels of this node. `None` removes a label.
    SetLabels(BTreeMap<String, Option<String>>),
    /// Report that a volume was removed from this node.
    VolumeRemoved(String),
    /// Move a volume to another node, or report on a task that copies or restores one.
    Volume(Box<VolumeRequest>),
    /// Start or control an upgrade of Fizz on all nodes, or report the progress of this node.
    Upgrade(Box<UpgradeRequest>),
    /// Store the grant (permissions) of a new access token.
    CreateGrant(GrantName, Box<GrantRecord>),
    /// Revoke an access token.
    RevokeGrant(GrantName),
    /// Change the HTTP proxy's certificates, or report the progress of an ACME order.
    Certificate(Box<CertificateRequest>),
    /// Leave the cluster.
    Leave,
}

impl Request {
    /// Whether it changes the replicated state, so that it needs a disk that accepts writes.
    #[must_use]
    pub fn is_mutation(&self) -> bool {
        match self {
            Self::Deploy(request) => !request.dry_run,
            Self::Rollback(request) => !request.dry_run,
            Self::Migrate(request) => !request.dry_run,
            Self::Rebalance { dry_run } => !dry_run,
            Self::RotateSecret(request) => !request.dry_run,
            Self::Volume(request) => request.is_mutation(),
            Self::Down(_)
            | Self::Services(..)
            | Self::Rollout(..)
            | Self::SetAvailability(_)
            | Self::Run(_)
            | Self::Remove { .. }
            | Self::RemoveNode { .. }
            | Self::Rotate(_)
            | Self::PutSecret(..)
            | Self::SetLabels(_)
            | Self::Admit(_)
            | Self::Readmit(..)
            | Self::Upgrade(_)
            | Self::CreateGrant(..)
            | Self::RevokeGrant(_)
            | Self::Certificate(_)
            | Self::LockSecrets(_)
            | Self::Leave => true,
            Self::Explain(_)
            | Self::StartAttached(_)
            | Self::VolumeRemoved(_)
            | Self::UnlockSecrets(..) => false,
        }
    }

    /// Whether it only stops or removes something. Such a request is accepted even if the disk has too little free
    /// space for other changes.
    #[must_use]
    pub fn is_removal(&self) -> bool {
        match self {
            Self::Down(_)
            | Self::Remove { .. }
            | Self::PutSecret(_, None)
            | Self::RevokeGrant(_) => true,
            Self::Services(_, _, verb) => match verb {
                ServiceVerb::Stop(_) | ServiceVerb::Kill(_) | ServiceVerb::Remove { .. } => true,
                ServiceVerb::Start | ServiceVerb::Restart { .. } | ServiceVerb::Scale(_) => false,
            },
            Self::Deploy(_)
            | Self::Rollout(..)
            | Self::Rollback(_)
            | Self::Migrate(_)
            | Self::Explain(_)
            | Self::Rebalance { .. }
            | Self::SetAvailability(_)
            | Self::Run(_)
            | Self::StartAttached(_)
            | Self::Admit(_)
            | Self::Readmit(..)
            | Self::RemoveNode { .. }
            | Self::Rotate(_)
            | Self::PutSecret(_, Some(_))
            | Self::RotateSecret(_)
            | Self::SetLabels(_)
            | Self::VolumeRemoved(_)
            | Self::Volume(_)
            | Self::Upgrade(_)
            | Self::CreateGrant(..)
            | Self::Certificate(_)
            | Self::LockSecrets(_)
            | Self::UnlockSecrets(..)
            | Self::Leave => false,
        }
    }

    /// Whether it is a user's change. Concurrent changes of users are ordered by their timestamps, so this node needs a
    /// correct clock.
    #[must_use]
    pub fn is_user_change(&self) -> bool {
        match self {
            Self::Upgrade(request) => request.is_user_change(),
            Self::Volume(request) => request.is_user_change(),
            Self::Certificate(request) => request.is_user_change(),
            Self::Deploy(_)
            | Self::Down(_)
            | Self::Services(..)
            | Self::Rollout(..)
            | Self::Rollback(_)
            | Self::Migrate(_)
            | Self::Rebalance { .. }
            | Self::SetAvailability(_)
            | Self::Run(_)
            | Self::Remove { .. }
            | Self::RemoveNode { .. }
            | Self::Rotate(_)
            | Self::PutSecret(..)
            | Self::RotateSecret(_)
            | Self::SetLabels(_)
            | Self::LockSecrets(_)
            | Self::CreateGrant(..) => true,
            // A wrong clock must not keep a token valid. The removal is ordered after the grant even then.
            Self::RevokeGrant(_)
            | Self::Explain(_)
            | Self::StartAttached(_)
            | Self::Admit(_)
            | Self::Readmit(..)
            | Self::VolumeRemoved(_)
            | Self::UnlockSecrets(..)
            | Self::Leave => false,
        }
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
    /// The key's epoch (generation), which follows the newest one.
    pub epoch: Epoch,
    /// The key, which the daemon has already stored on disk.
    pub key: Key,
    /// The encrypted key for each other node.
    pub wrapped: BTreeMap<NodeId, SealedSecret>,
}
