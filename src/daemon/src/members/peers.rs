//! This node's side of the requests between members. Each kind of request has its own file.

use std::sync::Arc;

use fizz_model::{NodeId, NodeState, ServiceKey};
use fizz_registry::NodeImages;
use fizz_storage::VolumeStore;
use minisign_verify::PublicKey;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::cluster_admin::ClusterAdmin;
use crate::{
    federation::FederationController, http::HttpController, mesh::MeshController,
    node_handle::NodeHandle, stream::ReusedStreams,
};

/// Sends requests to other members, and answers theirs. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Peers {
    pub(crate) admin: Arc<ClusterAdmin>,
    pub(crate) node: NodeHandle,
    pub(crate) mesh: Option<MeshController>,
    pub(crate) http: HttpController,
    pub(crate) federation: FederationController,
    pub(crate) volumes: Arc<VolumeStore>,
    pub(crate) images: NodeImages,
    /// This node's part of the lock for the creation of backup repositories.
    pub(crate) creation_mutex: Arc<Mutex<()>>,
    /// The streams of confirmations.
    pub(crate) reused_streams: Arc<ReusedStreams>,
    /// The executor answers these.
    pub(crate) start_checks: mpsc::Sender<StartCheck>,
}

/// Asks whether this node could start a service.
pub(crate) struct StartCheck {
    pub(crate) service: ServiceKey,
    /// The volumes and paths that the node would get first.
    pub(crate) data: Vec<String>,
    /// Gets the reason if it could not.
    pub(crate) reply: oneshot::Sender<Result<(), String>>,
}

impl Peers {
    /// The public keys of which one must have signed the binary of an upgrade. If there are none, no signature is
    /// needed.
    pub(crate) fn trusted_keys(&self) -> &[PublicKey] {
        &self.admin.config().upgrades.trusted_keys
    }

    /// The other members that are not known to be dead.
    pub(super) fn living_members(&self) -> Vec<NodeId> {
        let view = self.admin.view();
        let members = view.cluster.iter().flat_map(|cluster| &cluster.members);
        let living = members.filter(|(_, member)| match member.state {
            NodeState::Alive | NodeState::Unreachable => true,
            NodeState::Joining | NodeState::Dead | NodeState::Left | NodeState::JoinFailed => false,
        });
        living.map(|(id, _)| *id).filter(|id| *id != view.me).collect()
    }
}
