//! Warns when a group is scaled down so far that it may stop accepting writes.

use std::collections::BTreeMap;

use fizz_cluster::state::DesiredState;
use fizz_model::{ProjectName, ServiceKey, ServiceName};

use crate::{FieldError, store::Store};

/// A warning for each group of a project of whose members no majority remains, once the services in `planned` have these
/// numbers of replicas. A group that keeps no member is stopped on purpose, so it gets none.
pub(crate) fn lost_majority_warnings(
    store: &Store,
    project: &ProjectName,
    planned: &BTreeMap<ServiceName, u32>,
) -> Vec<FieldError> {
    let Some(parsed) = store.projects.get(project) else { return vec![] };
    let mut warnings = vec![];
    for (group, services) in parsed.groups.iter() {
        let mut members = 0;
        let mut remaining = 0;
        let mut shrinking = None;
        for service in services {
            let current = replicas_of(store, project, service);
            let kept = planned.get(service).map_or(current, |replicas| current.min(*replicas));
            members += u64::from(current);
            remaining += u64::from(kept);
            if kept < current {
                shrinking = Some(service);
            }
        }
        if let Some(service) = shrinking
            && remaining > 0
            && remaining <= members / 2
        {
            let message = format!(
                "the group {group} keeps only {remaining} of its {members} members, so it may stop \
                 accepting writes; keep at least {}, or first configure the database for fewer",
                members / 2 + 1
            );
            warnings.push(FieldError::new(&["services", service.as_str()], message));
        }
    }
    warnings
}

/// The current number of a service's replicas.
fn replicas_of(store: &Store, project: &ProjectName, service: &ServiceName) -> u32 {
    let key = ServiceKey { project: project.clone(), service: service.clone() };
    match store.state.services().get(&key) {
        Some(record) if !matches!(record.desired_state, DesiredState::DeleteService { .. }) => {
            record.replicas
        }
        Some(_) | None => 0,
    }
}
