//! Parses the paths, queries and ranges of the OCI distribution protocol.

use std::ops::Range;

/// What a path names. All but the first start with a repository, which is only repeated in `Location` headers.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route<'a> {
    Base,
    Manifest { repository: &'a str, reference: &'a str },
    Blob { digest: &'a str },
    Uploads { repository: &'a str },
    Upload { repository: &'a str, id: &'a str },
}

impl<'a> Route<'a> {
    pub(super) fn parse(path: &'a str) -> Option<Self> {
        if matches!(path, "/v2" | "/v2/") {
            return Some(Self::Base);
        }
        let (rest, last) = path.strip_prefix("/v2/")?.rsplit_once('/')?;
        if let Some(repository) = rest.strip_suffix("/blobs/uploads") {
            let upload = Self::Upload { repository, id: last };
            return Some(if last.is_empty() { Self::Uploads { repository } } else { upload });
        }
        match (rest.rsplit_once('/')?, last) {
            ((repository, "blobs"), "uploads") => Some(Self::Uploads { repository }),
            ((_, "blobs"), digest) => Some(Self::Blob { digest }),
            ((repository, "manifests"), reference) => {
                Some(Self::Manifest { repository, reference })
            }
            _ => None,
        }
    }
}

/// The value of a key in a query.
pub(super) fn query_value<'a>(query: Option<&'a str>, key: &str) -> Option<&'a str> {
    query?.split('&').find_map(|pair| pair.strip_prefix(key)?.strip_prefix('='))
}

/// Decodes a digest from a URL. The colon is the only one of its characters that clients escape.
pub(super) fn unescape(digest: &str) -> String {
    digest.replace("%3A", ":").replace("%3a", ":")
}

/// The bytes that a `Range` header asks for (RFC 9110, 14.1.2): empty if none of them exists, and `None` if the header
/// is to be ignored, as one with several ranges is.
pub(super) fn byte_range(header: &str, size: u64) -> Option<Range<u64>> {
    let range = match header.strip_prefix("bytes=")?.split_once('-')? {
        ("", length) => size.saturating_sub(length.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(size),
    };
    Some(range)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_path_decides_its_route() {
        let repository = "blobs/manifests";
        for (path, expected) in [
            ("blobs/uploads/", Some(Route::Uploads { repository })),
            ("blobs/uploads", Some(Route::Uploads { repository })),
            ("blobs/uploads/7", Some(Route::Upload { repository, id: "7" })),
            ("blobs/sha256:0", Some(Route::Blob { digest: "sha256:0" })),
            ("manifests/blobs", Some(Route::Manifest { repository, reference: "blobs" })),
            ("tags/list", None),
        ] {
            assert_eq!(Route::parse(&format!("/v2/{repository}/{path}")), expected);
        }
        assert_eq!(Route::parse("/v1/_ping"), None);
    }

    #[test]
    fn a_range_is_cut_to_the_blob() {
        for (header, expected) in [
            ("bytes=2-", Some(2..10)),
            ("bytes=2-4", Some(2..5)),
            ("bytes=2-18446744073709551615", Some(2..10)),
            ("bytes=-3", Some(7..10)),
            ("bytes=-30", Some(0..10)),
            ("bytes=10-", Some(10..10)),
            ("bytes=0-1,4-5", None),
            ("lines=1-2", None),
        ] {
            assert_eq!(byte_range(header, 10), expected, "{header}");
        }
    }
}
