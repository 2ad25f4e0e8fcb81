//! The codes with which a browser logs in to the published console.
//!
//! The browser generates a secret, and shows a part of its hash as the code. A user approves the code, and the cluster
//! then accepts the secret. The code itself gives no access.

use std::{fmt, str::FromStr};

use sha2::{Digest, Sha256};

use super::id::{GrantName, TokenId};

/// The beginning of a browser's secret.
const SECRET_PREFIX: &str = "fizz-login-";

/// Crockford's base32, which has no characters that look alike.
const ALPHABET: &[u8; 32] = b"0123456789ABCDEFGHJKMNPQRSTVWXYZ";

const CHARACTERS: usize = 20;

/// Domain separation of the hash that the cluster stores.
const VERIFIER_CONTEXT: &[u8] = b"fizz login code v1";

/// The first 100 bits of the SHA-256 of a browser's secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginCode(String);

/// Text that is not a login code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a login code has 20 letters and digits in four groups; copy it from the console's page")]
pub struct InvalidLoginCode;

impl LoginCode {
    /// The code of a credential, if that is a browser's secret.
    #[must_use]
    pub fn of_secret(secret: &str) -> Option<Self> {
        secret.strip_prefix(SECRET_PREFIX)?;
        let bits = u128::from_be_bytes(*Sha256::digest(secret).first_chunk()?);
        let character = |index| char::from(ALPHABET[(bits >> (123 - 5 * index)) as usize % 32]);
        Some(Self((0..CHARACTERS).map(character).collect()))
    }

    /// The hash that the cluster stores to verify the secret.
    #[must_use]
    pub fn verifier(&self) -> [u8; 32] {
        Sha256::new().chain_update(VERIFIER_CONTEXT).chain_update(&self.0).finalize().into()
    }

    /// The id of the login.
    #[must_use]
    pub fn id(&self) -> TokenId {
        TokenId(u64::from_be_bytes(self.verifier().first_chunk().copied().unwrap_or_default()))
    }

    /// The name of the login among the access tokens. It has the first two groups of the code.
    #[must_use]
    pub fn name(&self) -> GrantName {
        GrantName::of_login(&self.0[..CHARACTERS / 2])
    }
}

impl FromStr for LoginCode {
    type Err = InvalidLoginCode;

    fn from_str(text: &str) -> Result<Self, InvalidLoginCode> {
        let text = text.trim().to_ascii_uppercase();
        let code = text.replace('-', "").replace('O', "0").replace(['I', 'L'], "1");
        let is_valid = code.len() == CHARACTERS && code.bytes().all(|it| ALPHABET.contains(&it));
        if is_valid { Ok(Self(code)) } else { Err(InvalidLoginCode) }
    }
}

impl fmt::Display for LoginCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let code = &self.0;
        write!(f, "{}-{}-{}-{}", &code[..5], &code[5..10], &code[10..15], &code[15..])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_is_the_beginning_of_the_hash_and_tolerates_how_people_type_it() {
        let code = LoginCode::of_secret("fizz-login-secret").unwrap();
        assert_eq!(code.to_string(), "4G4D1-2XF01-ZSP36-XZ96A");
        assert_eq!(code.to_string().to_lowercase().parse(), Ok(code));
        assert_eq!("oOiIl".repeat(4).parse::<LoginCode>(), "00111".repeat(4).parse());
        assert_eq!(LoginCode::of_secret("fizz-access-secret"), None);
        for text in ["", "ABCDE", &"U".repeat(20), &"ä".repeat(10), &"A".repeat(21)] {
            assert_eq!(text.parse::<LoginCode>(), Err(InvalidLoginCode), "{text}");
        }
    }
}
