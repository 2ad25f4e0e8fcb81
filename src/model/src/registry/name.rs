//! The names of images, by the grammar of the Go package `distribution/reference`, which Docker uses.

use std::{fmt, str::FromStr};

use super::{familiar_name, split_tag};
use crate::InvalidName;

const REPOSITORY_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// A repository and a tag in their short form, which Docker calls familiar: `docker.io/library/app` is `app:latest`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ImageName {
    repository: String,
    tag: String,
}

impl FromStr for ImageName {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let invalid = |rule| InvalidName {
            text: text.chars().take(REPOSITORY_BYTES_MAX + TAG_BYTES_MAX).collect(),
            expected: "an image name",
            rule,
        };
        if text.contains('@') {
            return Err(invalid("use a tag, not a digest"));
        }
        let repository = familiar_name(text);
        let tag = split_tag(text).1;
        if !is_tag(tag) {
            return Err(invalid("a tag has 1 to 128 letters, digits, `_`, `.` and `-`"));
        }
        let path = match repository.split_once('/') {
            Some((host, path)) if is_host(host) => path,
            Some(_) | None => repository,
        };
        if repository.len() > REPOSITORY_BYTES_MAX || !path.split('/').all(is_path_component) {
            return Err(invalid(
                "a repository has up to 255 lower-case letters and digits, with `/`, `.`, `_` or `-` between them",
            ));
        }
        Ok(Self { repository: repository.to_owned(), tag: tag.to_owned() })
    }
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.repository, self.tag)
    }
}

/// Whether a text is a tag.
pub fn is_tag(text: &str) -> bool {
    has_tag_characters(text) && !text.starts_with(['.', '-'])
}

/// Whether a text has the length and the characters of a tag, whichever of them is first.
pub(super) fn has_tag_characters(text: &str) -> bool {
    (1..=TAG_BYTES_MAX).contains(&text.len())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.' | '-'))
}

fn is_host(text: &str) -> bool {
    text.contains(['.', ':'])
        && text.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '[')
        && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-:[]".contains(c))
}

/// Whether a text is a component of a repository path: lower-case letters and digits, with separators between them.
pub fn is_path_component(text: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator =
        |part: &str| matches!(part, "." | "_" | "__") || part.chars().all(|c| c == '-');
    text.starts_with(is_alphanumeric)
        && text.ends_with(is_alphanumeric)
        && text.split(is_alphanumeric).all(is_separator)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_normalised() {
        for (text, expected) in [
            ("app", "app:latest"),
            ("docker.io/library/app:7", "app:7"),
            ("docker.io/team/my__app--x:V1.0", "team/my__app--x:V1.0"),
            ("reg.example:5000/team/app", "reg.example:5000/team/app:latest"),
            ("localhost/app:7", "localhost/app:7"),
            ("[::1]:5000/app:7", "[::1]:5000/app:7"),
        ] {
            let name: ImageName = text.parse().unwrap();
            assert_eq!(name.to_string(), expected);
            assert_eq!(expected.parse(), Ok(name));
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        let long = "a".repeat(256);
        for text in
            ["", ":7", "app:", "App", "a b", "../a", "a//b", "a..b", "a:-1", "a@sha256:1", &long]
        {
            assert!(text.parse::<ImageName>().is_err(), "{text}");
        }
    }
}
