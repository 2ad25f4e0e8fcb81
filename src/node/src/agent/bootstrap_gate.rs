//! Keeps the empty members of a group from starting until a member with the data is healthy.
//! [`crate::groups::empty_members`] has the rule.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{ContainerRecord, GroupKey};
use fizz_model::{ProjectName, ServiceName};
use fizz_reconcile::{Plan, Step};

use crate::{
    Now,
    groups::{
        bootstrap::write_bootstrap, empty_members::MemberData, members::is_wanted,
        volume::GROUP_VOLUMES,
    },
    store::Store,
};

/// Replaces the starts of such members by waits, and records when a group begins and ends its bootstrap.
pub(super) fn hold_back_empty_members(
    store: &mut Store,
    project: &ProjectName,
    services: &BTreeSet<ServiceName>,
    plan: &mut Plan,
    now: Now,
) {
    let Some(groups) = store.projects.get(project).map(|it| Arc::clone(&it.groups)) else { return };
    // Without the record, a new group can't be told from one that has a database.
    if groups.is_empty() || !store.can_write(GROUP_VOLUMES) {
        return;
    }
    for (group, members) in groups.iter().filter(|(_, it)| !it.is_disjoint(services)) {
        let key = GroupKey { project: project.clone(), group: group.clone() };
        let stopped = store
            .containers
            .of_services(project, members)
            .filter(|container| container.one_off.is_none() && !container.state.is_up());
        let stopped: Vec<Arc<ContainerRecord>> = stopped.cloned().collect();
        if stopped.is_empty() && store.state.bootstraps().get(&key).is_none() {
            continue;
        }
        let is_launching = stopped.iter().any(|container| launch_of(plan, container).is_some());
        let data = MemberData::of(store, &key);
        for container in stopped.iter().filter(|it| is_wanted(store, &it.service, it.slot)) {
            let Some(wait) = data.wait_of(container, now) else { continue };
            if let Some(step) = launch_of(plan, container) {
                *step = Step::Wait(container.id, wait.awaited.into());
            }
            let service = &container.service.service;
            if let Some(reason) = wait.stuck.filter(|_| services.contains(service)) {
                plan.stuck.entry(service.clone()).or_insert_with(|| reason.into());
            }
        }
        let targets = data.next_bootstrap(is_launching);
        write_bootstrap(store, &key, targets, now);
    }
}

/// The step that creates or starts a container. Both record its data as new.
fn launch_of<'a>(plan: &'a mut Plan, container: &ContainerRecord) -> Option<&'a mut Step> {
    plan.steps.iter_mut().map(|(_, step)| step).find(|step| {
        matches!(step, Step::Launch { .. } | Step::Start(..))
            && step.container() == Some(container.id)
    })
}
