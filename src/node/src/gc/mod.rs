//! Garbage collection of the replicated state.

mod collect;
mod compromised_key;
mod rewrap;
mod timers;

use fizz_model::MonotonicTime;

use timers::GcTimers;

/// The controller that removes what no node needs any more.
#[derive(Debug, Default)]
pub(super) struct GarbageCollector {
    timers: GcTimers,
}

impl GarbageCollector {
    /// The collector of a node that has just started.
    pub(super) fn new(now: MonotonicTime) -> Self {
        Self { timers: GcTimers::new(now) }
    }
}
