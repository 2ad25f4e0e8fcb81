//! Keeps the empty members of a group from starting until a member with the data is healthy.
//! [`crate::data::members::empty_members`] has the rule.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{ContainerRecord, GroupKey};
use fizz_model::{ProjectName, ServiceName};
use fizz_reconcile::{Plan, Step};

use super::hold::{Forbidden, Hold};
use crate::{
    Now,
    data::members::{
        bootstrap::write_bootstrap, empty_members::MemberData, group_volume::GROUP_VOLUMES,
    },
    groups::members::is_wanted,
    store::Store,
};

/// The holds on such members. It also records when a group begins and ends its bootstrap.
pub(super) fn empty_members(
    store: &mut Store,
    project: &ProjectName,
    services: &BTreeSet<ServiceName>,
    plan: &Plan,
    now: Now,
) -> Vec<Hold> {
    let Some(groups) = store.projects.get(project).map(|it| Arc::clone(&it.groups)) else {
        return vec![];
    };
    // Without the record, a new group can't be told from one that has a database.
    if groups.is_empty() || !store.can_write(GROUP_VOLUMES) {
        return vec![];
    }
    let mut holds = vec![];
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
        let is_launching = stopped.iter().any(|container| is_launched(plan, container));
        let data = MemberData::of(store, &key);
        for container in stopped.iter().filter(|it| is_wanted(store, &it.service, it.slot)) {
            let Some(wait) = data.wait_of(container, now) else { continue };
            let hold = Hold::of_container(container, Forbidden::Launch, wait.awaited);
            holds.push(Hold { stuck: wait.stuck.map(Into::into), ..hold });
        }
        let targets = data.next_bootstrap(is_launching);
        write_bootstrap(store, &key, targets, now);
    }
    holds
}

/// Whether a plan creates or starts a container. Both record its data as new.
fn is_launched(plan: &Plan, container: &ContainerRecord) -> bool {
    plan.steps.iter().any(|(_, step)| {
        matches!(step, Step::Launch { .. } | Step::Start(..))
            && step.container() == Some(container.id)
    })
}
