//! The in-memory state of all containers of this node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::ClusterState;
use fizz_model::{ContainerId, MonotonicTime};

use super::local_container::LocalContainer;
use crate::{Activity, CheckResult, Effect};

/// The containers of this node.
#[derive(Debug, Default)]
pub(super) struct LocalContainers {
    containers: BTreeMap<ContainerId, LocalContainer>,
    /// The containers that the runtime has reported once, and that have no record in the replicated state.
    unrecorded: BTreeSet<ContainerId>,
    /// Whether the runtime has listed its containers since the start of this node.
    has_listed: bool,
}

impl LocalContainers {
    pub(super) fn get(&self, id: &ContainerId) -> Option<&LocalContainer> {
        self.containers.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &ContainerId) -> Option<&mut LocalContainer> {
        self.containers.get_mut(id)
    }

    /// The state of a container, which is created if there is none.
    pub(super) fn entry(&mut self, id: ContainerId) -> &mut LocalContainer {
        self.containers.entry(id).or_default()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&ContainerId, &LocalContainer)> {
        self.containers.iter()
    }

    /// Ends the delays after failed operations, because the reason for the failures may be gone.
    pub(super) fn retry_failed_operations(&mut self) {
        for container in
            self.containers.values_mut().filter(|container| container.operation_failures > 0)
        {
            container.operation_backoff_until = None;
            container.operation_failures = 0;
        }
    }

    /// Removes the state of a container that is gone.
    pub(super) fn remove(&mut self, id: &ContainerId) {
        self.containers.remove(id);
    }

    /// Handles the ids in a list of the runtime. Returns whether this is its first list since the start of this node.
    /// Only that list lets this node adopt containers without a record at once, by writing a record for them.
    pub(super) fn begin_listing(&mut self, listed: &BTreeSet<ContainerId>) -> bool {
        let is_first = !std::mem::replace(&mut self.has_listed, true);
        if is_first {
            self.unrecorded.extend(listed);
        }
        is_first
    }

    /// Notes that the runtime's first list was applied.
    pub(super) fn end_first_listing(&mut self) {
        self.unrecorded.clear();
    }

    /// Whether to adopt a reported container without a record. After the first list it must be reported twice, as a
    /// single report may be late and the container removed in the meantime.
    pub(super) fn may_adopt(&mut self, id: ContainerId) -> bool {
        !self.unrecorded.insert(id) && self.unrecorded.remove(&id)
    }

    /// Forgets the report of a container without a record, because the runtime no longer has the container.
    pub(super) fn forget_unrecorded(&mut self, id: ContainerId) {
        self.unrecorded.remove(&id);
    }

    /// When the next check, retry or deadline of a container is due.
    pub(super) fn due(&self) -> Option<MonotonicTime> {
        self.containers.values().flat_map(|it| [it.due(), it.primary_check_due()]).flatten().min()
    }

    /// Applies the backoffs and job deadlines that have expired. Returns their containers.
    pub(super) fn take_due(&mut self, now: MonotonicTime) -> Vec<ContainerId> {
        let due = self
            .containers
            .iter_mut()
            .filter(|(_, container)| container.next_timeout().is_some_and(|due| due <= now));
        let mut ids = vec![];
        for (id, container) in due {
            container.apply_timeouts(now);
            ids.push(*id);
        }
        ids
    }

    /// Starts the health checks that are due, and returns the effects that make the daemon run them.
    pub(super) fn start_checks(&mut self, state: &ClusterState, now: MonotonicTime) -> Vec<Effect> {
        let mut checks = vec![];
        for (&container, local_container) in &mut self.containers {
            let may_check = local_container.is_checkable() && !local_container.is_probing;
            let Some(checker) = &mut local_container.health_checker else { continue };
            if !may_check || checker.due().is_none_or(|due| now < due) {
                continue;
            }
            let record = state.container(container);
            let Some(runtime_id) = record.and_then(|container| container.runtime_id.clone()) else {
                continue;
            };
            checker.start_check();
            local_container.is_probing = true;
            let test = checker.check().test.clone();
            let timeout = checker.timeout(now);
            let address = local_container.address;
            checks.push(Effect::Probe { container, runtime_id, address, test, timeout });
        }
        checks
    }

    /// Starts the primary checks that are due, and returns the effects that make the daemon run them.
    pub(super) fn start_primary_checks(
        &mut self,
        state: &ClusterState,
        now: MonotonicTime,
    ) -> Vec<Effect> {
        let mut effects = vec![];
        for (&container, local) in &mut self.containers {
            if local.primary_check_due().is_some_and(|due| due <= now)
                && let Some(record) = state.container(container)
                && let Some(runtime_id) = record.runtime_id.clone()
                && let Some(checker) = &mut local.primary_checker
            {
                checker.due = None;
                local.is_probing_primary = true;
                let check = checker.check.clone();
                effects.push(Effect::ProbePrimary {
                    container,
                    runtime_id,
                    address: local.address,
                    check,
                });
            }
        }
        effects
    }

    /// What is being done with each container: pulling, starting, waiting.
    pub(super) fn activities(&self) -> BTreeMap<ContainerId, Activity> {
        self.containers
            .iter()
            .filter_map(|(id, local_container)| Some((*id, local_container.activity.clone()?)))
            .collect()
    }

    /// The last health check results of each container, the newest last.
    pub(super) fn checks(&self) -> BTreeMap<ContainerId, Arc<[CheckResult]>> {
        let checked = self.containers.iter().filter(|(_, container)| !container.checks.is_empty());
        checked.map(|(id, local_container)| (*id, Arc::clone(&local_container.checks))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_without_a_record_is_adopted_from_the_first_list_or_when_seen_twice() {
        let listed = ContainerId(1);
        let late = ContainerId(2);
        let mut containers = LocalContainers::default();
        assert!(containers.begin_listing(&[listed].into()));
        assert!(containers.may_adopt(listed));
        containers.end_first_listing();
        assert!(!containers.begin_listing(&[listed, late].into()));
        assert!(!containers.may_adopt(late) && containers.may_adopt(late));
        assert!(!containers.may_adopt(late));
        containers.forget_unrecorded(late);
        assert!(!containers.may_adopt(late));
    }
}
