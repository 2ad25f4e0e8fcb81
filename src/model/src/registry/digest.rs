//! The digests that name blobs (OCI image specification, "Digests"). SHA-256 is the only algorithm.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use sha2::{Digest as _, Sha256};

use crate::{BlobDigest, InvalidName};

/// The SHA-256 of a blob, written as `sha256:` and 64 hexadecimal digits.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub BlobDigest);

impl Digest {
    /// The digest of these bytes.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(BlobDigest(Sha256::digest(bytes).into()))
    }

    /// The 64 digits, without the algorithm.
    #[must_use]
    pub fn hex(&self) -> String {
        self.0.to_string()
    }

    /// Parses 64 digits in lower case.
    pub fn from_hex(hex: &str) -> Option<Self> {
        if hex.bytes().any(|digit| digit.is_ascii_uppercase()) {
            return None;
        }
        hex.parse().ok().map(Self)
    }
}

impl From<BlobDigest> for Digest {
    fn from(digest: BlobDigest) -> Self {
        Self(digest)
    }
}

impl From<&Digest> for BlobDigest {
    fn from(digest: &Digest) -> Self {
        digest.0
    }
}

impl FromStr for Digest {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        text.strip_prefix("sha256:").and_then(Self::from_hex).ok_or_else(|| InvalidName {
            text: text.chars().take(200).collect(),
            expected: "a digest",
            rule: "use `sha256:` followed by 64 lower-case hexadecimal digits",
        })
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", self.0)
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Serialize for Digest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Digest {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_has_one_spelling() {
        let text = "sha256:e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855";
        assert_eq!(Digest::of(b"").to_string(), text);
        assert_eq!(text.parse(), Ok(Digest::of(b"")));
        let others =
            [&text[7..], &text[..70], &text.replace('e', "E"), &text.replace("256", "512")];
        for invalid in others {
            assert!(invalid.parse::<Digest>().is_err(), "{invalid}");
        }
    }
}
