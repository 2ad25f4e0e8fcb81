//! The identity provider of the published console, and its mappings.

use fizz_wire as wire;
use serde::de::IgnoredAny;

use crate::{
    api::{Client, Route},
    error::Error,
};

#[doc(hidden)]
impl Client {
    /// The identity provider, without its client secret.
    pub async fn identity_provider(&self) -> Result<wire::IdentityProvider, Error> {
        self.get(&Route::new(&["console", "provider"])).await
    }

    /// Sets the identity provider, and ends the logins through the previous one.
    pub async fn set_identity_provider(
        &self,
        request: &wire::SetIdentityProvider,
    ) -> Result<wire::IdentityProvider, Error> {
        self.put(&Route::new(&["console", "provider"]), request).await
    }

    /// Removes the identity provider, and ends the logins through it.
    pub async fn remove_identity_provider(&self) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["console", "provider"])).await.map(drop)
    }

    /// The addresses and groups that may sign in.
    pub async fn mappings(&self) -> Result<Vec<wire::Mapping>, Error> {
        self.get(&Route::new(&["console", "mappings"])).await
    }

    /// Adds or replaces the mapping of an address, or of `group:NAME`.
    pub async fn set_mapping(
        &self,
        name: &str,
        request: &wire::SetMapping,
    ) -> Result<wire::Mapping, Error> {
        self.put(&Route::new(&["console", "mappings", name]), request).await
    }

    /// Removes a mapping, and ends its logins.
    pub async fn remove_mapping(&self, name: &str) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["console", "mappings", name])).await.map(drop)
    }
}
