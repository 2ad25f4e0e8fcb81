//! The cluster's account with an ACME certificate authority (RFC 8555, section 7.3).

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use fizz_model::WallTime;
use instant_acme::{AccountCredentials, CertificateIdentifier, ExternalAccountKey, NewAccount};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::http_client::HttpClient;
use crate::bundle::first_certificate;

/// The directory of Let's Encrypt.
pub const LETS_ENCRYPT: &str = "https://acme-v02.api.letsencrypt.org/directory";

/// The user's settings for an account.
pub struct Registration {
    /// The address at which the authority reaches the user.
    pub email: String,
    /// The URL of the authority's directory.
    pub directory: String,
    /// The certificates that the authority's own server is verified with, in PEM. `None`: those of the node.
    pub roots: Option<String>,
    /// The id and the key (base64url) of an account that the user has with the authority (RFC 8555, section 7.3.4).
    pub external_account: Option<(String, Zeroizing<String>)>,
}

/// An account with its key. It is stored as JSON, in a secret: later releases must read these fields.
#[derive(Serialize, Deserialize)]
pub struct Account {
    /// The address at which the authority reaches the user.
    pub email: String,
    /// The URL of the authority's directory.
    pub directory: String,
    /// The thumbprint of the account's key (RFC 7638), which is a part of the answer to each challenge.
    pub thumbprint: String,
    roots: Option<String>,
    credentials: AccountCredentials,
}

/// A connection to the authority of an account.
pub struct Session {
    pub(super) account: instant_acme::Account,
    pub(super) http: HttpClient,
}

impl Account {
    /// Creates an account, which agrees to the authority's terms of service. If `current` is an account with the same
    /// authority, only its address is changed.
    pub async fn register(
        registration: Registration,
        current: Option<Self>,
    ) -> Result<Self, String> {
        let Registration { email, directory, roots, external_account } = registration;
        let contact = format!("mailto:{email}");
        if let Some(current) = current.filter(|current| current.directory == directory) {
            let account = Self { email, roots: roots.or(current.roots), ..current };
            let session = account.connect().await.map_err(|error| error.to_string())?;
            session
                .account
                .update_contacts(&[&contact])
                .await
                .map_err(|error| error.to_string())?;
            return Ok(account);
        }
        let external_account = external_account.map(|(id, key)| {
            let key = URL_SAFE_NO_PAD.decode(key.trim_end_matches('=')).map(Zeroizing::new);
            let key = key.map_err(|_| "the external account key is not valid base64url")?;
            Ok::<_, String>(ExternalAccountKey::new(id, &key))
        });
        let external_account = external_account.transpose()?;
        let request = NewAccount {
            contact: &[&contact],
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let http = HttpClient::new(roots.as_deref())?;
        let (account, credentials) = instant_acme::Account::builder_with_http(Box::new(http))
            .create(&request, directory.clone(), external_account.as_ref())
            .await
            .map_err(|error| error.to_string())?;
        let thumbprint = account.key_thumbprint().to_owned();
        Ok(Self { email, directory, thumbprint, roots, credentials })
    }

    /// Reads a stored account.
    pub fn from_json(json: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(json)
            .map_err(|error| format!("the ACME account is damaged: {error}"))
    }

    /// The account as it is stored.
    pub fn to_json(&self) -> Result<Zeroizing<Vec<u8>>, String> {
        serde_json::to_vec(self).map(Zeroizing::new).map_err(|error| error.to_string())
    }

    /// Whether its authority is known to issue certificates for names of the public DNS only.
    #[must_use]
    pub fn has_public_authority(&self) -> bool {
        self.directory.contains(".api.letsencrypt.org/")
    }

    /// Fetches the authority's directory.
    pub async fn connect(&self) -> Result<Session, instant_acme::Error> {
        let http = HttpClient::new(self.roots.as_deref());
        let http = http.map_err(|why| instant_acme::Error::Other(why.into()))?;
        // The credentials cannot be cloned.
        let credentials =
            serde_json::from_slice(&Zeroizing::new(serde_json::to_vec(&self.credentials)?))?;
        let builder = instant_acme::Account::builder_with_http(Box::new(http.clone()));
        Ok(Session { account: builder.from_credentials(credentials).await?, http })
    }
}

impl Session {
    /// The first and the last time at which the authority wants the first certificate of a chain to be renewed (RFC
    /// 9773). `None`: it does not tell.
    pub async fn renewal_window(&self, chain: &str) -> Option<(WallTime, WallTime)> {
        let (info, _) = self.account.renewal_info(&certificate_id(chain)?).await.ok()?;
        let window = info.suggested_window;
        let [start, end] = [window.start, window.end].map(|time| {
            u64::try_from(time.unix_timestamp()).map(|seconds| WallTime(seconds * 1000))
        });
        Some((start.ok()?, end.ok()?)).filter(|(start, end)| start < end)
    }
}

/// The id by which an authority knows the first certificate of a chain.
pub(super) fn certificate_id(chain: &str) -> Option<CertificateIdentifier<'static>> {
    let certificate = first_certificate(chain).ok()?;
    CertificateIdentifier::try_from(&certificate).ok().map(CertificateIdentifier::into_owned)
}
