//! The certificates of the HTTP proxies, and the ACME account that orders them.

use fizz_wire as wire;
use serde::de::IgnoredAny;
use serde_json::json;

use crate::{
    api::{Client, Route},
    error::Error,
};

impl Client {
    /// The certificates that the cluster has or needs, without their keys.
    pub async fn certificates(&self) -> Result<Vec<wire::Certificate>, Error> {
        self.get(&Route::new(&["certificates"])).await
    }

    /// Adds a certificate or a CA, or replaces the one with the same name.
    pub async fn add_certificate(
        &self,
        request: &wire::AddCertificate,
    ) -> Result<wire::Certificate, Error> {
        self.post(&Route::new(&["certificates"]), request).await
    }

    /// Orders a host's certificate now. This does not wait for the order.
    pub async fn renew_certificate(&self, host: &str) -> Result<(), Error> {
        self.post::<IgnoredAny>(&Route::new(&["certificates", host, "renew"]), &json!({}))
            .await
            .map(drop)
    }

    /// Removes a certificate and its key. `kind` is needed if several certificates have the name.
    pub async fn remove_certificate(
        &self,
        name: &str,
        kind: Option<&wire::CertificateKind>,
    ) -> Result<(), Error> {
        let route = Route::new(&["certificates", name]).with_optional("kind", kind);
        self.delete::<IgnoredAny>(&route).await.map(drop)
    }

    /// The ACME account with which certificates are ordered.
    pub async fn acme_account(&self) -> Result<wire::AcmeAccount, Error> {
        self.get(&Route::new(&["acme", "account"])).await
    }

    /// Creates or updates the ACME account, and agrees to the CA's terms of service.
    pub async fn set_acme_account(
        &self,
        request: &wire::SetAcmeAccount,
    ) -> Result<wire::AcmeAccount, Error> {
        self.post(&Route::new(&["acme", "account"]), request).await
    }

    /// Removes the ACME account.
    pub async fn remove_acme_account(&self) -> Result<(), Error> {
        self.delete::<IgnoredAny>(&Route::new(&["acme", "account"])).await.map(drop)
    }
}
