//! The counters of routes, and the access log.

use std::{
    collections::VecDeque,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime},
};

use hyper::{Method, Version};
use tokio::time::Instant;

use crate::{
    config::Scheme,
    control::LogPage,
    limits::{LOG_ENTRIES_MAX, LOG_TEXT_BYTES_MAX},
    report::{DURATION_BOUNDS_MS, LogEntry, RouteStats},
};

#[derive(Debug, Default)]
pub(super) struct Counters {
    name: String,
    service: String,
    responses: [AtomicU64; 5],
    duration_buckets: [AtomicU64; DURATION_BOUNDS_MS.len() + 1],
    duration_sum_us: AtomicU64,
    retries: AtomicU64,
}

impl Counters {
    pub(super) fn new(name: String, service: String) -> Self {
        Self { name, service, ..Self::default() }
    }

    pub(super) fn count_response(&self, status: u16, duration: Duration) {
        let duration_us = micros(duration);
        let bucket = DURATION_BOUNDS_MS.partition_point(|bound| bound * 1_000 < duration_us);
        self.responses[usize::from(status / 100).clamp(1, 5) - 1].fetch_add(1, Relaxed);
        self.duration_buckets[bucket].fetch_add(1, Relaxed);
        self.duration_sum_us.fetch_add(duration_us, Relaxed);
    }

    pub(super) fn count_retry(&self) {
        self.retries.fetch_add(1, Relaxed);
    }

    pub(super) fn requests(&self) -> u64 {
        self.responses.iter().map(|count| count.load(Relaxed)).sum()
    }

    pub(super) fn read(&self) -> RouteStats {
        RouteStats {
            name: self.name.clone(),
            service: self.service.clone(),
            responses: self.responses.each_ref().map(|count| count.load(Relaxed)),
            duration_buckets: self
                .duration_buckets
                .iter()
                .map(|count| count.load(Relaxed))
                .collect(),
            duration_sum_us: self.duration_sum_us.load(Relaxed),
            retries: self.retries.load(Relaxed),
        }
    }
}

/// A request in the form that is cheap to write. It becomes a [`LogEntry`] only if somebody reads it.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) started: Instant,
    pub(super) duration: Duration,
    pub(super) client: IpAddr,
    pub(super) scheme: Scheme,
    pub(super) version: Version,
    pub(super) method: Method,
    pub(super) status: u16,
    pub(super) route: Option<Arc<Counters>>,
    pub(super) backend: Option<SocketAddr>,
    pub(super) error: Option<String>,
}

/// A ring of the last requests.
#[derive(Debug, Default)]
pub(super) struct AccessLog {
    /// Each record with its host and path.
    ring: VecDeque<(Record, [String; 2])>,
    /// The sequence number of the next record.
    next: u64,
}

impl AccessLog {
    pub(super) fn push(&mut self, mut record: Record, host: &str, path: &str) {
        if record.method.as_str().len() > LOG_TEXT_BYTES_MAX {
            let start = &record.method.as_str().as_bytes()[..LOG_TEXT_BYTES_MAX];
            record.method = Method::from_bytes(start).unwrap_or_default();
        }
        // A full ring reuses the buffers of its oldest record.
        let oldest = (self.ring.len() == LOG_ENTRIES_MAX).then(|| self.ring.pop_front()).flatten();
        let mut texts = oldest.map(|(_, texts)| texts).unwrap_or_default();
        for (buffer, text) in texts.iter_mut().zip([host, path]) {
            buffer.clear();
            buffer.push_str(&text[..text.floor_char_boundary(LOG_TEXT_BYTES_MAX)]);
        }
        self.ring.push_back((record, texts));
        self.next += 1;
    }

    /// The last `count` entries, but none before the sequence number `from`.
    pub(super) fn read(&self, from: u64, count: usize) -> LogPage {
        #[expect(clippy::disallowed_methods, reason = "the proxy has no other wall clock")]
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let unread = usize::try_from(self.next.saturating_sub(from)).unwrap_or(usize::MAX);
        let first = self.ring.len().saturating_sub(count.min(unread));
        let entries = self.ring.range(first..).map(|(record, texts)| log_entry(record, texts, now));
        LogPage { entries: entries.collect(), next: self.next }
    }
}

/// Converts a record for a reader. `now` is the time since the Unix epoch.
fn log_entry(record: &Record, [host, path]: &[String; 2], now: Duration) -> LogEntry {
    LogEntry {
        time_ms: micros(now.saturating_sub((record.started + record.duration).elapsed())) / 1_000,
        client: record.client,
        scheme: record.scheme,
        version: format!("{:?}", record.version),
        method: record.method.to_string(),
        host: host.clone(),
        path: path.clone(),
        status: record.status,
        duration_us: micros(record.duration),
        service: record.route.as_ref().map(|route| route.service.clone()),
        backend: record.backend,
        error: record.error.clone(),
    }
}

fn micros(duration: Duration) -> u64 {
    duration.as_micros().try_into().unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_that_falls_behind_loses_the_oldest_entries() {
        let record = Record {
            started: Instant::now(),
            duration: Duration::ZERO,
            client: [127, 0, 0, 1].into(),
            scheme: Scheme::Http,
            version: Version::HTTP_11,
            method: Method::GET,
            status: 200,
            route: None,
            backend: None,
            error: None,
        };
        let mut log = AccessLog::default();
        for number in 0..LOG_ENTRIES_MAX + 2 {
            log.push(record.clone(), &"ü".repeat(LOG_TEXT_BYTES_MAX), &format!("/{number}"));
        }
        let page = log.read(0, usize::MAX);
        assert_eq!((page.entries.len(), &*page.entries[0].path), (LOG_ENTRIES_MAX, "/2"));
        assert_eq!(page.entries[0].host.len(), LOG_TEXT_BYTES_MAX);
        assert_eq!(log.read(page.next - 1, 5).entries.len(), 1);
        assert_eq!(log.read(page.next, 5).entries, []);
    }
}
