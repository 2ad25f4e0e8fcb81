//! Describes what new records of services and replicas mean for their containers.

use fizz_cluster::state::{
    Change, ContainerRecord, DesiredState, ReplicaRequests, ServiceRecord, Stage,
};
use fizz_model::ServiceKey;
use fizz_node::NodeView;
use fizz_reconcile::is_finished;
use fizz_wire::{ActionPlan, ContainerAction, PlannedContainer};

use crate::render::spec_of;

pub(super) fn describe(view: &NodeView, changes: &[Change], plan: &mut ActionPlan) {
    let mut stopped = vec![];
    let mut interrupted = vec![];
    for change in changes {
        if let Change::Service(key, Some(new)) = change
            && let Some(old) = view.state.services().get(key)
        {
            service(view, key, (old, new), plan);
            if (old.desired_state, new.desired_state) == (DesiredState::Run, DesiredState::Stop) {
                stopped.push(key.service.as_str());
            }
            if old.restart_requests < new.restart_requests && is_running(view, key) {
                interrupted.push(key.service.as_str());
            }
        } else if let Change::Replicas(key, Some(requests)) = change {
            replicas(view, key, requests, plan);
        } else if let Change::Container(id, Some(container)) = change
            && view.state.container(*id).is_none()
        {
            one_off(view, container, plan);
        }
    }
    for (services, warning) in [
        (stopped, "until you start or deploy them, these services are unavailable"),
        (interrupted, "all replicas restart at the same time, which interrupts these services"),
    ] {
        if !services.is_empty() {
            plan.warnings.push(format!("{warning}: {}", services.join(", ")));
        }
    }
}

fn containers_of<'a>(
    view: &'a NodeView,
    key: &'a ServiceKey,
) -> impl Iterator<Item = &'a ContainerRecord> {
    view.state.containers_of(key).map(|it| &**it)
}

fn is_running(view: &NodeView, key: &ServiceKey) -> bool {
    containers_of(view, key).any(|it| it.state.is_up())
}

fn service(
    view: &NodeView,
    key: &ServiceKey,
    (old, new): (&ServiceRecord, &ServiceRecord),
    plan: &mut ActionPlan,
) {
    let containers: Vec<_> = containers_of(view, key).collect();
    let spec = spec_of(view, key);
    let is_global = spec.is_some_and(|spec| spec.deploy.mode.is_global());
    let rolls_out = old.rollout != new.rollout
        && matches!(new.rollout.stage, Stage::Progressing | Stage::RollingBack);
    for replica in &containers {
        // A finished run of a job is neither started nor replaced.
        if new.desired_state == DesiredState::Run
            && new.replicas >= old.replicas
            && spec.is_some_and(|spec| is_finished(replica, new, spec))
        {
            continue;
        }
        // A replica whose successor exists is about to be removed anyway.
        let is_replaced = rolls_out
            && !containers.iter().any(|it| {
                it.slot == replica.slot
                    && (!is_global || it.node == replica.node)
                    && it.matches_template(&new.template)
            });
        if let Some(action) = container_action(replica, (old, new), is_replaced) {
            plan.containers.push(planned_container(view, replica, action));
        }
    }
    let name = &key.service;
    if old.replicas != new.replicas {
        plan.steps.push(format!(
            "the number of replicas of {name} changes from {} to {}",
            old.replicas, new.replicas
        ));
    }
    if rolls_out {
        let version = if new.rollout.stage == Stage::RollingBack { "previous" } else { "new" };
        plan.steps.push(format!("service {name} gets the {version} version"));
    } else if new.rollout.stage == Stage::Paused && old.rollout.stage != Stage::Paused {
        plan.steps.push(format!("the update of {name} is paused"));
    }
    if old.desired_state != DesiredState::Run && new.desired_state == DesiredState::Run {
        plan.steps.push(format!("service {name} is no longer stopped"));
    }
}

/// What a new record of a service means for one of its containers. `is_replaced` is whether a rollout replaces it.
fn container_action(
    container: &ContainerRecord,
    (old, new): (&ServiceRecord, &ServiceRecord),
    is_replaced: bool,
) -> Option<ContainerAction> {
    match new.desired_state {
        DesiredState::DeleteService { .. } | DesiredState::RemoveContainers { .. } => {
            Some(ContainerAction::Remove)
        }
        DesiredState::Stop | DesiredState::Run if container.one_off.is_some() => None,
        DesiredState::Stop => (!container.state.has_ended()).then_some(ContainerAction::Stop),
        DesiredState::Run if new.replicas < old.replicas && container.slot.0 > new.replicas => {
            Some(ContainerAction::Remove)
        }
        DesiredState::Run if is_replaced => Some(ContainerAction::Replace),
        DesiredState::Run if container.state.has_ended() => {
            let is_asked = old.start_requests < new.start_requests
                || old.restart_requests < new.restart_requests;
            is_asked.then_some(ContainerAction::Start)
        }
        DesiredState::Run => {
            (old.restart_requests < new.restart_requests).then_some(ContainerAction::Restart)
        }
    }
}

fn replicas(view: &NodeView, key: &ServiceKey, new: &ReplicaRequests, plan: &mut ActionPlan) {
    let old = view.state.replica_requests().get(key);
    if new.forced.is_some() && old.is_none_or(|old| old.forced != new.forced) {
        let service = &key.service;
        plan.steps.push(format!("the changes of {service} continue without the missing members"));
    }
    for replica in containers_of(view, key).filter(|it| it.one_off.is_none()) {
        let was_stopped = old.is_some_and(|old| old.stopped.contains(&replica.slot));
        let action = match (was_stopped, new.stopped.contains(&replica.slot)) {
            (false, true) => ContainerAction::Stop,
            (true, false) if replica.state.has_ended() => ContainerAction::Start,
            // A stop may still wait for its turn in a group.
            (true, false) if !new.restarts.contains_key(&replica.run()) => {
                plan.steps.push(format!("the stop of {} is cancelled", replica.name));
                continue;
            }
            _ if new.restarts.contains_key(&replica.run()) => ContainerAction::Restart,
            _ => continue,
        };
        plan.containers.push(planned_container(view, replica, action));
    }
}

fn one_off(view: &NodeView, container: &ContainerRecord, plan: &mut ActionPlan) {
    let key = &container.service;
    let spec = spec_of(view, key);
    let image = spec.map(|spec| format!(", with the image `{}`", spec.container.image));
    plan.steps.push(format!(
        "node {} runs {} once{}",
        view.name_of(container.node),
        key.service,
        image.unwrap_or_default()
    ));
    if is_running(view, key) {
        plan.warnings.push(format!(
            "a container of {} is running, and continues beside this one",
            key.service
        ));
    }
}

/// Adds the running containers of these services to a plan.
pub fn plan_interruption(
    view: &NodeView,
    services: &[ServiceKey],
    action: &ContainerAction,
    plan: &mut ActionPlan,
) {
    let running =
        view.state.containers().filter(|it| it.state.is_up() && services.contains(&it.service));
    plan.containers.extend(running.map(|it| planned_container(view, it, action.clone())));
}

pub(crate) fn planned_container(
    view: &NodeView,
    container: &ContainerRecord,
    action: ContainerAction,
) -> PlannedContainer {
    let node_name = view.name_of(container.node);
    PlannedContainer { name: container.name.to_string(), node_name, action }
}
