//! Access tokens, which authenticate remote clients of the API.
//!
//! A token has an id, a secret of 256 random bits, and the id of the certificate authority (CA) that signs the nodes'
//! certificates, so that clients need no other file to verify them. The cluster stores only a hash of the secret. That
//! hash needs no salt and no work factor, as the secret is random.

use std::{fmt, str::FromStr};

use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use super::{
    credential_text::{self, CredentialKind, CredentialTextError},
    id::TokenId,
};

/// Domain separation of the hash of a token's secret.
const VERIFIER_CONTEXT: &[u8] = b"fizz access token v1";

const SECRET_BYTES: usize = 32;
const AUTHORITY_BYTES: usize = 16;

/// The length of an encoded token: its id, secret and authority.
const CONTENT_BYTES: usize = 8 + SECRET_BYTES + AUTHORITY_BYTES;

/// The id of the authority that signs the certificates of a cluster's nodes: the first 128 bits of the SHA-256 of its
/// public key, encoded as SubjectPublicKeyInfo (RFC 5280).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CaFingerprint(pub [u8; AUTHORITY_BYTES]);

impl CaFingerprint {
    /// The id of the authority with this public key.
    #[must_use]
    pub fn of_key(subject_public_key_info: &[u8]) -> Self {
        let digest = Sha256::digest(subject_public_key_info);
        Self(digest.first_chunk().copied().unwrap_or_default())
    }
}

impl fmt::Display for CaFingerprint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// An access token.
#[derive(Clone)]
pub struct AccessToken {
    /// The token's id.
    pub id: TokenId,
    /// The certificate authority of its cluster.
    pub authority: CaFingerprint,
    secret: Zeroizing<[u8; SECRET_BYTES]>,
}

impl fmt::Debug for AccessToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AccessToken").field(&self.id).finish()
    }
}

impl AccessToken {
    /// A token with this secret, which must be random.
    #[must_use]
    pub fn new(
        id: TokenId,
        authority: CaFingerprint,
        secret: Zeroizing<[u8; SECRET_BYTES]>,
    ) -> Self {
        Self { id, authority, secret }
    }

    /// The token as text. It does not implement `Display`, so that it is not logged by mistake.
    #[must_use]
    pub fn text(&self) -> Zeroizing<String> {
        let mut content = Zeroizing::new([0; CONTENT_BYTES]);
        let (id, rest) = content.split_at_mut(8);
        let (secret, authority) = rest.split_at_mut(SECRET_BYTES);
        id.copy_from_slice(&self.id.0.to_be_bytes());
        secret.copy_from_slice(&*self.secret);
        authority.copy_from_slice(&self.authority.0);
        credential_text::encode(CredentialKind::AccessToken, &*content)
    }

    /// The hash that the cluster stores to verify the token.
    #[must_use]
    pub fn verifier(&self) -> [u8; 32] {
        let hash =
            Sha256::new().chain_update(VERIFIER_CONTEXT).chain_update(self.id.0.to_be_bytes());
        hash.chain_update(self.secret.as_slice()).finalize().into()
    }

    /// Whether a stored hash is that of this token. The comparison takes constant time.
    #[must_use]
    pub fn is_verified_by(&self, verifier: &[u8; 32]) -> bool {
        self.verifier().ct_eq(verifier).into()
    }
}

impl FromStr for AccessToken {
    type Err = CredentialTextError;

    fn from_str(text: &str) -> Result<Self, CredentialTextError> {
        let content = credential_text::decode::<CONTENT_BYTES>(CredentialKind::AccessToken, text)?;
        let parts = content.split_first_chunk::<8>().and_then(|(id, rest)| {
            let (secret, authority) = rest.split_first_chunk::<SECRET_BYTES>()?;
            Some((id, secret, <[u8; AUTHORITY_BYTES]>::try_from(authority).ok()?))
        });
        let (id, secret, authority) =
            parts.ok_or(CredentialTextError::Mistyped(CredentialKind::AccessToken))?;
        Ok(Self {
            id: TokenId(u64::from_be_bytes(*id)),
            authority: CaFingerprint(authority),
            secret: Zeroizing::new(*secret),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn token(id: u64, secret: u8) -> AccessToken {
        AccessToken::new(TokenId(id), CaFingerprint([3; 16]), Zeroizing::new([secret; 32]))
    }

    #[test]
    fn a_verifier_accepts_only_its_token() {
        let verifier = token(1, 2).verifier();
        assert!(token(1, 2).is_verified_by(&verifier));
        assert!(!token(1, 3).is_verified_by(&verifier));
        assert!(!token(2, 2).is_verified_by(&verifier), "the hash covers the id");
    }

    #[test]
    fn the_format_is_unchanged() {
        assert_eq!(
            *token(1, 2).text(),
            "fizz-access-aeaaaaaaaaaaaaicaibaeaqcaibaeaqcaibaeaqcaibaeaqc\
             aibaeaqcaibaeaqcaibqgaydambqgaydambqgaydambxlldfbq"
        );
        let verifier = hex::encode(token(1, 2).verifier());
        assert_eq!(verifier, "d95b0b622c0aa1aa420627b4d9677022fce33432b512ad0f565ae029e9f077b8");
    }

    #[test]
    fn a_token_has_a_prefix_for_secret_scanners_and_debug_output_hides_its_secret() {
        let text = token(1, 231).text();
        assert!(text.starts_with("fizz-access-") && text.len() == 110, "{}", text.len());
        assert!(!format!("{:?}", token(1, 231)).contains("231"));
    }

    proptest! {
        #[test]
        fn a_token_round_trips(id: u64, secret: [u8; 32], authority: [u8; 16]) {
            let token = AccessToken::new(TokenId(id), CaFingerprint(authority), Zeroizing::new(secret));
            let parsed: AccessToken = token.text().parse().unwrap();
            prop_assert_eq!((parsed.id, parsed.authority), (token.id, token.authority));
            prop_assert!(parsed.is_verified_by(&token.verifier()));
        }

        #[test]
        fn arbitrary_text_is_no_token(text in "(fizz-)?(access-)?\\PC{0,120}") {
            prop_assert!(text.parse::<AccessToken>().is_err());
        }
    }
}
