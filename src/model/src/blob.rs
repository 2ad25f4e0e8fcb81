//! Blobs: immutable bytes that are named by their digest.

use std::{fmt, str::FromStr};

/// The SHA-256 of a blob, by which all nodes identify it.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BlobDigest(pub [u8; 32]);

/// The number of digits of the short form.
const SHORT_DIGITS: usize = 12;

/// Text that is no digest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a SHA-256 digest; use 64 hexadecimal digits")]
pub struct InvalidDigest(String);

impl BlobDigest {
    /// The first digits, for output.
    #[must_use]
    pub fn short(&self) -> String {
        self.to_string().chars().take(SHORT_DIGITS).collect()
    }
}

impl fmt::Display for BlobDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for BlobDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BlobDigest({self})")
    }
}

impl FromStr for BlobDigest {
    type Err = InvalidDigest;

    fn from_str(text: &str) -> Result<Self, InvalidDigest> {
        hex::FromHex::from_hex(text).map(Self).map_err(|_| InvalidDigest(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_round_trips_and_other_text_is_refused() {
        let text = "0123456789abcdef".repeat(4);
        let digest: BlobDigest = text.parse().unwrap();
        assert_eq!((digest.to_string(), digest.short().as_str()), (text.clone(), "0123456789ab"));
        assert_eq!((digest.0[0], digest.0[31]), (0x01, 0xef));
        for invalid in ["", "01", &text[1..], &text.replace('a', "g"), &format!("{text}0")] {
            assert!(invalid.parse::<BlobDigest>().is_err(), "{invalid}");
        }
    }
}
