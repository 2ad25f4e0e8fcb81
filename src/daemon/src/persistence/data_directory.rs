//! The content of the data directory: the node's identity, its keys and the replicated state.

use std::sync::Arc;

use fizz_cluster::{
    secrets::{StoredVault, Vault},
    state::ClusterState,
};
use zeroize::Zeroizing;

use crate::{
    config::Config,
    identity::{self, Identity, IdentityError},
    shared_vault::SharedVault,
    store::{Credentials, Store, StoreError},
};

/// Why the data directory cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum DataError {
    /// The node's keys cannot be loaded or created.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The replicated state cannot be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// The content of the data directory.
pub(crate) struct DataDirectory {
    pub(crate) identity: Arc<Identity>,
    /// Decrypts the keys that other nodes have encrypted for this node.
    pub(crate) node_vault: Arc<Vault>,
    /// Encrypts and decrypts the cluster's secrets.
    pub(crate) vault: Arc<SharedVault>,
    /// The private key of the cluster's certificate authority.
    pub(crate) authority_key: Zeroizing<[u8; 32]>,
    pub(crate) store: Arc<Store>,
    /// The credentials of the node's cluster, if it is in one.
    pub(crate) credentials: Option<Credentials>,
}

impl DataDirectory {
    /// Opens the data directory, and creates what is missing.
    pub(crate) fn open(config: &Config) -> Result<(Self, ClusterState), DataError> {
        let data_dir = &config.data_dir;
        let identity = Arc::new(identity::load_or_create_identity(data_dir)?);
        let (store, state) = Store::open(data_dir, config.cluster.name.as_deref())?;
        let cluster = store.cluster_name()?;
        let credentials = store.credentials()?;
        if let Some(identity) = store.legacy_identity()? {
            identity::write_vault(data_dir, Some(&identity)).map_err(IdentityError::from)?;
            store.remove_legacy_identity()?;
        }
        let (vault, authority_key) = match identity::load_or_create_vault(data_dir, &cluster)? {
            StoredVault::Open(vault) => {
                let authority_key = Zeroizing::new(*vault.authority_key());
                (Some(vault), authority_key)
            }
            StoredVault::Locked(authority_key) => (None, authority_key),
        };
        let node_vault = Arc::new(identity::load_or_create_node_vault(data_dir, &cluster)?);
        let vault = Arc::new(SharedVault::new(cluster, vault));
        let store = Arc::new(store);
        Ok((Self { identity, node_vault, vault, authority_key, store, credentials }, state))
    }
}
