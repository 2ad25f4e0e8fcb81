//! The text format of credentials that users copy.
//!
//! A prefix names the kind. After it a version byte, the content and a checksum are encoded as base32 (RFC 4648,
//! section 6, in lower case and without padding). The checksum distinguishes typos from wrong credentials.

use std::fmt;

use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

const ALPHABET: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
const VERSION: u8 = 1;
const CHECKSUM_BYTES: usize = 4;

/// Longer texts are refused before they are decoded.
const TEXT_BYTES_MAX: usize = 512;

/// The kind of a credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// A token with which a machine joins the cluster.
    JoinToken,
    /// The cluster's secret, from which join tokens are derived.
    ClusterSecret,
    /// A token of a remote client of the API.
    AccessToken,
    /// One of the parts (Shamir's secret sharing) of the key that locks the cluster's secrets, like Vault's unseal
    /// keys.
    KeyShare,
    /// A token with which another cluster becomes a neighbour.
    Invitation,
}

/// Text that is no valid credential. The error has at most one character of the text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CredentialTextError {
    /// It has no known prefix.
    #[error("not {0}: it must begin with `{prefix}`; {hint}", prefix = .0.prefix(), hint = .0.hint())]
    WrongPrefix(CredentialKind),
    /// It is a credential of another kind.
    #[error("expected {expected}, but this is {found}", found = .found.purpose())]
    WrongKind {
        /// The expected kind.
        expected: CredentialKind,
        /// The kind that its prefix names.
        found: CredentialKind,
    },
    /// Characters are missing.
    #[error("{kind} has {expected} characters, but this has only {found}; {hint}", hint = .kind.hint())]
    TooShort {
        /// The expected kind.
        kind: CredentialKind,
        /// Its length in characters, with the prefix.
        found: usize,
        /// The length of valid text in characters.
        expected: usize,
    },
    /// It has too many characters.
    #[error("{kind} has {expected} characters, but this has {found}; {hint}", hint = .kind.hint())]
    TooLong {
        /// The expected kind.
        kind: CredentialKind,
        /// Its length in characters, with the prefix.
        found: usize,
        /// The length of valid text in characters.
        expected: usize,
    },
    /// It has a character that is no digit of base32.
    #[error(
        "{kind} has only letters from a to z and digits from 2 to 7 after `{prefix}`, but character {position} \
         is {character:?}; {hint}", prefix = .kind.prefix(), hint = .kind.hint()
    )]
    InvalidCharacter {
        /// The expected kind.
        kind: CredentialKind,
        /// The character.
        character: char,
        /// The character's position in the text, from one.
        position: usize,
    },
    /// Its checksum does not match.
    #[error("{0} is mistyped: {hint}", hint = .0.hint())]
    Mistyped(CredentialKind),
    /// Its format has a newer version.
    #[error("{kind} was made by a newer fizz (format {version}): upgrade fizz on this machine")]
    NewerVersion {
        /// The expected kind.
        kind: CredentialKind,
        /// The version of its format.
        version: u8,
    },
    /// It is a token for a role of a newer release.
    #[error("{kind} is for the unknown role {role}: upgrade fizz on this machine")]
    UnknownRole {
        /// The expected kind.
        kind: CredentialKind,
        /// The role's number.
        role: u8,
    },
}

impl CredentialKind {
    const fn prefix(self) -> &'static str {
        match self {
            Self::JoinToken => "fizz-",
            Self::ClusterSecret => "fizz-secret-",
            Self::AccessToken => "fizz-access-",
            Self::KeyShare => "fizz-share-",
            Self::Invitation => "fizz-invite-",
        }
    }

    /// How to check the text, as part of an error message.
    const fn hint(self) -> &'static str {
        match self {
            Self::JoinToken => "compare it with the output of `fizz token create`",
            Self::ClusterSecret => "compare it with the file that `fizz init` wrote",
            Self::AccessToken => "compare it with the output of `fizz access create`",
            Self::KeyShare => "compare it with the output of `fizz secret lock`",
            Self::Invitation => "compare it with the output of `fizz federation invite`",
        }
    }

    /// The kind and its use, as part of an error message.
    const fn purpose(self) -> &'static str {
        match self {
            Self::JoinToken => "a join token: pass it with `--token`",
            Self::ClusterSecret => "a cluster secret: pass it with `--secret-file`",
            Self::AccessToken => "an access token, which is for the API",
            Self::KeyShare => "a share, which is for `fizz secret unlock`",
            Self::Invitation => "an invitation, which is for `fizz federation join`",
        }
    }
}

impl fmt::Display for CredentialKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::JoinToken => "a token",
            Self::ClusterSecret => "a cluster secret",
            Self::AccessToken => "an access token",
            Self::KeyShare => "a share",
            Self::Invitation => "an invitation",
        })
    }
}

/// Encodes the content of a credential.
pub fn encode(kind: CredentialKind, content: &[u8]) -> Zeroizing<String> {
    // The buffers have their full capacity from the start: a buffer that grows leaves copies of the secret in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(1 + content.len() + CHECKSUM_BYTES));
    bytes.push(VERSION);
    bytes.extend_from_slice(content);
    let checksum = checksum(&bytes);
    bytes.extend_from_slice(&checksum);
    let prefix = kind.prefix();
    let mut text = Zeroizing::new(String::with_capacity(text_length(kind, content.len())));
    text.push_str(prefix);
    let mut bits = 0_u32;
    let mut bit_count = 0;
    for byte in bytes.iter() {
        bits = bits << 8 | u32::from(*byte);
        bit_count += 8;
        while bit_count >= 5 {
            bit_count -= 5;
            text.push(digit(bits >> bit_count));
        }
    }
    if bit_count > 0 {
        text.push(digit(bits << (5 - bit_count)));
    }
    text
}

/// Decodes the content of a credential. Surrounding whitespace and upper case are accepted.
pub fn decode<const LENGTH: usize>(
    kind: CredentialKind,
    text: &str,
) -> Result<Zeroizing<[u8; LENGTH]>, CredentialTextError> {
    let text = text.trim();
    let found = text.chars().count();
    let expected = text_length(kind, LENGTH);
    if text.len() > TEXT_BYTES_MAX {
        return Err(CredentialTextError::TooLong { kind, found, expected });
    }
    let digits = strip_prefix(kind, text)?;
    let (bytes, remainder) = decode_base32(kind, digits)?;
    // The checksum is verified before the version, as all versions have it.
    let is_intact = remainder == 0
        && bytes
            .split_last_chunk::<CHECKSUM_BYTES>()
            .is_some_and(|(payload, sum)| checksum(payload) == *sum);
    if !is_intact && found < expected {
        return Err(CredentialTextError::TooShort { kind, found, expected });
    } else if !is_intact && expected < found {
        return Err(CredentialTextError::TooLong { kind, found, expected });
    } else if !is_intact {
        return Err(CredentialTextError::Mistyped(kind));
    }
    let version = bytes.first().copied().unwrap_or_default();
    if version != VERSION {
        return Err(CredentialTextError::NewerVersion { kind, version });
    }
    let content = bytes.get(1..bytes.len().saturating_sub(CHECKSUM_BYTES)).unwrap_or_default();
    match <&[u8; LENGTH]>::try_from(content) {
        Ok(content) => Ok(Zeroizing::new(*content)),
        Err(_) => Err(CredentialTextError::Mistyped(kind)),
    }
}

/// The text after the prefix.
fn strip_prefix(kind: CredentialKind, text: &str) -> Result<&str, CredentialTextError> {
    // Join tokens come last, as all other prefixes start with theirs.
    let kinds = [
        CredentialKind::ClusterSecret,
        CredentialKind::AccessToken,
        CredentialKind::KeyShare,
        CredentialKind::Invitation,
        CredentialKind::JoinToken,
    ];
    let stripped = kinds.into_iter().find_map(|found| {
        let (prefix, digits) = text.split_at_checked(found.prefix().len())?;
        prefix.eq_ignore_ascii_case(found.prefix()).then_some((found, digits))
    });
    match stripped {
        Some((found, digits)) if found == kind => Ok(digits),
        // Text with a further hyphen has an unknown prefix.
        Some((CredentialKind::JoinToken, digits)) if digits.contains('-') => {
            Err(CredentialTextError::WrongPrefix(kind))
        }
        Some((found, _)) => Err(CredentialTextError::WrongKind { expected: kind, found }),
        None => Err(CredentialTextError::WrongPrefix(kind)),
    }
}

/// Decodes base32. Returns the bytes, and a remainder that is 0 for valid text: the bits after the last whole byte, or
/// 1 if there is a digit too many.
fn decode_base32(
    kind: CredentialKind,
    digits: &str,
) -> Result<(Zeroizing<Vec<u8>>, u32), CredentialTextError> {
    let mut bytes = Zeroizing::new(Vec::with_capacity(digits.len()));
    let mut bits = 0_u32;
    let mut bit_count = 0;
    for (index, character) in digits.chars().enumerate() {
        let lower = character.to_ascii_lowercase();
        let value = ALPHABET.iter().position(|digit| char::from(*digit) == lower);
        let position = kind.prefix().len() + index + 1;
        let value =
            value.ok_or(CredentialTextError::InvalidCharacter { kind, character, position })?;
        bits = bits << 5 | value as u32;
        bit_count += 5;
        if bit_count >= 8 {
            bit_count -= 8;
            bytes.push((bits >> bit_count & 0xff) as u8);
        }
        bits &= (1 << bit_count) - 1;
    }
    Ok((bytes, if bit_count >= 5 { 1 } else { bits }))
}

fn digit(bits: u32) -> char {
    char::from(ALPHABET.get((bits & 31) as usize).copied().unwrap_or_default())
}

fn checksum(bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let digest = Sha256::digest(bytes);
    digest.first_chunk().copied().unwrap_or_default()
}

/// The length of a credential in characters, from the length of its content in bytes.
const fn text_length(kind: CredentialKind, content_length: usize) -> usize {
    kind.prefix().len() + ((1 + content_length + CHECKSUM_BYTES) * 8).div_ceil(5)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn decode_8_bytes(kind: CredentialKind, text: &str) -> Result<[u8; 8], CredentialTextError> {
        decode::<8>(kind, text).map(|bytes| *bytes)
    }

    /// A join token of any version and content, encoded without the code under test.
    fn encode_token(version: u8, content: &[u8]) -> String {
        let mut bytes = vec![version];
        bytes.extend_from_slice(content);
        bytes.extend_from_slice(&checksum(&bytes.clone()));
        let bits: String = bytes.iter().map(|byte| format!("{byte:08b}")).collect();
        let digits = bits.as_bytes().chunks(5).map(|chunk| {
            let five_bits = format!("{:0<5}", std::str::from_utf8(chunk).unwrap());
            char::from(ALPHABET[usize::from_str_radix(&five_bits, 2).unwrap()])
        });
        format!("fizz-{}", digits.collect::<String>())
    }

    #[test]
    fn base32_follows_rfc_4648() {
        // RFC 4648, section 10: "foobar" is MZXW6YTBOI======.
        assert_eq!(
            decode_base32(CredentialKind::JoinToken, "mzxw6ytboi").unwrap(),
            (b"foobar".to_vec().into(), 0)
        );
        assert_eq!(
            decode_base32(CredentialKind::JoinToken, "MZXW6YQ").unwrap(),
            (b"foob".to_vec().into(), 0)
        );
        assert_eq!(*encode(CredentialKind::JoinToken, &[1; 8]), encode_token(1, &[1; 8]));
    }

    #[test]
    fn surrounding_whitespace_and_upper_case_are_accepted() {
        let text = encode(CredentialKind::ClusterSecret, b"12345678");
        let upper_case = format!("\n  {} \t", text.to_uppercase());
        assert_eq!(decode_8_bytes(CredentialKind::ClusterSecret, &upper_case), Ok(*b"12345678"));
    }

    #[test]
    fn the_error_for_invalid_text_has_the_reason_and_a_hint() {
        let text = encode(CredentialKind::JoinToken, b"12345678");
        let secret = encode(CredentialKind::ClusterSecret, b"12345678");
        let other_digit = if text[9..].starts_with('a') { 'b' } else { 'a' };
        let mistyped = format!("{}{other_digit}{}", &text[..9], &text[10..]);
        let cases = [
            (String::new(), "not a token: it must begin with `fizz-`; compare it with"),
            ("fizz".to_owned(), "not a token: it must begin with `fizz-`; compare it with"),
            ("fizz-".to_owned(), "a token has 26 characters, but this has only 5; compare"),
            (text[..25].to_owned(), "a token has 26 characters, but this has only 25; compare"),
            (format!("{}a", *text), "a token has 26 characters, but this has 27; compare"),
            ("fizz-a".repeat(999), "a token has 26 characters, but this has 5994; compare"),
            (text.replace('a', "1"), "digits from 2 to 7 after `fizz-`, but character 6 is '1'"),
            (format!("{}\n{}", &text[..9], &text[9..]), "but character 10 is '\\n'"),
            (format!("{}é{}", &text[..9], &text[10..]), "but character 10 is 'é'"),
            (mistyped, "a token is mistyped: compare it with the output of `fizz"),
            (
                encode_token(2, &[1; 30]),
                "a token was made by a newer fizz (format 2): upgrade fizz",
            ),
            (encode_token(0, &[1; 8]), "a token was made by a newer fizz (format 0): upgrade fizz"),
            (encode_token(1, &[1; 9]), "a token is mistyped"),
            (secret.to_string(), "expected a token, but this is a cluster secret: pass it"),
        ];
        for (text, expected) in cases {
            let message = decode_8_bytes(CredentialKind::JoinToken, &text).unwrap_err().to_string();
            assert!(message.contains(expected), "`{message}` has no `{expected}`");
        }
        let message = decode_8_bytes(CredentialKind::ClusterSecret, &text).unwrap_err().to_string();
        assert!(
            message.contains("expected a cluster secret, but this is a join token"),
            "{message}"
        );
        let access = encode(CredentialKind::AccessToken, b"12345678");
        assert_eq!(decode_8_bytes(CredentialKind::AccessToken, &access), Ok(*b"12345678"));
        let message = decode_8_bytes(CredentialKind::JoinToken, &access).unwrap_err().to_string();
        assert_eq!(message, "expected a token, but this is an access token, which is for the API");
    }

    proptest! {
        #[test]
        fn content_round_trips(content: [u8; 8], odd: [u8; 9]) {
            prop_assert_eq!(decode_8_bytes(CredentialKind::JoinToken, &encode(CredentialKind::JoinToken, &content)), Ok(content));
            let text = encode(CredentialKind::ClusterSecret, &odd);
            prop_assert_eq!(decode::<9>(CredentialKind::ClusterSecret, &text).map(|bytes| *bytes), Ok(odd));
        }

        #[test]
        fn arbitrary_text_never_panics(text in "(fizz-)?(secret-)?\\PC{0,60}") {
            prop_assert!(decode_8_bytes(CredentialKind::JoinToken, &text).is_err());
            prop_assert!(decode_8_bytes(CredentialKind::ClusterSecret, &text).is_err());
        }
    }
}
