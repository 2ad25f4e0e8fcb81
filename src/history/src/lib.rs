//! A node's history: events, the audit trail, the exits and logs of containers, and resource usage.
//!
//! It is one SQLite file, outside the replicated state. Recording only adds to a queue, which [`History::run`] writes,
//! so no caller waits for the disk. The file also has *copies* of other nodes' entries. An entry's *origin* is the node
//! that recorded it. `docs/protocol/history.md` has the format.

mod copies;
mod database;
mod documents;
mod entries;
mod logs;
mod retention;
mod runs;
mod samples;
mod store;
#[cfg(test)]
mod tests;
mod usage;

pub use copies::{COPIES_BYTES_MAX, CopyCursor, Kind};
pub use database::{Error, SIZE_MIN};
pub use documents::{Page, Selection, is_recorded};
pub use logs::{LOG_BYTES_MAX, SavedLine, SavedLog};
pub use store::History;
pub use usage::{SAMPLE_INTERVAL, Sample, Steps, UsageSubject, merge_usage};
