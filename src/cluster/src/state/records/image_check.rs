//! The records of what registries have said about the images that services follow.

use fizz_model::WallTime;
use serde::{Deserialize, Serialize};

use super::source::{Failures, FailuresEncoding};
use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// `x-fizz.auto_update`, and its records.
pub const IMAGE_UPDATES: Feature =
    Feature { name: "image updates", encoding_version: EncodingVersion(14), first_release: "0.5" };

/// What is known of a series of images.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageCheckRecord {
    /// When the last successful check began.
    pub checked: WallTime,
    /// The images that were the newest at some check, oldest first. An image has an entry for each of its digests.
    pub known: Vec<KnownImage>,
    /// Set if the last check has failed.
    pub failure: Option<Failures>,
    /// Until when no node asks this registry about any image, as it has answered with status 429.
    pub registry_paused_until: WallTime,
}

/// An image in a registry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KnownImage {
    /// Its tag.
    pub tag: String,
    /// The digest of its manifest.
    pub digest: String,
    /// When a node first saw it, under any digest.
    pub since: WallTime,
}

impl KnownImage {
    /// Whether two entries are the same image on the platforms in use, although their digests may differ.
    #[must_use]
    pub fn is_same_image(&self, other: &Self) -> bool {
        self.tag == other.tag && self.since == other.since
    }
}

/// The encoding on disk and between nodes. The order and the types of its fields never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ImageCheckEncoding {
    checked: u64,
    known: List<(String, String, u64)>,
    failure: Option<FailuresEncoding>,
    registry_paused_until: u64,
}

impl From<&ImageCheckRecord> for ImageCheckEncoding {
    fn from(check: &ImageCheckRecord) -> Self {
        Self {
            checked: check.checked.0,
            known: List(
                check
                    .known
                    .iter()
                    .map(|it| (it.tag.clone(), it.digest.clone(), it.since.0))
                    .collect(),
            ),
            failure: check.failure.as_ref().map(Into::into),
            registry_paused_until: check.registry_paused_until.0,
        }
    }
}

impl ImageCheckEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(in crate::state) fn into_record(self) -> Result<ImageCheckRecord, CodecError> {
        let known = self.known.0.into_iter().map(|(tag, digest, since)| KnownImage {
            tag,
            digest,
            since: WallTime(since),
        });
        Ok(ImageCheckRecord {
            checked: WallTime(self.checked),
            known: known.collect(),
            failure: self.failure.map(Into::into),
            registry_paused_until: WallTime(self.registry_paused_until),
        })
    }
}
