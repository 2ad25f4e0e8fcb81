//! Handles to the parts of the daemon that requests to and from other members (the cluster's nodes) need.

use std::sync::Arc;

use fizz_model::{NodeId, NodeState, ServiceKey};
use fizz_node::{Event, Refusal, Request, Response};
use fizz_registry::NodeImages;
use fizz_storage::VolumeStore;
use minisign_verify::PublicKey;
use tokio::sync::{mpsc, oneshot};

use super::cluster_admin::ClusterHandle;
use crate::{
    data::data_watcher::DataWatcher, federation::FederationController, http::HttpController,
    mesh::MeshController,
};

/// The context of requests to and from other members.
#[derive(Clone)]
pub(crate) struct MemberContext {
    /// The node's identity and keys, and the replicated state.
    pub(crate) admin: Arc<ClusterHandle>,
    /// Sends events to this node's state machine.
    pub(crate) events: mpsc::Sender<Event>,
    /// This node's part of the WireGuard mesh, if it has one.
    pub(crate) mesh: Option<MeshController>,
    /// The HTTP proxy of this node.
    pub(crate) http: HttpController,
    /// This node as a gateway to other clusters.
    pub(crate) federation: FederationController,
    /// The volumes and bind-mounted paths of this node.
    pub(crate) volumes: Arc<VolumeStore>,
    /// Checks that they have the data that their records name.
    pub(crate) data: Arc<DataWatcher>,
    /// This node's copies of the images that the cluster stores itself.
    pub(crate) images: NodeImages,
    /// Sends checks to the executor.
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

impl MemberContext {
    /// Sends a request to this node's state machine, and waits for the response.
    pub(crate) async fn ask_local_node(&self, request: Request) -> Result<Response, Refusal> {
        self.admin.ask_local_node(request).await
    }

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

    /// Sends an event to this node's state machine.
    pub(super) async fn send_event(&self, event: Event) {
        // This fails only if the node has stopped.
        let _ = self.events.send(event).await;
    }
}
