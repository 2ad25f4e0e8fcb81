//! Confirms with all members that they know this node's claim on the ACME order of a certificate. A certificate
//! authority may send its challenge to any node, so the HTTP proxies of all must be able to answer it first.

use fizz_cluster::{
    state::{CertificateId, OrderAttempt, SecretPath},
    topology::deployed_routes,
};
use fizz_model::{HostName, NodeId};
use fizz_node::NodeView;
use serde::{Deserialize, Serialize};
use tracing::warn;

use super::{confirmation::confirm_each, peers::Peers};
use crate::stream::{Purpose, SecureStream};

/// A claim, and the account that it orders with.
#[derive(Serialize, Deserialize)]
struct ClaimRequest {
    host: String,
    /// The claim's node, its start, and the digest of its challenge.
    attempt: (u128, u64, Option<[u8; 32]>),
    /// The version of the account's secret.
    account: Option<u128>,
}

fn encode_attempt(attempt: OrderAttempt) -> (u128, u64, Option<[u8; 32]>) {
    (attempt.node.0, attempt.started.0, attempt.tls_alpn)
}

fn account_version(view: &NodeView) -> Option<u128> {
    view.state.secrets().get(&SecretPath::AcmeAccount).map(|sealed| sealed.version().0)
}

impl ClaimRequest {
    /// Whether a view (a snapshot of a node's state) has the claim, its account and a route for its host.
    fn is_known_in(&self, view: &NodeView) -> bool {
        let Ok(host) = self.host.parse() else { return false };
        let record = view.state.certificates().get(&CertificateId::managed(&host));
        record.and_then(|record| record.attempt).map(encode_attempt) == Some(self.attempt)
            && account_version(view) == self.account
            && (view.state.console().is_some_and(|console| console.host == host)
                || deployed_routes(&view.projects)
                    .iter()
                    .any(|deployed| deployed.route.host.as_ref() == Some(&host)))
    }
}

impl Peers {
    /// Waits until the proxies of all living nodes can answer the challenge of this node's order.
    pub(crate) async fn confirm_order(&self, host: &HostName, attempt: OrderAttempt) {
        let account = account_version(&self.admin.view());
        let request =
            ClaimRequest { host: host.to_string(), attempt: encode_attempt(attempt), account };
        let applied = self.http.wait_until_applied(|view| request.is_known_in(view));
        let missing = self.confirm_with_all(Purpose::ConfirmOrder, &request, applied).await;
        if missing != 0 {
            warn!(%host, missing, "some nodes did not confirm the claim on a certificate order");
        }
    }
}

/// Serves a member that is about to order a certificate.
pub(super) async fn serve(peers: &Peers, stream: SecureStream, node: NodeId) -> Result<(), String> {
    confirm_each(peers, stream, node, |request: ClaimRequest| until_known(peers, request)).await
}

async fn until_known(peers: &Peers, request: ClaimRequest) {
    peers.http.wait_until_applied(|view| request.is_known_in(view)).await;
}
