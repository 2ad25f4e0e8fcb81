//! The version of restic, and what each version can do (restic's `CHANGELOG.md`).

use std::fmt;

/// A release of restic, without its patch number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32, u32);

impl Version {
    /// The oldest version that Fizz works with.
    pub(super) const OLDEST: Self = Self(0, 14);

    /// Parses the output of `restic version`: `restic 0.18.1 compiled with go1.25.1 on linux/amd64`.
    pub(super) fn parse(output: &str) -> Option<Self> {
        let text = output.lines().find_map(|line| line.strip_prefix("restic "))?;
        let mut numbers = text.trim_start_matches('v').split(['.', ' ', '-']);
        Some(Self(numbers.next()?.parse().ok()?, numbers.next()?.parse().ok()?))
    }

    /// Whether `restic restore` has the option `--sparse`.
    pub(super) fn restores_holes(self) -> bool {
        self >= Self(0, 15)
    }

    /// The command that repairs the index.
    pub(super) fn repair_index_command(self) -> &'static [&'static str] {
        if self >= Self(0, 16) { &["repair", "index"] } else { &["rebuild-index"] }
    }

    /// Whether `restic restore` has the option `--exclude-xattr`.
    pub(super) fn filters_attributes(self) -> bool {
        self >= Self(0, 18)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let parse = |text: &str| Version::parse(&format!("restic {text} compiled with go1.19.8"));
        assert_eq!(parse("0.14.0"), Some(Version::OLDEST));
        assert!(parse("0.9.6").unwrap() < Version::OLDEST);
        assert!(!parse("0.17.3").unwrap().filters_attributes());
        for text in ["0.18.1 (2c4a49a-dirty)", "0.19.1-dev (compiled manually)", "1.0.0"] {
            assert!(parse(text).unwrap().filters_attributes(), "{text}");
        }
        assert_eq!((parse("unknown"), Version::parse("")), (None, None));
    }
}
