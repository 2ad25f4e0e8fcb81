//! Holds the requests of a route while none of its replicas accepts connections, as during an update or a restart.

use std::sync::{
    Mutex,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use fizz_io::lock;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

use crate::limits::{HELD_REQUESTS_MAX, HOLD_TIMEOUT};

/// The time in which a route's requests find no replica. Its limit counts from the first such request, so that the
/// clients of a service that stays broken get their errors at once.
#[derive(Debug)]
pub(super) struct Outage {
    /// Whether `failures` applies. Each response checks it, and this flag avoids the lock.
    is_ongoing: AtomicBool,
    /// The times of the first and the last request that found no replica.
    failures: Mutex<(Instant, Instant)>,
    places: Semaphore,
}

impl Default for Outage {
    fn default() -> Self {
        Self {
            is_ongoing: AtomicBool::new(false),
            failures: Mutex::new((Instant::now(), Instant::now())),
            places: Semaphore::new(HELD_REQUESTS_MAX),
        }
    }
}

impl Outage {
    /// Records that a request has found no replica. Returns whether requests are still held.
    pub(super) fn record_failure(&self, now: Instant) -> bool {
        let mut failures = lock(&self.failures);
        let (first, last) = *failures;
        // Without requests, nothing shows that an outage has ended.
        let continues = self.is_ongoing.swap(true, Relaxed) && now < last + HOLD_TIMEOUT;
        *failures = (if continues { first } else { now }, now);
        now < failures.0 + HOLD_TIMEOUT
    }

    /// Records that a replica has responded.
    pub(super) fn end(&self) {
        if self.is_ongoing.load(Relaxed) {
            self.is_ongoing.store(false, Relaxed);
        }
    }

    /// A place among the held requests, if one is free.
    pub(super) fn take_place(&self) -> Option<SemaphorePermit<'_>> {
        self.places.try_acquire().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_held_only_at_the_beginning_of_an_outage() {
        let outage = Outage::default();
        let start = Instant::now();
        let is_held = |halves: u32| outage.record_failure(start + HOLD_TIMEOUT / 2 * halves);
        assert_eq!([0, 1, 2, 3].map(is_held), [true, true, false, false]);
        outage.end();
        assert!(is_held(4), "a replica has responded");
        assert_eq!(
            [5, 6, 8].map(is_held),
            [true, false, true],
            "the last one follows a long pause"
        );
    }

    #[test]
    fn the_number_of_held_requests_is_limited() {
        let outage = Outage::default();
        let places: Vec<_> = std::iter::from_fn(|| outage.take_place()).collect();
        assert_eq!(places.len(), HELD_REQUESTS_MAX);
    }
}
