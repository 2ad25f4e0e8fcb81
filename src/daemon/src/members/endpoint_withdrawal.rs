//! Withdraws a container's endpoints before it stops: the node asks all others to stop routing clients to it.

use fizz_model::{ContainerId, NodeId};
use fizz_node::NodeView;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{
    confirmation::{confirm_each, is_in_time},
    peers::Peers,
};
use crate::stream::{Purpose, SecureStream};

/// Requests the withdrawal of this container's endpoints.
#[derive(Serialize, Deserialize)]
struct WithdrawalRequest(u128);

impl Peers {
    /// Waits until neither this node nor any other node that is not dead routes clients to a container.
    pub(crate) async fn withdraw_endpoint(&self, container: ContainerId) {
        let withdrawn = self.until_withdrawn(container);
        let missing = match self.mesh {
            Some(_) => {
                self.confirm_with_all(
                    Purpose::WithdrawEndpoint,
                    &WithdrawalRequest(container.0),
                    withdrawn,
                )
                .await
            }
            // Without a WireGuard mesh, no other node reaches the container.
            None => usize::from(!is_in_time(withdrawn).await),
        };
        if missing != 0 {
            warn!(%container, missing, "stopping the container although some nodes may still route clients to it");
        }
    }

    /// Resolves when neither the mesh, the HTTP proxy nor the relay of this node routes clients to a container. The proxy may
    /// still ask it for a file that another version lacks.
    async fn until_withdrawn(&self, container: ContainerId) {
        if let Some(mesh) = &self.mesh {
            mesh.withdraw_endpoint(container).await;
        }
        let has_no_endpoint = |view: &NodeView| {
            view.state.container(container).is_none_or(|container| !container.may_receive_traffic())
        };
        self.http.wait_until_applied(has_no_endpoint).await;
        self.federation.wait_until_applied(has_no_endpoint).await;
    }
}

/// Serves another node that is about to stop containers.
pub(super) async fn serve(peers: &Peers, stream: SecureStream, node: NodeId) -> Result<(), String> {
    let withdrawn = |request: WithdrawalRequest| peers.until_withdrawn(ContainerId(request.0));
    confirm_each(peers, stream, node, withdrawn).await
}
