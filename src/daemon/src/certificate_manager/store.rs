//! The cluster's certificates and its ACME account, as orders and the API read and change them.

use std::sync::Arc;

use fizz_certificates::{Bundle, acme::Account};
use fizz_cluster::state::{CertificateId, SecretPath};
use fizz_node::{CertificateRequest, Refusal, Request};
use fizz_runtime::Runtime;
use zeroize::Zeroizing;

use crate::{
    clock::Clock, members::Peers, node_handle::NodeHandle, services::Services,
    shared_vault::SharedVault,
};

pub(crate) struct CertificateStore {
    pub(super) node: NodeHandle,
    /// Confirms that all proxies know of an order.
    pub(super) peers: Peers,
    pub(super) vault: Arc<SharedVault>,
    /// Has the logs of the jobs that set DNS records.
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) clock: Clock,
}

impl CertificateStore {
    pub(crate) fn new(services: &Services) -> Self {
        Self {
            node: services.node.clone(),
            peers: services.peers.clone(),
            vault: Arc::clone(&services.vault),
            runtime: Arc::clone(&services.runtime),
            clock: services.clock,
        }
    }

    /// Sends a request about certificates to this node's state machine.
    pub(super) async fn request(&self, request: CertificateRequest) -> Result<(), Refusal> {
        self.node.request(Request::Certificate(Box::new(request))).await.map(drop)
    }

    /// The cluster's ACME account, if it has one.
    pub(super) fn stored_account(&self) -> Result<Option<Account>, String> {
        self.open(&SecretPath::AcmeAccount)?.map(|json| Account::from_json(&json)).transpose()
    }

    /// A stored certificate with its key.
    pub(super) fn stored_bundle(&self, key: &CertificateId) -> Result<Option<Bundle>, String> {
        self.open(&SecretPath::Certificate(key.clone()))?
            .map(|pem| Bundle::from_bytes(&pem))
            .transpose()
    }

    fn open(&self, path: &SecretPath) -> Result<Option<Zeroizing<Vec<u8>>>, String> {
        self.vault.open_stored(&self.node.view(), path).map_err(|error| error.to_string())
    }
}
