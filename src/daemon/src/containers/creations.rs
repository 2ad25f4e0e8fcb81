//! The containers that the executor is creating. It inspects each at the end of its launch, so the events of its creation
//! and its renaming need no inspections of their own.

use std::{collections::BTreeSet, sync::Mutex};

use fizz_io::lock;
use fizz_model::ContainerId;
use fizz_runtime::{RuntimeEvent, RuntimeEventKind};

/// The containers that are being created, and have not started yet.
#[derive(Default)]
pub(super) struct Creations(Mutex<BTreeSet<ContainerId>>);

/// Counts a container as being created until it is dropped.
pub(super) struct Creation<'a> {
    creations: &'a Creations,
    container: ContainerId,
}

impl Creations {
    /// The caller must inspect the container after it has dropped the result.
    pub(super) fn begin(&self, container: ContainerId) -> Creation<'_> {
        lock(&self.0).insert(container);
        Creation { creations: self, container }
    }

    /// Records an event, and returns whether its container must be inspected.
    pub(super) fn record(&self, event: &RuntimeEvent) -> bool {
        let mut containers = lock(&self.0);
        match event.kind {
            RuntimeEventKind::Changed => !containers.contains(&event.container),
            RuntimeEventKind::Started
            | RuntimeEventKind::Ended
            | RuntimeEventKind::Removed
            | RuntimeEventKind::OutOfMemory => {
                // The launch may go on for long, with its `post_start` hooks.
                containers.remove(&event.container);
                true
            }
        }
    }
}

impl Drop for Creation<'_> {
    fn drop(&mut self) {
        lock(&self.creations.0).remove(&self.container);
    }
}

#[cfg(test)]
mod tests {
    use fizz_model::RuntimeId;

    use super::*;

    fn event(container: u128, kind: RuntimeEventKind) -> RuntimeEvent {
        RuntimeEvent { runtime_id: RuntimeId("a".into()), container: ContainerId(container), kind }
    }

    #[test]
    fn only_changes_between_the_creation_and_the_start_are_left_out() {
        let creations = Creations::default();
        let _creation = creations.begin(ContainerId(1));
        drop(creations.begin(ContainerId(2)));
        assert!(!creations.record(&event(1, RuntimeEventKind::Changed)));
        assert!(creations.record(&event(2, RuntimeEventKind::Changed)));
        assert!(creations.record(&event(1, RuntimeEventKind::Started)));
        assert!(creations.record(&event(1, RuntimeEventKind::Changed)));
    }
}
