//! Access tokens, and the web console with its logins.

use fizz_wire as wire;
use serde::de::IgnoredAny;

use super::change::Change;
use crate::{
    api::{Client, Route},
    error::Error,
};

/// The longest certificate of a CA that the client accepts.
const CERTIFICATE_BYTES_MAX: usize = 64 << 10;

impl Client {
    /// Revokes an access token.
    pub fn revoke_grant(&self, name: &str) -> Change<'_, ()> {
        Change::delete(self, Route::new(&["grants", name])).ignoring_response()
    }

    /// The certificate of the cluster's CA as PEM. That CA signs the certificates with which the nodes serve the API.
    pub async fn authority_certificate(&self) -> Result<String, Error> {
        let mut response = self.download(&Route::new(&["authority"])).await?;
        let certificate = response.read_body(CERTIFICATE_BYTES_MAX).await?;
        Ok(String::from_utf8_lossy(&certificate).into_owned())
    }

    /// Publishes the web console at a host of the HTTP proxies.
    pub async fn publish_console(
        &self,
        request: &wire::PublishConsole,
    ) -> Result<wire::Console, Error> {
        self.put(&Route::new(&["console"]), request).await
    }

    /// Stops publishing the web console, and ends all logins.
    pub async fn unpublish_console(&self) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["console"])).await.map(drop)
    }
}

#[doc(hidden)]
impl Client {
    /// The caller's own role and projects.
    pub async fn access(&self) -> Result<wire::Access, Error> {
        self.get(&Route::new(&["access"])).await
    }

    /// Where the web console is published.
    pub async fn console(&self) -> Result<wire::Console, Error> {
        self.get(&Route::new(&["console"])).await
    }

    /// The access tokens and what they allow, without their secrets.
    pub async fn grants(&self) -> Result<Vec<wire::Grant>, Error> {
        self.get(&Route::new(&["grants"])).await
    }

    /// Creates an access token.
    pub async fn create_grant(&self, request: &wire::CreateGrant) -> Result<wire::NewGrant, Error> {
        self.post(&Route::new(&["grants"]), request).await
    }

    /// Approves the login of a browser, with at most the caller's rights.
    pub async fn approve_login(&self, request: &wire::ApproveLogin) -> Result<wire::Grant, Error> {
        self.post(&Route::new(&["console", "logins"]), request).await
    }
}
