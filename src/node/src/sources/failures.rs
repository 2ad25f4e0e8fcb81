//! The pauses between attempts that fail.

use fizz_cluster::state::Failures;
use fizz_model::{Millis, WallTime};

/// The pause after the first failure, which doubles up to the second value.
const BACKOFF_MIN: Millis = Millis::from_secs(5);
pub(super) const BACKOFF_MAX: Millis = Millis::from_secs(300);

/// The longest reason in a record. It may quote a server or a build.
pub(super) const REASON_CHARS_MAX: usize = 2_000;

/// A series of failures after one more.
#[must_use]
pub fn next_failure(before: Option<&Failures>, reason: &str, now: WallTime) -> Failures {
    let count = before.map_or(0, |it| it.count);
    Failures {
        since: before.map_or(now, |it| it.since),
        count: count.saturating_add(1),
        retry_at: now + Millis(BACKOFF_MIN.0 << count.min(16)).min(BACKOFF_MAX),
        reason: reason.chars().take(REASON_CHARS_MAX).collect(),
    }
}
