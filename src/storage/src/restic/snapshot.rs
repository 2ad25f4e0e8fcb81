//! A snapshot as `restic snapshots --json` lists it, and the tags in which Fizz records what it knows of one.

use jiff::civil::DateTime;
use serde::Deserialize;

use fizz_model::{WallTime, url::percent_encode_path};

/// The names of tags, which have the form `NAME=VALUE`. The value of these four is the volume.
pub(super) const VOLUME_TAG: &str = "fizz.volume";
pub(super) const MARKED_TAG: &str = "fizz.marked";
pub(super) const INCOMPLETE_TAG: &str = "fizz.incomplete";
pub(super) const REJECTED_TAG: &str = "fizz.rejected";

/// The id of a rejected snapshot.
pub(super) const REJECTS_TAG: &str = "fizz.rejects";

/// The tags of [`Description`].
const TRIGGER_TAG: &str = "fizz.trigger";
const NAME_TAG: &str = "fizz.name";
const MARK_TAG: &str = "fizz.data";
const BYTES_TAG: &str = "fizz.bytes";

/// A snapshot in a repository.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "Listed")]
pub struct Snapshot {
    /// Its id, in hexadecimal digits.
    pub id: String,
    /// When it was started.
    pub time: WallTime,
    /// The node that made it.
    pub hostname: String,
    /// The paths that it has.
    pub paths: Vec<String>,
    /// What is known of it.
    pub description: Description,
    /// `time` in the time zone of its node.
    pub(super) local_time: DateTime,
    /// Whether the newest report about it says that it is damaged.
    pub(super) is_reported: bool,
    tags: Vec<String>,
}

/// Why a snapshot was made, and what it has. Releases before 0.4 recorded none of this.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// What started it.
    pub trigger: Option<Trigger>,
    /// The name that a person gave it, in order to keep it.
    pub name: Option<String>,
    /// Why it is not a backup of the data.
    pub mark: Option<Mark>,
    /// The size of all files. Without it, `mark` is not known either: see [`super::Restic::inspect`].
    pub bytes: Option<u64>,
}

/// What started a backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trigger {
    /// Its schedule.
    Schedule,
    /// A person.
    Manual,
}

/// Why a snapshot is not a backup of the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mark {
    /// The data was empty.
    Empty,
    /// The data was lost, and other files were in its place.
    Lost,
    /// The repository has lost some of it, or it has failed its verification.
    Damaged,
    /// The data was that of a group's member that was not healthy.
    Outdated,
}

#[derive(Deserialize)]
struct Listed {
    id: String,
    time: String,
    #[serde(default)]
    hostname: String,
    paths: Vec<String>,
    #[serde(default)]
    tags: Vec<String>,
}

impl Snapshot {
    /// The value of one of [`super::Pass::labels`].
    #[must_use]
    pub fn label(&self, name: &str) -> Option<&str> {
        tag_value(&self.tags, name)
    }

    /// The values of all tags with this name.
    pub(super) fn labels(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.tags.iter().filter_map(move |tag| tag.strip_prefix(name)?.strip_prefix('='))
    }

    /// Whether it is known that it can't be restored.
    #[must_use]
    #[doc(hidden)]
    pub fn is_damaged(&self) -> bool {
        self.is_reported
    }

    /// Whether it was made as a backup of the data, even if it is damaged now.
    #[must_use]
    #[doc(hidden)]
    pub fn is_backup(&self) -> bool {
        matches!(self.description.mark, None | Some(Mark::Damaged))
    }

    /// Whether it is known to have data that was neither empty nor lost.
    #[must_use]
    pub fn has_data(&self) -> bool {
        self.description.bytes.is_some() && self.description.mark.is_none()
    }
}

impl TryFrom<Listed> for Snapshot {
    type Error = jiff::Error;

    fn try_from(Listed { id, time, hostname, paths, tags }: Listed) -> Result<Self, jiff::Error> {
        // jiff does not read `Z` as a local time.
        let local_time = time.trim_end_matches('Z').parse()?;
        let millis = time.parse::<jiff::Timestamp>()?.as_millisecond();
        let time = WallTime(u64::try_from(millis).unwrap_or(0));
        let description = Description::from_tags(&tags);
        Ok(Self { id, time, hostname, paths, description, local_time, is_reported: false, tags })
    }
}

impl Description {
    fn from_tags(tags: &[String]) -> Self {
        let value = |name| tag_value(tags, name);
        let triggers = [Trigger::Schedule, Trigger::Manual];
        let mark = [Mark::Empty, Mark::Outdated]
            .into_iter()
            .find(|it| value(MARK_TAG) == Some(it.as_str()));
        Self {
            trigger: triggers.into_iter().find(|it| value(TRIGGER_TAG) == Some(it.as_str())),
            name: value(NAME_TAG).map(str::to_owned),
            mark: value(MARKED_TAG).map(|_| mark.unwrap_or(Mark::Lost)),
            bytes: value(BYTES_TAG).and_then(|text| text.parse().ok()),
        }
    }

    /// The options of `restic backup` that record this for a snapshot of a volume.
    ///
    /// A marked snapshot lacks [`VOLUME_TAG`], so neither `restic restore latest --tag` nor an earlier release takes it.
    pub(super) fn tag_options(&self, volume: &str) -> Vec<String> {
        let bytes = self.bytes.map(|bytes| bytes.to_string());
        let tags = [
            (if self.mark.is_some() { MARKED_TAG } else { VOLUME_TAG }, Some(volume)),
            (TRIGGER_TAG, self.trigger.map(Trigger::as_str)),
            (NAME_TAG, self.name.as_deref()),
            (MARK_TAG, self.mark.map(Mark::as_str)),
            (BYTES_TAG, bytes.as_deref()),
        ];
        tags.into_iter().filter_map(|(name, value)| Some(tag_option(name, value?))).collect()
    }
}

impl Trigger {
    fn as_str(self) -> &'static str {
        match self {
            Self::Schedule => "schedule",
            Self::Manual => "manual",
        }
    }
}

impl Mark {
    /// What the data was: `empty` or `lost`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Empty => "empty",
            Self::Lost => "lost",
            Self::Damaged => "damaged",
            Self::Outdated => "outdated",
        }
    }
}

pub(super) fn tag_option(name: &str, value: &str) -> String {
    format!("--tag={name}={}", percent_encode_path(value))
}

fn tag_value<'a>(tags: &'a [String], name: &str) -> Option<&'a str> {
    tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))
}
