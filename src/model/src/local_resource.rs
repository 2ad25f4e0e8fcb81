//! A node's *local resources*: what only some nodes have, such as volumes, and what other programs have taken there.
//!
//! A node advertises them as one set of strings, which [`LocalResource`] reads and writes.

use std::fmt;

use jiff::{civil::DateTime, tz::Offset};

use crate::WallTime;

const IMAGE: &str = "image:";
const DEVICE: &str = "device/";
const ENGINE_NETWORK: &str = "device/fizz.internal/network=";
const GENERIC: &str = "generic/";
const TAKEN_NAME: &str = "taken/name/";
const TAKEN_PORT: &str = "taken/port/";
const FULL_DISK: &str = "disk/full";
const PLUGIN_VOLUME: &str = "plugin-volume/";
const MISSING_PATH: &str = "read/missing:";
const EMPTY_PATH: &str = "read/empty:";
const FILLED_PATH: &str = "read/filled:";

/// The most networks of its container engine that a node advertises.
pub const ENGINE_NETWORKS_MAX: usize = 256;

/// One of the strings that a node advertises, without the prefix that says its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LocalResource<'a> {
    /// A local volume, by its name. It needs no prefix, as it has neither `/` nor `:`.
    Volume(&'a str),
    /// The absolute host path of a bind mount with data.
    Path(&'a str),
    /// An image that is in no registry, by the first digits of its id.
    Image(&'a str),
    /// A device: `nvidia.com/gpu=0,ALIAS`.
    Device(&'a str),
    /// A network of the node's container engine that containers of the mesh can join, by its name.
    EngineNetwork(&'a str),
    /// One kind of Compose's `generic_resources`: `KIND=2`.
    Generic(&'a str),
    /// The name of a container that Fizz did not create.
    TakenName(&'a str),
    /// A host port that another program uses: `PROTOCOL/PORT/ADDRESS/OWNER`.
    TakenPort(&'a str),
    /// A disk of the daemon or of the runtime is full or read-only.
    FullDisk,
    /// A volume of a plugin whose scope is not `global`, by its name.
    PluginVolume(&'a str),
    /// What the node has at a host path that services only read.
    ReadPath(PathContent, &'a str),
}

/// What a node has at a host path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathContent {
    /// Nothing. A runtime would create an empty directory.
    Missing,
    /// An empty directory.
    Empty,
    /// A file, or a directory with entries.
    Filled,
}

impl PathContent {
    fn prefix(self) -> &'static str {
        match self {
            Self::Missing => MISSING_PATH,
            Self::Empty => EMPTY_PATH,
            Self::Filled => FILLED_PATH,
        }
    }

    /// The string with which a node advertises this content of a path.
    #[must_use]
    pub fn at(self, path: &str) -> String {
        LocalResource::ReadPath(self, path).to_string()
    }
}

impl<'a> LocalResource<'a> {
    /// Reads an advertised string.
    #[must_use]
    pub fn parse(text: &'a str) -> Self {
        (text.starts_with('/').then_some(Self::Path(text)))
            .or_else(|| text.strip_prefix(IMAGE).map(Self::Image))
            .or_else(|| engine_network_name(text).map(Self::EngineNetwork))
            .or_else(|| text.strip_prefix(DEVICE).map(Self::Device))
            .or_else(|| text.strip_prefix(GENERIC).map(Self::Generic))
            .or_else(|| text.strip_prefix(TAKEN_NAME).map(Self::TakenName))
            .or_else(|| text.strip_prefix(TAKEN_PORT).map(Self::TakenPort))
            .or_else(|| (text == FULL_DISK).then_some(Self::FullDisk))
            .or_else(|| text.strip_prefix(PLUGIN_VOLUME).map(Self::PluginVolume))
            .or_else(|| Self::parse_read_path(text))
            .unwrap_or(Self::Volume(text))
    }

    fn parse_read_path(text: &'a str) -> Option<Self> {
        [PathContent::Missing, PathContent::Empty, PathContent::Filled]
            .into_iter()
            .find_map(|content| Some(Self::ReadPath(content, text.strip_prefix(content.prefix())?)))
    }

    /// Whether it is a volume or a path.
    #[must_use]
    pub fn is_data(self) -> bool {
        matches!(self, Self::Volume(_) | Self::Path(_))
    }
}

/// The name in the string of an engine network. That string has the syntax of a device's, in which the kind ends at the last
/// `=` and the name at a comma. Nodes of all releases must read it alike, as they must place replicas alike.
fn engine_network_name(text: &str) -> Option<&str> {
    let names = text.strip_prefix(ENGINE_NETWORK)?;
    if names.contains('=') { None } else { names.split(',').next() }
}

/// The string that a node advertises.
impl fmt::Display for LocalResource<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume(text) | Self::Path(text) => f.write_str(text),
            Self::Image(text) => write!(f, "{IMAGE}{text}"),
            Self::Device(text) => write!(f, "{DEVICE}{text}"),
            Self::EngineNetwork(text) => write!(f, "{ENGINE_NETWORK}{text}"),
            Self::Generic(text) => write!(f, "{GENERIC}{text}"),
            Self::TakenName(text) => write!(f, "{TAKEN_NAME}{text}"),
            Self::TakenPort(text) => write!(f, "{TAKEN_PORT}{text}"),
            Self::FullDisk => f.write_str(FULL_DISK),
            Self::PluginVolume(name) => write!(f, "{PLUGIN_VOLUME}{name}"),
            Self::ReadPath(content, path) => write!(f, "{}{path}", content.prefix()),
        }
    }
}

/// Whether a local resource is a path.
#[must_use]
pub fn is_path(resource: &str) -> bool {
    matches!(LocalResource::parse(resource), LocalResource::Path(_))
}

/// The suffix of the volume or path in which a node keeps the copies that it receives.
const COPIES_SUFFIX: &str = ".fizz-copy";

/// The name or path under which a node keeps the copies that it receives: `shop_data.fizz-copy`.
#[must_use]
pub fn copies_name(volume: &str) -> String {
    format!("{volume}{COPIES_SUFFIX}")
}

/// The data whose copies have this name, if it is a [`copies_name`].
#[must_use]
pub fn copied_data_name(copies: &str) -> Option<&str> {
    copies.strip_suffix(COPIES_SUFFIX)
}

/// Splits the name of data that was set aside, `shop_data.before-20260102T132300Z`, into the name of the data and the
/// time. A number follows the time if its name was taken.
#[must_use]
pub fn earlier_copy_of(name: &str) -> Option<(&str, WallTime)> {
    let (data, suffix) = name.rsplit_once(".before-")?;
    let (time, number) = suffix.split_once('-').unwrap_or((suffix, "1"));
    number.parse::<u32>().ok()?;
    let time = DateTime::strptime("%Y%m%dT%H%M%SZ", time).ok()?;
    let millis = Offset::UTC.to_timestamp(time).ok()?.as_millisecond();
    Some((data, WallTime(millis.try_into().ok()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_an_earlier_copy_has_its_data_and_time() {
        let time = WallTime(86_401_000);
        assert_eq!(earlier_copy_of("db.before-19700102T000001Z"), Some(("db", time)));
        assert_eq!(
            earlier_copy_of("/a.before-1/b.before-19700102T000001Z-2"),
            Some(("/a.before-1/b", time))
        );
        for name in ["db", "db.before-monday", "db.before-19700102T000001Z.fizz-copy"] {
            assert_eq!(earlier_copy_of(name), None);
        }
    }

    #[test]
    fn the_advertised_strings_are_unchanged() {
        for (text, resource) in [
            ("device", LocalResource::Volume("device")),
            ("/device/a", LocalResource::Path("/device/a")),
            ("image:01ab", LocalResource::Image("01ab")),
            ("device/nvidia.com/gpu=0,a", LocalResource::Device("nvidia.com/gpu=0,a")),
            ("device/fizz.internal/network=proxy", LocalResource::EngineNetwork("proxy")),
            (
                "device/fizz.internal/network=a=b",
                LocalResource::Device("fizz.internal/network=a=b"),
            ),
            ("generic/licence=3", LocalResource::Generic("licence=3")),
            ("taken/name/web", LocalResource::TakenName("web")),
            ("taken/port/udp/53/*/a", LocalResource::TakenPort("udp/53/*/a")),
            ("disk/full", LocalResource::FullDisk),
            ("plugin-volume/db", LocalResource::PluginVolume("db")),
            ("read/missing:/a", LocalResource::ReadPath(PathContent::Missing, "/a")),
            ("read/empty:/a", LocalResource::ReadPath(PathContent::Empty, "/a")),
            ("read/filled:/a", LocalResource::ReadPath(PathContent::Filled, "/a")),
        ] {
            assert_eq!(LocalResource::parse(text), resource);
            assert_eq!(resource.to_string(), text);
        }
        let with_comma = LocalResource::parse("device/fizz.internal/network=a,b");
        assert_eq!(with_comma, LocalResource::EngineNetwork("a"));
    }
}
