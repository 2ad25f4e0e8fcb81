//! The normal form of paths (RFC 3986, section 6.2.2). Routes are matched against it, and backends get it, so that no
//! spelling of a path reaches a backend by the wrong route.

use std::borrow::Cow;

use hyper::{Uri, http::uri::PathAndQuery};

use super::error::Error;

/// Decodes the escapes of unreserved characters, writes the others in upper case, escapes what is not ASCII, merges
/// slashes, and resolves dot segments.
pub(super) fn normalize(path: &str) -> Result<Cow<'_, str>, Error> {
    if !path.starts_with('/') {
        return Err(Error::InvalidPath);
    }
    let is_normal = |pair: &[u8]| !matches!(pair, [b'/', b'/' | b'.'] | [_, b'%' | 0x80..]);
    if path.as_bytes().windows(2).all(is_normal) {
        return Ok(Cow::Borrowed(path));
    }
    let decoded = decode(path, is_unreserved)?;
    let mut segments = vec![];
    for segment in decoded.split('/') {
        match segment {
            "" | "." => {}
            ".." => drop(segments.pop().ok_or(Error::InvalidPath)?),
            _ => segments.push(segment),
        }
    }
    let is_directory = matches!(decoded.rsplit('/').next(), Some("" | "." | ".."));
    Ok(Cow::Owned(join(segments, is_directory)))
}

fn is_unreserved(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._~".contains(&byte)
}

/// How the most lenient backend reads a normalized path, if that can differ: `%2F` and `\` are slashes to it, and it
/// ignores `;parameters`, as Tomcat does. Fails if that reveals a dot segment.
///
/// The proxy cannot forward this reading, as other backends depend on the difference: GitLab's API has `%2F` in names.
pub(super) fn lenient_reading(path: &str) -> Result<Option<String>, Error> {
    if !path.bytes().any(|byte| matches!(byte, b'%' | b'\\' | b';')) {
        return Ok(None);
    }
    let decoded = decode(path, |byte| byte.is_ascii_graphic() && byte != b'%')?;
    let mut segments: Vec<&str> = decoded
        .split(['/', '\\'])
        .map(|segment| segment.split_once(';').map_or(segment, |(name, _)| name))
        .collect();
    if segments.iter().any(|segment| matches!(*segment, "." | "..")) {
        return Err(Error::AmbiguousPath);
    }
    let is_directory = segments.last() == Some(&"");
    segments.retain(|segment| !segment.is_empty());
    Ok(Some(join(segments, is_directory)))
}

/// Checks a path that is forwarded as the client wrote it. A backend that does not resolve dot segments would read
/// `/admin/../public` as a path of another route.
pub(super) fn check_raw(path: &str) -> Result<(), Error> {
    let has_dots =
        decode(path, |byte| byte == b'.')?.split('/').any(|segment| matches!(segment, "." | ".."));
    if has_dots { Err(Error::AmbiguousPath) } else { Ok(()) }
}

/// The path and the query of a URI, with another path.
pub(super) fn with_path(uri: &Uri, path: &str) -> Result<PathAndQuery, Error> {
    let target = match (uri.path_and_query(), uri.query()) {
        (Some(same), _) if path == uri.path() && same.as_str().starts_with('/') => {
            return Ok(same.clone());
        }
        (_, Some(query)) => format!("{path}?{query}"),
        (_, None) => path.to_owned(),
    };
    target.try_into().map_err(|_| Error::InvalidPath)
}

fn join(mut segments: Vec<&str>, is_directory: bool) -> String {
    if is_directory {
        segments.push("");
    }
    format!("/{}", segments.join("/"))
}

/// Decodes the escapes of the selected characters. The result is ASCII.
fn decode(path: &str, is_selected: fn(u8) -> bool) -> Result<String, Error> {
    const HEX_DIGITS: &[u8; 16] = b"0123456789ABCDEF";
    let mut decoded = String::with_capacity(path.len());
    let mut bytes = path.bytes();
    while let Some(mut byte) = bytes.next() {
        let mut is_literal = byte.is_ascii_graphic();
        if byte == b'%' {
            let mut digit = || u8::try_from(char::from(bytes.next()?).to_digit(16)?).ok();
            let escaped = digit().zip(digit()).map(|(high, low)| high << 4 | low);
            byte = escaped.filter(|byte| *byte != 0).ok_or(Error::InvalidPath)?;
            is_literal = is_selected(byte);
        }
        if is_literal {
            decoded.push(char::from(byte));
        } else {
            let [high, low] = [byte >> 4, byte & 0xf].map(|digit| HEX_DIGITS[usize::from(digit)]);
            decoded.extend([b'%', high, low].map(char::from));
        }
    }
    Ok(decoded)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn spellings_of_a_path_have_one_normal_form() {
        for (path, normal) in [
            ("/", "/"),
            ("//", "/"),
            ("/a/..", "/"),
            ("//admin//x/", "/admin/x/"),
            ("/public/../admin", "/admin"),
            ("/public/%2e%2E/%61dmin/.", "/admin/"),
            ("/.well-known/a..b", "/.well-known/a..b"),
            ("/a%2fb%20%2561", "/a%2Fb%20%2561"),
            ("/ü", "/%C3%BC"),
        ] {
            assert_eq!(normalize(path).unwrap(), normal, "{path}");
        }
    }

    #[test]
    fn invalid_paths_are_refused() {
        for path in ["", "*", "/..", "/a/../..", "/%", "/%4", "/%zz", "/%00"] {
            assert!(normalize(path).is_err(), "{path}");
        }
    }

    #[test]
    fn the_lenient_reading_has_more_separators_and_no_parameters() {
        assert_eq!(lenient_reading("/admin/x").unwrap(), None);
        for path in ["/admin%2Fx", "/admin\\x", "/admin%5Cx", "/admin;a=b/x", "/%2Fadmin/;/x"] {
            assert_eq!(lenient_reading(path).unwrap().unwrap(), "/admin/x", "{path}");
        }
        for path in ["/a/..%2Fadmin", "/a/..;/admin", "/a\\..\\admin"] {
            assert!(lenient_reading(path).is_err(), "{path}");
        }
    }

    proptest! {
        #[test]
        fn a_normal_form_is_its_own_normal_form(path in "/(/|\\.|a|%2e|%2f|%25|%|2|e|ü){0,12}") {
            if let Ok(normal) = normalize(&path) {
                prop_assert_eq!(normalize(&normal).unwrap(), &*normal);
            }
        }
    }
}
