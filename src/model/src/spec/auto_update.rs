//! `x-fizz.auto_update`: a service follows the newer images of its registry.

use std::fmt;

use crate::{Millis, Schedule, TimeZone, registry::Reference};

/// `x-fizz.auto_update` of a service.
#[derive(Clone, Debug, PartialEq)]
pub struct AutoUpdateSpec {
    /// Which images count as newer.
    pub track: UpdateTrack,
    /// How long the cluster must have known an image.
    pub min_age: Millis,
    /// When updates begin. `None`: at any time.
    pub schedule: Option<(Schedule, TimeZone)>,
    /// Whether updates are deployed, and not only reported.
    pub deploys: bool,
}

/// Which images count as newer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum UpdateTrack {
    /// Other images with the same tag.
    Digest,
    /// Also tags with the same major and minor version.
    Patch,
    /// Also tags with the same major version.
    Minor,
}

/// A tag that is a version, such as `v1.2.3-alpine`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagVersion<'a> {
    prefix: &'a str,
    /// Its numbers, from the major version on.
    pub numbers: Vec<u64>,
    suffix: &'a str,
}

impl<'a> TagVersion<'a> {
    /// `None` unless the tag begins with a number, or with `v` and a number.
    #[must_use]
    pub fn parse(tag: &'a str) -> Option<Self> {
        let (prefix, rest) = tag.split_at_checked(usize::from(tag.starts_with('v')))?;
        let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let (numbers, suffix) = rest.split_at_checked(end)?;
        let numbers =
            numbers.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        Some(Self { prefix, numbers, suffix })
    }
}

/// The images that may replace each other: one tag, or the versions that a track allows. Those have as many numbers as
/// the service's tag, and its suffix. It prints as `docker.io/library/redis:7.2.*-alpine`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ImageSeries {
    /// The registry and the repository.
    pub name: String,
    /// The tag, with `*` for each number that may change.
    pattern: String,
    track: UpdateTrack,
}

impl ImageSeries {
    /// The series of an image, or why it has none.
    pub fn of(image: &str, track: UpdateTrack) -> Result<Self, String> {
        let reference = Reference::parse(image).map_err(|error| error.to_string())?;
        let (Some(tag), None) = (&reference.tag, &reference.digest) else {
            return Err("its image is pinned to a digest; remove the digest".to_owned());
        };
        let pattern = pattern_of(tag, track).ok_or_else(|| {
            format!("the tag `{tag}` is not a version; use one such as `1.2.3`, or `track: digest`")
        })?;
        Ok(Self {
            name: format!("{}/{}", reference.registry, reference.repository),
            pattern,
            track,
        })
    }

    /// Its tag, if it has only one.
    #[must_use]
    pub fn only_tag(&self) -> Option<&str> {
        (!self.pattern.contains('*')).then_some(&self.pattern)
    }

    /// The highest version of the series among some tags.
    pub fn newest<'a>(&self, tags: impl Iterator<Item = &'a str>) -> Option<&'a str> {
        let own = tags.filter(|tag| pattern_of(tag, self.track).as_ref() == Some(&self.pattern));
        own.max_by_key(|tag| TagVersion::parse(tag).map(|version| version.numbers))
    }
}

fn pattern_of(tag: &str, track: UpdateTrack) -> Option<String> {
    let fixed = match track {
        UpdateTrack::Digest => return Some(tag.to_owned()),
        UpdateTrack::Patch => 2,
        UpdateTrack::Minor => 1,
    };
    let TagVersion { prefix, numbers, suffix } = TagVersion::parse(tag)?;
    if numbers.len() <= fixed {
        return Some(tag.to_owned());
    }
    let mut parts = Vec::new();
    for (index, number) in numbers.iter().enumerate() {
        parts.push(if index < fixed { number.to_string() } else { "*".to_owned() });
    }
    Some(format!("{prefix}{}{suffix}", parts.join(".")))
}

impl fmt::Display for ImageSeries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.name, self.pattern)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_keeps_the_form_and_the_suffix_of_its_tag() {
        let tags = [
            "1.2.3",
            "1.2.10",
            "1.2.11-rc1",
            "1.2.9-alpine",
            "1.3.0",
            "1.3",
            "1.4.0-alpine",
            "2.0.0",
            "v1.2.12",
            "latest",
        ];
        let newest = |tag: &str, track| {
            ImageSeries::of(&format!("app:{tag}"), track).unwrap().newest(tags.into_iter())
        };
        assert_eq!(newest("1.2.3", UpdateTrack::Patch), Some("1.2.10"));
        assert_eq!(newest("1.2.3", UpdateTrack::Minor), Some("1.3.0"));
        assert_eq!(newest("1.2.3", UpdateTrack::Digest), Some("1.2.3"));
        assert_eq!(newest("1.2.3-alpine", UpdateTrack::Patch), Some("1.2.9-alpine"));
        assert_eq!(newest("1.2.3-alpine", UpdateTrack::Minor), Some("1.4.0-alpine"));
        assert_eq!(newest("v1.2.0", UpdateTrack::Minor), Some("v1.2.12"));
        assert_eq!(newest("1.2", UpdateTrack::Minor), Some("1.3"));
        let series = |image, track| ImageSeries::of(image, track).map(|it| it.to_string());
        assert_eq!(
            series("redis:7.2.4-alpine", UpdateTrack::Patch).unwrap(),
            "docker.io/library/redis:7.2.*-alpine"
        );
        assert_eq!(series("redis:7.2", UpdateTrack::Patch).unwrap(), "docker.io/library/redis:7.2");
        assert!(series("redis", UpdateTrack::Patch).is_err());
    }
}
