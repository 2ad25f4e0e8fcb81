//! Primary checks of this node's containers. A result only sets the role in the container's record, and never causes a
//! restart. The checks go on while a container stops, as its `pre_stop` hook may hand the role to another replica.

use fizz_cluster::state::{ContainerRecord, PRIMARY_CHECKS};
use fizz_model::ContainerId;

use super::{ContainerAgent, primary_checker::PrimaryChecker};
use crate::{HealthCheckResult, Now, store::Store};

impl ContainerAgent {
    /// Starts, replaces or ends the primary checks of a running container, as its service's definition says.
    pub(super) fn update_primary_checker(&mut self, store: &mut Store, id: ContainerId, now: Now) {
        let Some(record) = store.state.container(id).filter(|it| it.one_off.is_none()) else {
            return;
        };
        let Some(current) = store.projects.spec_of(&record.service) else { return };
        let Some(container) = self.containers.get_mut(&id).filter(|it| it.alive) else { return };
        let Some(current) = &current.x_fizz.primary else {
            container.primary_checker = None;
            return store.update_container_record(id, now, |it| it.passes_primary_check = false);
        };
        // During a rollout, the new check may not work with the old version.
        let own = store.projects.spec_of_template(&record.service, record.template_hash);
        let check = own.and_then(|spec| spec.x_fizz.primary.as_ref()).unwrap_or(current);
        if container.primary_checker.as_ref().is_none_or(|checker| checker.check != *check) {
            container.primary_checker = Some(PrimaryChecker {
                check: check.clone(),
                due: Some(now.monotonic),
                failures: 0,
            });
        }
    }

    /// Applies the result of a primary check. One without an answer fails only if another replica passes. Otherwise a
    /// primary would lose all its connections whenever it is busy, although no other replica could take them.
    pub(crate) fn primary_checked(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        result: Option<HealthCheckResult>,
        now: Now,
    ) {
        let Some(container) = self.containers.get_mut(&id) else { return };
        container.is_probing_primary = false;
        // The result does not count if the check started for an earlier run or by an earlier definition.
        let checker = container.primary_checker.as_mut().filter(|checker| checker.due.is_none());
        let Some((checker, record)) = checker.zip(store.state.container(id)) else { return };
        let passed = result.map(|it| it.passed).filter(|passed| *passed || !container.paused);
        let passed = passed.or_else(|| has_rival(store, record).then_some(false));
        let was_primary = record.passes_primary_check;
        // During the trial of an upgrade, the previous release must be able to read the record.
        let is_primary = checker.finish(passed, was_primary, now.monotonic)
            && store.state.encoding_version_max() >= PRIMARY_CHECKS.encoding_version;
        if is_primary != was_primary {
            store.work_queue.enqueue(&record.service.project);
            store.update_container_record(id, now, |it| it.passes_primary_check = is_primary);
        }
    }
}

/// Whether another replica of a container's service or group passes the check on a living node.
fn has_rival(store: &Store, record: &ContainerRecord) -> bool {
    let group_of = |it: &ContainerRecord| store.projects.spec_of(&it.service)?.x_fizz.group.clone();
    let group = group_of(record);
    store.containers.of_project(&record.service.project).any(|other| {
        let is_peer =
            other.service == record.service || (group.is_some() && group_of(other) == group);
        other.is_primary() && other.id != record.id && is_peer && store.is_alive(other.node)
    })
}
