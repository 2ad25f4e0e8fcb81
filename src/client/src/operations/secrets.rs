//! The secrets that are stored in a cluster, and their lock.

use fizz_wire as wire;
use hyper::Method;
use serde::de::IgnoredAny;

use super::change::Change;
use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The secrets, without their values.
    pub async fn secrets(&self) -> Result<Vec<wire::Secret>, Error> {
        self.get(&Route::new(&["secrets"])).await
    }

    /// A secret and what uses it. `scope` is needed if several secrets have the name.
    pub async fn secret(&self, name: &str, scope: Option<&str>) -> Result<wire::Secret, Error> {
        let route = Route::new(&["secrets", name]).with_optional("scope", scope);
        self.get(&route).await
    }

    /// Stores a secret.
    pub fn create_secret(&self, request: &wire::CreateSecret) -> Change<'_, wire::Secret> {
        Change::post(self, Route::new(&["secrets"]), request)
    }

    /// Changes a secret's value, and replaces the containers that use it.
    pub async fn rotate_secret(
        &self,
        name: &str,
        request: &wire::RotateSecret,
    ) -> Result<wire::SecretRotated, Error> {
        self.post(&Route::new(&["secrets", name, "rotate"]), request).await
    }

    /// Removes a secret that nothing uses. `scope` is needed if several secrets have the name.
    pub fn remove_secret(&self, name: &str, scope: Option<&str>) -> Change<'_, ()> {
        let route = Route::new(&["secrets", name]).with_optional("scope", scope);
        Change::delete(self, route).ignoring_response()
    }

    /// Whether the secrets are locked.
    pub async fn secrets_lock(&self) -> Result<wire::SecretsLock, Error> {
        self.get(&Route::new(&["cluster", "lock"])).await
    }

    /// Locks the secrets with a new key, and returns the key's shares.
    pub async fn lock_secrets(
        &self,
        request: &wire::LockSecrets,
    ) -> Result<wire::LockShares, Error> {
        self.post(&Route::new(&["cluster", "lock"]), request).await
    }

    /// Gives the node a share of the lock's key. With enough shares, the lock opens.
    pub async fn give_lock_share(
        &self,
        request: &wire::GiveShare,
    ) -> Result<wire::SecretsLock, Error> {
        self.post(&Route::new(&["cluster", "lock", "shares"]), request).await
    }

    /// Removes the lock from the secrets.
    pub async fn remove_secrets_lock(&self) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["cluster", "lock"])).await.map(drop)
    }
}

#[doc(hidden)]
impl Client {
    /// The value of a generated secret. `scope` is needed if several secrets have the name.
    pub async fn reveal_secret(
        &self,
        name: &str,
        scope: Option<&str>,
    ) -> Result<wire::RevealedSecret, Error> {
        let route = Route::new(&["secrets", name, "reveal"]).with_optional("scope", scope);
        self.fetch(Method::POST, &route).await?.decode()
    }
}
