//! The *vault*, which holds the *identity* (a private key of the age encryption format) that encrypts and decrypts the
//! cluster's secrets. All components of the daemon share it.
//!
//! While the secrets are locked (`fizz secret lock`), the identity is not on disk. The vault is then *closed* until
//! this node gets the lock's key.
//!
//! To *wrap* a secret is to encrypt it a second time, with the cluster's key.

use std::{
    path::Path,
    sync::{Arc, PoisonError, RwLock},
};

use fizz_cluster::{
    secrets::{Vault, VaultError},
    state::{SealedSecret, SecretPath},
};
use fizz_node::{NodeView, SetSecretsKey};
use zeroize::Zeroizing;

use super::identity;
use crate::persistence::disk::DiskError;

/// The vault of the cluster's secrets.
pub(super) struct SharedVault {
    cluster: String,
    vault: RwLock<Option<Arc<Vault>>>,
}

/// Why the vault was not opened, or its file was not updated.
#[derive(Debug, thiserror::Error)]
pub(super) enum OpenError {
    #[error(transparent)]
    Vault(#[from] VaultError),
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl SharedVault {
    /// The vault of the cluster with this name. `None`: it is closed.
    pub(super) fn new(cluster: String, vault: Option<Vault>) -> Self {
        Self { cluster, vault: RwLock::new(vault.map(Arc::new)) }
    }

    /// The vault, if it is open.
    pub(super) fn get(&self) -> Result<Arc<Vault>, VaultError> {
        let vault = self.vault.read().unwrap_or_else(PoisonError::into_inner);
        vault.clone().ok_or(VaultError::Locked)
    }

    /// Encrypts a secret, like [`Vault::seal`]. Fails while the vault is closed.
    pub(super) fn seal(&self, path: &SecretPath, value: &[u8]) -> Result<SealedSecret, VaultError> {
        self.get()?.seal(path, value)
    }

    /// Decrypts a secret, like [`Vault::open`]. Fails while the vault is closed.
    pub(super) fn open(
        &self,
        path: &SecretPath,
        sealed: &SealedSecret,
    ) -> Result<Zeroizing<Vec<u8>>, VaultError> {
        self.get()?.open(path, sealed)
    }

    /// Decrypts the secret that is stored at a path. `None` if there is none.
    pub(super) fn open_stored(
        &self,
        view: &NodeView,
        path: &SecretPath,
    ) -> Result<Option<Zeroizing<Vec<u8>>>, VaultError> {
        let sealed = view.state.secrets().get(path);
        sealed.map(|sealed| self.open(path, &*view.unwrap_secret(sealed)?)).transpose()
    }

    /// Opens the vault, and updates its file. The file has the identity only if the secrets are not locked.
    pub(super) fn unlock(&self, opened: &SetSecretsKey, data_dir: &Path) -> Result<(), OpenError> {
        let vault = Arc::new(Vault::new(&opened.identity, &self.cluster)?);
        *self.vault.write().unwrap_or_else(PoisonError::into_inner) = Some(Arc::clone(&vault));
        let text =
            if opened.is_locked { vault.text_without_secrets_key() } else { vault.identity() };
        Ok(identity::write_vault(data_dir, Some(&text))?)
    }
}
