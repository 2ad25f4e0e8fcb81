//! The values that tie the two halves of a sign-in to one browser (RFC 9700, sections 4.5 and 4.7).

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use hkdf::Hkdf;
use openidconnect::{CsrfToken, Nonce, PkceCodeVerifier, RedirectUrl};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use crate::error::Error;

/// One sign-in of one browser. Its state, its nonce and its PKCE verifier are derived from a secret that only the browser
/// keeps, and none of them reveals that secret or another of them. It has no `Debug`, so that it is not logged.
pub struct Attempt {
    pub(crate) client_id: String,
    pub(crate) redirect_uri: RedirectUrl,
    secret: Vec<u8>,
    provider_edition: u64,
}

impl Attempt {
    /// `provider_edition` must change with the provider, so that no code is sent to another one than that which issued it.
    pub fn new(
        secret: &[u8],
        provider_edition: u64,
        client_id: &str,
        redirect_uri: String,
    ) -> Result<Self, Error> {
        let redirect_uri = RedirectUrl::new(redirect_uri)
            .map_err(|why| Error::Settings(format!("the console's address is invalid: {why}")))?;
        let client_id = client_id.to_owned();
        Ok(Self { client_id, redirect_uri, secret: secret.to_vec(), provider_edition })
    }

    /// The parameter with which the provider sends the browser back.
    #[must_use]
    pub fn state(&self) -> String {
        self.derive("state")
    }

    /// Fails unless a browser has returned with the state of this attempt.
    pub fn check_state(&self, state: &str) -> Result<(), Error> {
        let is_own = self.state().as_bytes().ct_eq(state.as_bytes());
        if is_own.into() { Ok(()) } else { Err(Error::ForeignState) }
    }

    pub(crate) fn csrf_token(&self) -> CsrfToken {
        CsrfToken::new(self.state())
    }

    pub(crate) fn nonce(&self) -> Nonce {
        Nonce::new(self.derive("nonce"))
    }

    pub(crate) fn code_verifier(&self) -> PkceCodeVerifier {
        PkceCodeVerifier::new(self.derive("code verifier"))
    }

    /// The HMAC-SHA-256 of the purpose, the provider and the redirect URI. Its 43 characters suffice for a verifier.
    fn derive(&self, purpose: &str) -> String {
        let Self { provider_edition, redirect_uri, .. } = self;
        let text =
            format!("fizz sign-in v1 {purpose} {provider_edition} {}", redirect_uri.as_str());
        let (hmac, _) = Hkdf::<Sha256>::extract(Some(&self.secret), text.as_bytes());
        URL_SAFE_NO_PAD.encode(hmac)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn attempt(secret: &str, edition: u64, host: &str) -> Attempt {
        Attempt::new(secret.as_bytes(), edition, "fizz", format!("https://{host}/back")).unwrap()
    }

    #[test]
    fn each_value_belongs_to_one_browser_provider_and_address() {
        let others = [attempt("t", 1, "a"), attempt("s", 2, "a"), attempt("s", 1, "b")];
        let own = attempt("s", 1, "a");
        let mut values = BTreeSet::new();
        for it in others.iter().chain([&own]) {
            values.extend([it.state(), it.nonce().secret().clone()]);
            values.insert(it.code_verifier().into_secret());
        }
        assert_eq!(values.len(), 12);
        assert!(own.check_state(&attempt("s", 1, "a").state()).is_ok());
        assert!(others.iter().all(|other| own.check_state(&other.state()).is_err()));
        assert!(own.check_state("").is_err());
    }
}
