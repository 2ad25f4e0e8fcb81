//! The planned change of each service of a deployment, which users can read before they apply it.

use fizz_cluster::state::{ClusterState, DesiredState, ServiceRecord};
use fizz_model::{ServiceKey, ServiceName};

use super::{decision::ServiceDecision, init::init_container_of, replace_reasons::replaced_image};
use crate::{
    PlannedAction, PlannedService,
    overlap::{Deployed, Overlap},
    projects::{migrations::migrations_of, parsed_project::ParsedProject},
    store::Store,
};

/// The planned change of one service. `current` is its current record in the replicated state, and `record` the new
/// one. Containers are replaced if the hash of the template or the image changes.
pub(super) fn planned_service(
    store: &Store,
    key: &ServiceKey,
    current: Option<&ServiceRecord>,
    record: &ServiceRecord,
) -> PlannedService {
    let current = current
        .filter(|service| !matches!(service.desired_state, DesiredState::DeleteService { .. }));
    let image_changes =
        current.is_some_and(|current| replaced_image(store, key, current, record).is_some());
    let mut planned = PlannedService {
        service: key.service.clone(),
        action: PlannedAction::Keep,
        replicas_before: current.map_or(0, |service| service.replicas),
        replicas_after: record.replicas,
        definition_before: current.map(|service| service.template.definition.clone()),
        definition_after: Some(record.template.definition.clone()),
        other_reasons: vec![],
        rolled_back: None,
    };
    planned.action = match current {
        None => PlannedAction::Create,
        Some(current) if current.template.hash != record.template.hash || image_changes => {
            PlannedAction::Replace
        }
        Some(current) if current.desired_state != record.desired_state => PlannedAction::Start,
        Some(current) if current.replicas != record.replicas => PlannedAction::Scale,
        Some(_) if !planned.changes().is_empty() => PlannedAction::Update,
        Some(_) => PlannedAction::Keep,
    };
    planned
}

/// The planned changes of all services that are applied or removed. Removed init containers are left out, as the
/// removal of their service implies theirs.
pub(super) fn planned_services(
    store: &Store,
    decisions: &[ServiceDecision],
    removed: &[ServiceKey],
) -> Vec<PlannedService> {
    let applied = decisions.iter().map(|decision| decision.plan.clone());
    let removed = removed.iter().filter(|service| init_container_of(store, service).is_none());
    applied.chain(removed.map(|key| planned_removal(key, &store.state))).collect()
}

/// The new services that wait rather than run on two nodes.
pub(super) fn services_that_run_once(
    store: &Store,
    next: &ParsedProject,
    decisions: &[ServiceDecision],
) -> Vec<ServiceName> {
    if store.state.members().nth(1).is_none() {
        return vec![];
    }
    let migrations = migrations_of(&next.spec);
    let mut services = vec![];
    for ServiceDecision { plan, record } in decisions {
        let is_migration = migrations.contains_key(&plan.service);
        let deployed = Deployed { replicas: record.replicas, is_migration };
        if plan.action == PlannedAction::Create
            && Overlap::in_project(store, next, &plan.service, deployed).is_gated()
        {
            services.push(plan.service.clone());
        }
    }
    services
}

fn planned_removal(key: &ServiceKey, state: &ClusterState) -> PlannedService {
    PlannedService {
        service: key.service.clone(),
        action: PlannedAction::Remove,
        replicas_before: state.services().get(key).map_or(0, |service| service.replicas),
        replicas_after: 0,
        definition_before: None,
        definition_after: None,
        other_reasons: vec![],
        rolled_back: None,
    }
}
