//! Percent-encoding (RFC 3986, section 2.1).

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};

/// All characters but the unreserved ones.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const RESERVED_IN_PATHS: &AsciiSet = &RESERVED.remove(b'/');

/// Encodes one component of a URL: a segment of its path, a name or value of its query, a password.
pub fn percent_encode(component: impl AsRef<[u8]>) -> String {
    percent_encoding::percent_encode(component.as_ref(), RESERVED).collect()
}

/// Encodes the segments of a path, and keeps the slashes between them.
pub fn percent_encode_path(path: &str) -> String {
    percent_encoding::utf8_percent_encode(path, RESERVED_IN_PATHS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unreserved_characters_are_kept_and_in_a_path_slashes() {
        assert_eq!(percent_encode("a-._~/ö &,"), "a-._~%2F%C3%B6%20%26%2C");
        assert_eq!(percent_encode_path("/a b/c?"), "/a%20b/c%3F");
    }
}
