//! Administration of the cluster by this node: its identity and keys, requests of users, and encrypted TCP streams to
//! other members.

mod backup;
mod leaving;
mod locate;
mod lock;
mod binaries;
mod requests;
mod tokens;

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use fizz_api::MemberStream;
use fizz_cluster::{
    gossip::{ClusterHash, Epoch, Key, Keyring, reconnect_key},
    secrets::{self, Share, Vault, VaultError},
    state::{ClusterState, SealedSecret, SecretPath},
    topology::is_behind_nat,
};
use fizz_model::{ClusterId, Millis, NodeId};
use fizz_node::{NodeView, Request};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use crate::{
    clock::Clock,
    config::Config,
    identity::Identity,
    node_handle::NodeHandle,
    persistence::data_directory::DataDirectory,
    shared_vault::SharedVault,
    store::{Credentials, Store, StoreError},
    stream::{
        self, Credential, DialError, DialProblem, Preamble, Purpose, Refusal as StreamRefusal,
        SecureStream,
    },
    tasks::{self, Tasks},
};

/// The limit of concurrent requests for this node to leave.
const LEAVE_REQUESTS_MAX: usize = 4;

/// The node's identity and keys, and everything that operations on the cluster need.
#[derive(Clone)]
pub(crate) struct ClusterAdmin {
    config: Config,
    identity: Arc<Identity>,
    /// Decrypts the keys that other members have wrapped (encrypted) for this node.
    node_vault: Arc<Vault>,
    /// Encrypts and decrypts the cluster's secrets.
    vault: Arc<SharedVault>,
    authority_key: Zeroizing<[u8; 32]>,
    /// The Shamir shares that people have entered so far, to unlock the cluster's secrets after `fizz secret lock`.
    shares: Arc<Mutex<Vec<Share>>>,
    store: Arc<Store>,
    credentials: Option<Credentials>,
    node: NodeHandle,
    clock: Clock,
    restart: CancellationToken,
    tasks: Tasks,
}

impl ClusterAdmin {
    pub(crate) fn new(
        config: &Config,
        data: &DataDirectory,
        node: NodeHandle,
        clock: Clock,
        tasks: &Tasks,
    ) -> Self {
        Self {
            config: config.clone(),
            identity: Arc::clone(&data.identity),
            node_vault: Arc::clone(&data.node_vault),
            vault: Arc::clone(&data.vault),
            authority_key: data.authority_key.clone(),
            shares: Arc::default(),
            store: Arc::clone(&data.store),
            credentials: data.credentials.clone(),
            node,
            clock,
            restart: CancellationToken::new(),
            tasks: tasks.group(LEAVE_REQUESTS_MAX),
        }
    }

    /// Cancelled when the node must restart.
    pub(crate) fn restart_requested(&self) -> CancellationToken {
        self.restart.clone()
    }

    pub(super) fn identity(&self) -> &Identity {
        &self.identity
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(super) fn node(&self) -> &NodeHandle {
        &self.node
    }

    pub(super) fn clock(&self) -> Clock {
        self.clock
    }

    pub(super) fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    pub(super) fn recipient(&self) -> String {
        self.node_vault.recipient()
    }

    /// The content of the file `secrets.key` of a joining node. It has the vault's identity only if the secrets are not
    /// locked.
    pub(super) fn stored_vault(&self) -> Result<Zeroizing<String>, VaultError> {
        if secrets::current_lock(&self.state()).is_some() {
            return Ok(secrets::text_without_secrets_key(&self.authority_key));
        }
        Ok(self.vault.get()?.identity())
    }

    pub(super) fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.node.views.borrow().state)
    }

    /// Whether the state has writes that are not durable. See [`Store::has_uncommitted_view`].
    pub(super) fn has_uncommitted_view(&self) -> bool {
        self.store.has_uncommitted_view()
    }

    pub(super) fn cluster_hash(&self) -> ClusterHash {
        ClusterHash::from_cluster(
            self.credentials.as_ref().map_or(ClusterId(0), |credentials| credentials.id),
        )
    }

    /// The current keys of the cluster.
    pub(super) fn keys(&self) -> Keyring {
        let view = self.node.views.borrow();
        let keys = view.cluster.as_ref().map(|cluster| &cluster.keys);
        keys.cloned()
            .or_else(|| self.credentials.as_ref().map(|credentials| credentials.keys.clone()))
            .unwrap_or_else(|| Keyring::new(Epoch(0), Key::default()))
    }

    /// Whether a node was admitted and has not left.
    pub(super) fn is_admitted(&self, node: NodeId) -> bool {
        self.state().is_admitted(node)
    }

    /// The pre-shared key for a stream that another node opens, chosen by the stream's unencrypted header (`preamble`).
    /// A node that is no member yet must know a secret of the newest epoch.
    pub(super) fn psk(&self, preamble: &Preamble) -> Result<Key, StreamRefusal> {
        if preamble.reconnects_by_own_key() {
            let is_own = preamble.credential.cluster() == self.cluster_hash();
            return if is_own {
                Ok(self.reconnect_key())
            } else {
                Err(StreamRefusal::OtherCluster)
            };
        }
        let keys = self.keys();
        let is_stale = match preamble.credential {
            Credential::Token(fields) => fields.epoch != keys.newest(),
            Credential::Secret { epoch, .. } => epoch != keys.newest(),
            Credential::Member { .. } => false,
        };
        let key = preamble.credential.psk(self.cluster_hash(), &keys)?;
        if is_stale { Err(StreamRefusal::UnknownEpoch) } else { Ok(key) }
    }

    /// The key with which a member opens a stream to reconnect.
    pub(super) fn reconnect_key(&self) -> Key {
        reconnect_key(&self.authority_key)
    }

    /// Restarts the node with a higher incarnation than this one.
    pub(super) async fn restart_above(&self, incarnation: u32) -> Result<(), String> {
        self.with_store(move |store| store.skip_incarnations(incarnation)).await?;
        tracing::info!("restarting the node, as the other nodes know a later run of it");
        self.restart.cancel();
        Ok(())
    }

    /// For how long the disk has not finished a write, if that is too long.
    pub(crate) fn disk_stall(&self) -> Option<Millis> {
        self.store.stall()
    }

    /// The newest key that both this node and another member have.
    fn stream_key(&self, member: NodeId) -> (Epoch, Option<Key>) {
        let keys = self.keys();
        let view = self.node.views.borrow();
        let cluster = view.cluster.as_ref();
        let epoch = cluster.map_or_else(|| keys.newest(), |cluster| cluster.epoch_with(member));
        (epoch, keys.stream_key(epoch))
    }

    /// Decrypts one of the cluster's keys, and stores it.
    pub(super) async fn unwrap_key(
        &self,
        epoch: Epoch,
        sealed: &SealedSecret,
    ) -> Result<Key, String> {
        let path = SecretPath::ClusterKey(epoch.0, self.identity.id());
        let key_bytes = self.node_vault.open(&path, sealed).map_err(|error| error.to_string())?;
        let key_bytes: [u8; 32] =
            key_bytes.as_slice().try_into().map_err(|_| "the key has the wrong length")?;
        let key = Zeroizing::new(key_bytes);
        self.store_key(epoch, &key).await.map(|()| key)
    }

    /// Encrypts one of the cluster's keys for a member, and stores it in the replicated state.
    pub(super) async fn wrap_key(
        &self,
        epoch: Epoch,
        node: NodeId,
        age_recipient: &str,
    ) -> Result<(), String> {
        let keys = self.keys();
        let key_bytes = keys.get(epoch).ok_or("this node does not have the key")?;
        let path = SecretPath::ClusterKey(epoch.0, node);
        let sealed = self.node_vault.seal_for(age_recipient, &path, &**key_bytes);
        let sealed = sealed.map_err(|error| error.to_string())?;
        let stored = self.node.request(Request::PutSecret(path, Some(sealed))).await;
        stored.map(drop).map_err(|refusal| refusal.to_string())
    }

    /// Adds a key to the stored ones. Removes stored keys that this node no longer uses.
    async fn store_key(&self, epoch: Epoch, key: &Key) -> Result<(), String> {
        let key = key.clone();
        let oldest = self.keys().iter().next().map(|(epoch, _)| epoch);
        let change = move |keys: &mut Keyring| {
            keys.forget_before(oldest.unwrap_or_default().min(epoch));
            keys.add(epoch, key);
        };
        self.with_store(move |store| store.change_keys(change)).await
    }

    /// Runs an operation of the store on a thread for blocking work.
    async fn with_store(
        &self,
        operation: impl FnOnce(&Store) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), String> {
        let store = Arc::clone(&self.store);
        let result = tasks::blocking(move || operation(&store)).await;
        result.map_err(|error| error.to_string())?.map_err(|error| error.to_string())
    }

    /// The addresses at which a member may be reached: its own address and its address in the WireGuard mesh. The
    /// latter comes first for a member behind a NAT.
    pub(crate) fn addresses_of(
        &self,
        node: NodeId,
        address: Option<SocketAddr>,
    ) -> Vec<SocketAddr> {
        let view = self.node.views.borrow();
        let record = view.state.nodes().get(&node);
        let address_in_record =
            record.filter(|node| node.mesh.is_some()).and_then(|node| node.address);
        let mesh_address = view.address_plan.zip(address_in_record);
        let mesh_address = mesh_address
            .map(|(plan, address)| SocketAddr::from((plan.node_address(node), address.port())));
        let mut addresses: Vec<SocketAddr> = address.into_iter().chain(mesh_address).collect();
        if is_behind_nat(&view.state, node) {
            addresses.reverse();
        }
        addresses
    }

    /// Opens a stream to a member at this address. If that fails, opens it through the mesh.
    pub(super) async fn open_stream_with_fallback(
        &self,
        node: NodeId,
        address: Option<SocketAddr>,
        purpose: Purpose,
    ) -> Result<SecureStream, String> {
        let mut first_error = None;
        for address in self.addresses_of(node, address) {
            match self.open_stream_at(node, Some(address), purpose).await {
                Ok(stream) => return Ok(stream),
                // The first address is the most likely one, so its error is reported.
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }
        Err(first_error.unwrap_or_else(|| "its address is unknown".to_owned()))
    }

    /// Opens a stream to a member at this address.
    pub(super) async fn open_stream_at(
        &self,
        node: NodeId,
        address: Option<SocketAddr>,
        purpose: Purpose,
    ) -> Result<SecureStream, String> {
        let address = address.ok_or("its address is unknown")?;
        self.dial_member(node, address, purpose).await.map_err(|error| error.to_string())
    }

    /// Opens a stream like [`Self::open_stream_at`], and tells what has failed.
    pub(crate) async fn dial_member(
        &self,
        node: NodeId,
        address: SocketAddr,
        purpose: Purpose,
    ) -> Result<SecureStream, DialError> {
        let address = address.to_string();
        let (epoch, psk) = self.stream_key(node);
        let Some(psk) = psk else {
            return Err(DialError { address, why: DialProblem::UnknownEpoch(epoch) });
        };
        let credential = Credential::Member { cluster: self.cluster_hash(), epoch };
        let preamble = Preamble { purpose, credential };
        let result = stream::connect(&address, preamble, &psk, &self.identity, Some(node)).await;
        result.map(|(stream, _)| stream)
    }

    /// The node's current view: a snapshot of its state.
    pub(crate) fn view(&self) -> Arc<NodeView> {
        self.node.view()
    }

    /// Waits until the node publishes a new view.
    pub(crate) async fn next_view(&self) {
        let mut view = self.node.views.clone();
        view.mark_unchanged();
        // A node that has stopped publishes no view.
        let _ = view.changed().await;
    }

    pub(crate) async fn open_api_stream(&self, node: NodeId) -> Result<MemberStream, String> {
        Ok(Box::new(self.open_stream(node, Purpose::Api).await?))
    }

    /// Opens a stream to a member, at its last known address or through the mesh.
    pub(crate) async fn open_stream(
        &self,
        node: NodeId,
        purpose: Purpose,
    ) -> Result<SecureStream, String> {
        let (address, is_member) = {
            let view = self.node.views.borrow();
            // Members send datagrams from the port on which they listen, so this is also the address for streams.
            let observed_address =
                view.cluster.as_ref().and_then(|cluster| cluster.endpoints.get(&node).copied());
            let record = view.state.nodes().get(&node).cloned();
            let recorded_address = record.as_ref().and_then(|node| node.address);
            (observed_address.or(recorded_address), record.is_some())
        };
        if !is_member {
            return Err(format!("{node} is not a member of this cluster"));
        }
        self.open_stream_with_fallback(node, address, purpose).await
    }
}
