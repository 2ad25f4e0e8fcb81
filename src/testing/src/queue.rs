//! Virtual time: a queue of events, sorted by time, and the clock that follows it.

use std::{cmp::Reverse, collections::BinaryHeap};

use fizz_model::{MonotonicTime, Now, WallTime};

/// Microseconds of virtual time.
pub type Micros = u64;

/// One millisecond.
pub const MILLI: Micros = 1_000;
/// One second.
pub const SECOND: Micros = 1_000_000;

struct QueuedEvent<T> {
    time: Micros,
    /// The order in which events of the same time were scheduled.
    order: u64,
    event: T,
}

/// The scheduled events, and the virtual time.
pub struct Queue<T> {
    /// The virtual time.
    pub now: Micros,
    heap: BinaryHeap<Reverse<QueuedEvent<T>>>,
    order: u64,
}

impl<T> PartialEq for QueuedEvent<T> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl<T> Eq for QueuedEvent<T> {}

impl<T> PartialOrd for QueuedEvent<T> {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl<T> Ord for QueuedEvent<T> {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.time, self.order).cmp(&(other.time, other.order))
    }
}

impl<T> Queue<T> {
    /// An empty queue whose clock shows this time.
    pub fn starting_at(now: Micros) -> Self {
        Self { now, heap: BinaryHeap::new(), order: 0 }
    }

    /// The time as a node reads it, if its wall clock showed `wall_start_ms` at the virtual time zero.
    pub fn clocks(&self, wall_start_ms: u64) -> Now {
        let millis = self.now / MILLI;
        Now { monotonic: MonotonicTime(millis), wall: WallTime(wall_start_ms + millis) }
    }

    /// Schedules an event. If its time has passed, it is due now.
    pub fn schedule(&mut self, time: Micros, event: T) {
        self.order += 1;
        self.heap.push(Reverse(QueuedEvent { time: time.max(self.now), order: self.order, event }));
    }

    /// Lets time pass at once. All events that were scheduled within it are due then.
    pub fn skip(&mut self, span: Micros) {
        self.now += span;
    }

    /// The next event up to a time. The clock advances to the event, or to that time.
    pub fn next(&mut self, until: Micros) -> Option<T> {
        if self.heap.peek().is_none_or(|first| until < first.0.time) {
            self.now = until;
            return None;
        }
        let first = self.heap.pop()?.0;
        self.now = self.now.max(first.time);
        Some(first.event)
    }
}
