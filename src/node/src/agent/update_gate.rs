//! Says why a replica that has ended gets no container of the new version yet. The rollout itself keeps it waiting.

use fizz_cluster::state::ContainerRecord;
use fizz_reconcile::{Plan, Step};

use super::hold::{Forbidden, Hold, Scope, is_being_replaced};

/// The holds on this node's ended containers of an earlier version, while other replicas are updated first.
pub(super) fn queued_updates(scope: &Scope<'_>, plan: &Plan) -> Vec<Hold> {
    let store = scope.store;
    let mut holds = vec![];
    for container in store.containers.of_services(scope.project, scope.services) {
        if container.node == store.me
            && container.state.has_ended()
            && is_being_replaced(store, container)
            && is_behind_other_replicas(scope, container)
            && !has_step(plan, container)
        {
            holds.push(Hold::of_container(container, Forbidden::Nothing, "its turn in the update"));
        }
    }
    holds
}

/// Whether other replicas have a container of the new version, and this one has none.
fn is_behind_other_replicas(scope: &Scope<'_>, container: &ContainerRecord) -> bool {
    let containers = scope.store.containers.of_service(&container.service);
    let mut updated = containers
        .filter(|other| other.one_off.is_none() && !is_being_replaced(scope.store, other))
        .peekable();
    updated.peek().is_some() && updated.all(|other| other.slot != container.slot)
}

fn has_step(plan: &Plan, container: &ContainerRecord) -> bool {
    plan.steps.iter().any(|(service, step)| {
        step.container() == Some(container.id)
            || (*service == container.service.service
                && matches!(step, Step::CreateRecord(slot, _) if *slot == container.slot))
    })
}
