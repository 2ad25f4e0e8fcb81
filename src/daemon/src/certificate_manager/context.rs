//! The parts of the daemon that certificate orders and the ACME account need.

use std::sync::Arc;

use fizz_certificates::{Bundle, acme::Account};
use fizz_cluster::state::{CertificateId, SecretPath};
use fizz_node::{CertificateRequest, NodeView, Refusal, Request};
use fizz_runtime::Runtime;
use tokio::sync::watch;
use zeroize::Zeroizing;

use crate::{clock::Clock, members::MemberContext, shared_vault::SharedVault};

/// The parts of the daemon that certificate orders and the ACME account need.
pub(crate) struct CertificateContext {
    /// Sends requests to this node's state machine and to other nodes.
    pub(crate) daemon: MemberContext,
    /// The latest snapshot of this node's state.
    pub(crate) views: watch::Receiver<Arc<NodeView>>,
    /// Encrypts and decrypts the stored private keys.
    pub(crate) vault: Arc<SharedVault>,
    /// Provides the logs of jobs for DNS records.
    pub(crate) runtime: Arc<dyn Runtime>,
    /// The daemon's clock.
    pub(crate) clock: Clock,
}

impl CertificateContext {
    pub(super) fn view(&self) -> Arc<NodeView> {
        self.views.borrow().clone()
    }

    /// Sends a request about certificates to this node's state machine.
    pub(super) async fn request(&self, request: CertificateRequest) -> Result<(), Refusal> {
        self.daemon.ask_local_node(Request::Certificate(Box::new(request))).await.map(drop)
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
        self.vault.open_stored(&self.view(), path).map_err(|error| error.to_string())
    }
}
