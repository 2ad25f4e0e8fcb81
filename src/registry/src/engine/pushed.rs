//! The tags under which container engines have pushed manifests, until the daemon asks for them.

use std::{collections::VecDeque, sync::Mutex, time::Duration};

use fizz_io::lock;
use tokio::time::Instant;

use crate::{Digest, store::Pin};

/// The maximum number of tags. The oldest is forgotten first.
const TAGS_MAX: usize = 256;

const TAG_TTL: Duration = Duration::from_secs(600);

/// The tags in the order of their pushes. The [`Pin`] of each protects its image from garbage collection.
#[derive(Default)]
pub(crate) struct PushedTags(Mutex<VecDeque<(String, Pin, Instant)>>);

impl PushedTags {
    pub(super) fn insert(&self, tag: &str, manifest: Pin) {
        let mut tags = lock(&self.0);
        tags.retain(|(other, ..)| other != tag);
        if tags.len() == TAGS_MAX {
            tags.pop_front();
        }
        tags.push_back((tag.to_owned(), manifest, Instant::now()));
    }

    pub(crate) fn take(&self, tag: &str) -> Option<Digest> {
        let mut tags = lock(&self.0);
        let position = tags.iter().position(|(other, ..)| other == tag)?;
        tags.remove(position).map(|(_, manifest, _)| manifest.digest().clone())
    }

    pub(super) fn expire(&self) {
        lock(&self.0).retain(|(.., pushed)| pushed.elapsed() < TAG_TTL);
    }
}
