//! Init containers that a deployment does not run again, because their service already runs the planned template.

use std::collections::BTreeSet;

use fizz_model::{ServiceKey, ServiceName, Slot, spec::ProjectSpec};

use super::decision::ServiceDecision;
use crate::{PlannedAction, store::Store};

/// Marks init containers as completed if all replicas of their service run the planned template already. For a
/// global service, `placement::inputs::nodes_with_init_done` determines this for each node.
pub(super) fn skip_completed_init_containers(
    store: &Store,
    project: &ProjectSpec,
    decisions: &mut [ServiceDecision],
) {
    let services = decisions.iter().filter(|decision| {
        let spec = project.services.get(&decision.plan.service);
        spec.is_some_and(|spec| !spec.init_containers.is_empty())
    });
    let up_to_date_services: BTreeSet<ServiceName> = services
        .filter(|decision| is_up_to_date(store, project, decision))
        .map(|decision| decision.plan.service.clone())
        .collect();
    if up_to_date_services.is_empty() {
        return;
    }
    for ServiceDecision { plan, record } in decisions {
        let spec = project.services.get(&plan.service);
        let init_container_of = spec.and_then(|spec| spec.init_container_of());
        let is_completed = init_container_of.is_some_and(|init_container_of| {
            up_to_date_services.iter().any(|service| service.as_str() == init_container_of)
        });
        if is_completed && matches!(plan.action, PlannedAction::Create | PlannedAction::Replace) {
            if !is_global(project, &plan.service) {
                record.completed_job_slots = (1..=record.replicas).map(Slot).collect();
            }
            plan.action = PlannedAction::Update;
        }
    }
}

/// Whether all replicas of a service already run with the decided template.
fn is_up_to_date(store: &Store, project: &ProjectSpec, decision: &ServiceDecision) -> bool {
    let record = &decision.record;
    let service = decision.plan.service.clone();
    let key = ServiceKey { project: project.name.clone(), service };
    let (up_to_date, others): (Vec<_>, Vec<_>) = store
        .containers
        .of_service(&key)
        .filter(|container| container.one_off.is_none())
        .partition(|container| {
            container.state.is_up() && container.matches_template(&record.template)
        });
    let slots: BTreeSet<Slot> = up_to_date.iter().map(|container| container.slot).collect();
    if is_global(project, &decision.plan.service) {
        others.is_empty() && !up_to_date.is_empty()
    } else {
        record.replicas != 0 && (1..=record.replicas).all(|slot| slots.contains(&Slot(slot)))
    }
}

fn is_global(project: &ProjectSpec, service: &ServiceName) -> bool {
    let spec = project.services.get(service);
    spec.is_some_and(|spec| spec.deploy.mode.is_global())
}
