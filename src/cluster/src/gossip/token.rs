//! Join tokens: the credentials with which a machine joins a cluster.
//!
//! A token's secret is HKDF-SHA-256 (RFC 5869) of all its other fields and the cluster's join key in the token's epoch.
//! So any node of the cluster can verify a token that it has never seen, and a changed field makes the token invalid.
//! The state records whether a token was revoked or used too often.

use std::{fmt, str::FromStr};

use fizz_model::{
    ClusterId, CredentialKind, CredentialTextError, TokenId, WallTime, credential_text,
};
use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::keyring::{Epoch, Key, Keyring, expand};

/// The HKDF info string of a token's secret, which is derived from a join key.
const SECRET_INFO: &[u8] = b"fizz token secret v1";

/// The HKDF info string of the key that a token opens streams with, which is derived from its secret.
const PSK_INFO: &[u8] = b"fizz token psk v1";

/// The size of the encoded fields: cluster, id, epoch, expiry, uses, role.
pub const TOKEN_FIELDS_BYTES: usize = 6 + 8 + 4 + 8 + 2 + 1;

const SECRET_BYTES: usize = 16;

/// The first 48 bits of the SHA-256 hash of a cluster's id. It distinguishes clusters, but proves nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterHash(pub [u8; 6]);

/// The role of a node that joins with a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// A member; all members are equal.
    Member,
}

/// The unencrypted fields of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TokenFields {
    /// The cluster that the token is for.
    pub cluster: ClusterHash,
    /// The token's id.
    pub id: TokenId,
    /// The epoch of the join key that the token's secret is derived from.
    pub epoch: Epoch,
    /// When the token expires, in seconds since the Unix epoch.
    pub expires: u64,
    /// The maximum number of nodes that may join with the token; 0 for no limit.
    pub uses: u16,
    /// The role of a node that joins with the token.
    pub role: Role,
}

/// A join token.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    fields: TokenFields,
    secret: Zeroizing<[u8; SECRET_BYTES]>,
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Token").field(&self.fields).finish()
    }
}

impl ClusterHash {
    /// The hash of a cluster's id.
    #[must_use]
    pub fn from_cluster(cluster: ClusterId) -> Self {
        let digest = Sha256::digest(cluster.0.to_be_bytes());
        Self(digest.first_chunk().copied().unwrap_or_default())
    }
}

impl fmt::Display for ClusterHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl Role {
    /// The role with this number; `None` if there is none.
    #[must_use]
    pub const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Member),
            _ => None,
        }
    }

    /// The role's number in a token.
    #[must_use]
    pub const fn number(self) -> u8 {
        match self {
            Self::Member => 0,
        }
    }
}

impl TokenFields {
    /// Whether the token has expired.
    #[must_use]
    pub fn is_expired(&self, now: WallTime) -> bool {
        self.expires <= now.0 / 1000
    }

    /// Encodes the fields, with numbers in network byte order.
    #[must_use]
    pub fn encode(&self) -> [u8; TOKEN_FIELDS_BYTES] {
        let mut bytes = [0; TOKEN_FIELDS_BYTES];
        let fields: [&[u8]; 6] = [
            &self.cluster.0,
            &self.id.0.to_be_bytes(),
            &self.epoch.0.to_be_bytes(),
            &self.expires.to_be_bytes(),
            &self.uses.to_be_bytes(),
            &[self.role.number()],
        ];
        bytes.copy_from_slice(&fields.concat());
        bytes
    }

    /// Decodes the fields. The error is the number of an unknown role.
    pub fn decode(bytes: &[u8; TOKEN_FIELDS_BYTES]) -> Result<Self, u8> {
        let number =
            |bytes: &[u8]| bytes.iter().fold(0_u64, |number, byte| number << 8 | u64::from(*byte));
        let (cluster, rest) = bytes.split_at(6);
        let (id, rest) = rest.split_at(8);
        let (epoch, rest) = rest.split_at(4);
        let (expires, rest) = rest.split_at(8);
        let (uses, role) = rest.split_at(2);
        let role = number(role) as u8;
        Ok(Self {
            cluster: ClusterHash(cluster.first_chunk().copied().unwrap_or_default()),
            id: TokenId(number(id)),
            epoch: Epoch(number(epoch) as u32),
            expires: number(expires),
            uses: number(uses) as u16,
            role: Role::from_number(role).ok_or(role)?,
        })
    }
}

impl Token {
    /// A token with these fields. `None` if the keyring lacks their epoch.
    #[must_use]
    pub fn mint(keys: &Keyring, fields: TokenFields) -> Option<Self> {
        let join_key = keys.join_key(fields.epoch)?;
        let key = expand(&*join_key, &[SECRET_INFO, &fields.encode()]);
        let mut secret = Zeroizing::new([0; SECRET_BYTES]);
        let (first_bytes, _) = key.split_at(SECRET_BYTES);
        secret.copy_from_slice(first_bytes);
        Some(Self { fields, secret })
    }

    /// The unencrypted fields.
    #[must_use]
    pub const fn fields(&self) -> &TokenFields {
        &self.fields
    }

    /// The pre-shared key with which a joining node authenticates its connection.
    #[must_use]
    pub fn psk(&self) -> Key {
        expand(&*self.secret, &[PSK_INFO])
    }

    /// The token as text, for the user who adds a machine. There is no `Display`, so that no token gets into a log by
    /// mistake.
    #[must_use]
    pub fn text(&self) -> Zeroizing<String> {
        let mut content = Zeroizing::new([0; TOKEN_FIELDS_BYTES + SECRET_BYTES]);
        let (fields, secret) = content.split_at_mut(TOKEN_FIELDS_BYTES);
        fields.copy_from_slice(&self.fields.encode());
        secret.copy_from_slice(&*self.secret);
        credential_text::encode(CredentialKind::JoinToken, &*content)
    }
}

/// The pre-shared key that a token with these fields opens a stream with. `None` if the keyring lacks their epoch. It
/// does not check whether the token is still valid.
#[must_use]
pub fn psk_for(fields: &TokenFields, keys: &Keyring) -> Option<Key> {
    Some(Token::mint(keys, *fields)?.psk())
}

impl FromStr for Token {
    type Err = CredentialTextError;

    fn from_str(text: &str) -> Result<Self, CredentialTextError> {
        let kind = CredentialKind::JoinToken;
        let content = credential_text::decode::<{ TOKEN_FIELDS_BYTES + SECRET_BYTES }>(kind, text)?;
        let (fields, secret) =
            content.split_first_chunk().ok_or(CredentialTextError::Mistyped(kind))?;
        let fields = TokenFields::decode(fields)
            .map_err(|role| CredentialTextError::UnknownRole { kind, role })?;
        let secret = secret.try_into().map_err(|_| CredentialTextError::Mistyped(kind))?;
        Ok(Self { fields, secret: Zeroizing::new(secret) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn keys() -> Keyring {
        Keyring::new(Epoch(7), Key::new([3; 32]))
    }

    fn fields() -> TokenFields {
        TokenFields {
            cluster: ClusterHash::from_cluster(ClusterId(1)),
            id: TokenId(0x0102_0304_0506_0708),
            epoch: Epoch(7),
            expires: 1_800_000_000,
            uses: 1,
            role: Role::Member,
        }
    }

    #[test]
    fn the_format_is_unchanged() {
        let token = Token::mint(&keys(), fields()).unwrap();
        assert_eq!(
            *token.text(),
            "fizz-af6dztiqxn7acaqdaqcqmbyiaaaaabyaaaaaa22j2iaaaaia4e2aubsvshh6mvhvf4ktgdrbktacmiee"
        );
        assert_eq!(
            hex::encode(token.psk()),
            "464e2eb3e2f1b2e6a0f7c6c92a46edad28e15b92d3be7f67a71b73c230d9150a"
        );
    }

    #[test]
    fn any_member_derives_a_tokens_key_and_a_changed_field_changes_it() {
        let token = Token::mint(&keys(), fields()).unwrap();
        assert_eq!(psk_for(&fields(), &keys()), Some(token.psk()));
        let changed = [
            TokenFields { cluster: ClusterHash([0; 6]), ..fields() },
            TokenFields { id: TokenId(9), ..fields() },
            TokenFields { expires: 1_900_000_000, ..fields() },
            TokenFields { uses: 0, ..fields() },
        ];
        for fields in changed {
            assert_ne!(psk_for(&fields, &keys()), Some(token.psk()), "{fields:?}");
        }
        let other_root = Keyring::new(Epoch(7), Key::new([4; 32]));
        assert_ne!(psk_for(&fields(), &other_root), Some(token.psk()));
        assert_eq!(psk_for(&TokenFields { epoch: Epoch(8), ..fields() }, &keys()), None);
    }

    #[test]
    fn a_token_is_valid_until_it_expires() {
        assert!(!fields().is_expired(WallTime(1_799_999_999_999)));
        assert!(fields().is_expired(WallTime(1_800_000_000_000)));
    }

    #[test]
    fn an_unknown_role_is_named_in_the_error() {
        let mut content = [0; TOKEN_FIELDS_BYTES + SECRET_BYTES];
        content[TOKEN_FIELDS_BYTES - 1] = 9;
        let error = credential_text::encode(CredentialKind::JoinToken, &content)
            .parse::<Token>()
            .unwrap_err()
            .to_string();
        assert!(error.contains("for the unknown role 9: upgrade"), "{error}");
    }

    #[test]
    fn an_id_round_trips() {
        assert_eq!(TokenId(171).to_string(), "00000000000000ab");
        assert_eq!("00000000000000ab".parse(), Ok(TokenId(171)));
        assert!("+0000000000000ab".parse::<TokenId>().is_err());
    }

    #[test]
    fn a_token_does_not_print_its_secret() {
        let token = Token { fields: fields(), secret: Zeroizing::new([231; 16]) };
        let text = format!("{token:?}");
        assert!(text.contains("expires") && !text.contains("231"), "{text}");
    }

    proptest! {
        #[test]
        fn a_token_round_trips(
            cluster: [u8; 6], id: u64, expires: u64, uses: u16,
        ) {
            let cluster = ClusterHash(cluster);
            let id = TokenId(id);
            let fields = TokenFields { cluster, id, expires, uses, ..fields() };
            let token = Token::mint(&keys(), fields).unwrap();
            prop_assert_eq!(token.text().parse(), Ok(token));
        }

        #[test]
        fn a_changed_character_is_detected(index: prop::sample::Index, character in "[ -~]") {
            let mut text = Token::mint(&keys(), fields()).unwrap().text().to_string();
            let index = index.index(text.len());
            let is_same = text[index..=index].eq_ignore_ascii_case(&character);
            text.replace_range(index..=index, &character);
            let parsed = text.parse::<Token>();
            let is_digit =
                character.chars().all(|c| c.is_ascii_alphabetic() || ('2'..='7').contains(&c));
            match parsed {
                _ if is_same => prop_assert!(parsed.is_ok()),
                Err(CredentialTextError::Mistyped(_)) => prop_assert!(is_digit && index >= 5),
                Err(CredentialTextError::InvalidCharacter { position, .. }) => prop_assert_eq!(position, index + 1),
                Err(CredentialTextError::WrongPrefix(_)) => prop_assert!(index < 5),
                // Spaces around a token are ignored, so a space at its end makes it shorter.
                Err(CredentialTextError::TooShort { .. }) => prop_assert!(character == " " && index == text.len() - 1),
                result => prop_assert!(false, "{:?}", result),
            }
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes: [u8; TOKEN_FIELDS_BYTES]) {
            match TokenFields::decode(&bytes) {
                Ok(fields) => prop_assert_eq!(fields.encode(), bytes),
                Err(role) => prop_assert_eq!(role, bytes[TOKEN_FIELDS_BYTES - 1]),
            }
        }
    }
}
