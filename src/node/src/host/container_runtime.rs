//! The status of this machine's container runtime, and what this node advertises about it to the other nodes, in its
//! record in the replicated state.

use std::sync::Arc;

use fizz_cluster::state::{AdvertisedRuntime, NodeRecord};
use fizz_model::{Millis, MonotonicTime};
use fizz_scheduler::RuntimeAvailability;

/// The time after which a runtime that does not answer is advertised as unavailable.
const OUTAGE_MAX: Millis = Millis::from_secs(60);

/// The status of the container runtime.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuntimeStatus {
    /// The node has not asked the runtime yet.
    Unknown,
    /// The runtime answers.
    Up,
    /// The runtime does not answer, for this reason.
    Down(Arc<str>),
}

/// The container runtime of this machine.
#[derive(Debug)]
pub(crate) struct ContainerRuntime {
    status: RuntimeStatus,
    /// The runtime's name and version, once it has answered.
    name: Option<String>,
    /// The runtime in this node's record.
    advertised: Option<String>,
    /// Since when the runtime does not answer.
    down_since: Option<MonotonicTime>,
}

impl ContainerRuntime {
    /// A runtime that was not asked yet. `advertised` is the runtime in this node's last record.
    pub(crate) fn new(advertised: Option<String>) -> Self {
        Self { status: RuntimeStatus::Unknown, name: None, advertised, down_since: None }
    }

    /// Notes that the runtime answers. This is advertised only once the node knows the state of its containers, as the
    /// other nodes rely on that.
    pub(crate) fn found(&mut self, name: &str) {
        self.name = Some(name.to_owned());
        self.down_since = None;
        if self.is_up() {
            self.advertised.clone_from(&self.name);
        }
    }

    /// Notes that the runtime has listed its containers. Returns whether this is the first list since the node's start
    /// or the runtime's last outage.
    pub(crate) fn containers_listed(&mut self) -> bool {
        let is_back = !self.is_up();
        if is_back {
            self.status = RuntimeStatus::Up;
            self.advertised.clone_from(&self.name);
        }
        is_back
    }

    /// Notes that the runtime does not answer. Its containers keep running, so their records stay as they are. Returns
    /// whether the status has changed.
    pub(crate) fn lost(&mut self, reason: &Arc<str>, now: MonotonicTime) -> bool {
        if self.down_since.is_none() {
            self.down_since = Some(now);
            self.advertised = None;
        }
        let status = RuntimeStatus::Down(reason.clone());
        std::mem::replace(&mut self.status, status.clone()) != status
    }

    /// When to advertise the runtime as unavailable. `None` if it answers, or is advertised as unavailable already.
    pub(crate) fn unavailable_at(&self) -> Option<MonotonicTime> {
        if self.advertised.is_some() {
            return None;
        }
        self.down_since.map(|since| since + OUTAGE_MAX)
    }

    /// Advertises the runtime as unavailable.
    pub(crate) fn mark_unavailable(&mut self) {
        self.advertised = Some(AdvertisedRuntime::Unavailable.text().to_owned());
    }

    /// Whether the runtime answers and has listed its containers.
    pub(crate) fn is_up(&self) -> bool {
        self.status == RuntimeStatus::Up
    }

    pub(crate) fn status(&self) -> &RuntimeStatus {
        &self.status
    }

    /// The runtime for this node's record.
    pub(crate) fn advertised(&self) -> Option<String> {
        self.advertised.clone()
    }
}

/// The availability of a node's runtime according to its record. A runtime that is missing in the record may answer
/// again soon, and so counts as available.
pub(crate) fn availability_of(record: &NodeRecord) -> RuntimeAvailability {
    match record.runtime.as_deref().map(AdvertisedRuntime::parse) {
        Some(AdvertisedRuntime::Disabled) => RuntimeAvailability::None,
        Some(AdvertisedRuntime::Unavailable) => RuntimeAvailability::Unavailable,
        Some(AdvertisedRuntime::Named(_)) | None => RuntimeAvailability::Available,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runtime_is_published_after_its_first_list_and_its_outage_after_a_minute() {
        let mut runtime = ContainerRuntime::new(None);
        runtime.found("docker 29");
        assert_eq!((runtime.advertised(), runtime.unavailable_at()), (None, None));
        assert!(runtime.containers_listed() && !runtime.containers_listed());
        assert_eq!(runtime.advertised().as_deref(), Some("docker 29"));
        assert!(runtime.lost(&"gone".into(), MonotonicTime(5)));
        assert!(!runtime.lost(&"gone".into(), MonotonicTime(9)));
        assert_eq!(
            (runtime.advertised(), runtime.unavailable_at()),
            (None, Some(MonotonicTime(60_005)))
        );
        runtime.mark_unavailable();
        assert_eq!(
            (runtime.advertised().as_deref(), runtime.unavailable_at()),
            (Some("none (it is away)"), None)
        );
        runtime.found("docker 30");
        assert_eq!(runtime.advertised().as_deref(), Some("none (it is away)"));
        assert!(runtime.containers_listed());
        assert_eq!(runtime.advertised().as_deref(), Some("docker 30"));
    }
}
