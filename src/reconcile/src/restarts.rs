//! Restarts of single containers: those of `fizz restart --index` and `--rolling`, and of the members of a group.
//!
//! A restart only stops a container. That withdraws it, so the next plan starts it again.

use std::sync::Arc;

use fizz_cluster::state::{DesiredState, ReplicaRequests};
use fizz_model::{Millis, ServiceName};

use super::{
    ContainerView, Plan, Project, ServiceView, Step,
    group::turn_order,
    order::{self, JobRequirement, Start},
};

/// Adds this node's steps for the restarts that users have requested of a service. `requests_of` has the requests of
/// each service.
pub fn plan_restarts<'a>(
    project: &Project<'_>,
    name: &ServiceName,
    requests_of: impl Fn(&ServiceName) -> Option<&'a ReplicaRequests>,
    plan: &mut Plan,
) {
    let Some((view, requests)) = project.services.get(name).zip(requests_of(name)) else { return };
    let pending = pending_restarts(view, requests);
    if pending.is_empty() {
        return;
    }
    plan.ready.retain(|ready| ready != name);
    // A container that could not start again keeps running.
    let blocked =
        order::blocked(project, Start::first(view, JobRequirement::Ignored)).map(|it| it.waiting);
    let blocked = blocked.or_else(|| {
        let mut dependencies = view.spec.depends_on.iter().filter(|(_, it)| it.restart);
        let (dependency, _) = dependencies.find(|(name, _)| {
            let other = project.services.get(*name).zip(requests_of(name));
            other.is_some_and(|(view, requests)| !pending_restarts(view, requests).is_empty())
        })?;
        Some(format!("{dependency} to restart").into())
    });
    for (position, container) in pending.iter().enumerate() {
        let id = container.record.id;
        let has_step = plan.steps.iter().any(|(_, step)| step.container() == Some(id));
        if container.record.node != project.me || container.operation_pending || has_step {
            continue;
        }
        let is_rolling = requests.restarts.get(&container.record.run()) == Some(&true);
        let wait = if is_rolling && blocked.is_none() {
            rolling_wait(view, &pending, position)
        } else {
            blocked.clone()
        };
        plan.steps.push((name.clone(), wait.map_or(Step::Stop(id), |it| Step::Wait(id, it))));
    }
    let monitor_period = view.spec.deploy.update.monitor;
    let settling = view.containers.iter().map(|container| monitor_period - container.time_in_state);
    plan.wake = settling.filter(|time| *time != Millis(0)).chain(plan.wake).min();
}

/// The running containers of a service that are still to be restarted, in order. Those that are being replaced, or
/// have no node, are left out.
fn pending_restarts<'v, 'a>(
    view: &'v ServiceView<'a>,
    requests: &ReplicaRequests,
) -> Vec<&'v ContainerView<'a>> {
    let replica = |it: &ContainerView<'_>| view.replica(it.record.slot, it.record.node);
    let pending = replicas(view).filter(|container| {
        let same_replica = replicas(view).filter(|other| replica(other) == replica(container));
        view.record.desired_state == DesiredState::Run
            && container.is_up()
            && requests.restarts.contains_key(&container.record.run())
            && view.has_assignment(container.record)
            && same_replica.count() == 1
    });
    let mut pending: Vec<_> = pending.collect();
    pending.sort_by_key(|it| turn_order(it.record.is_primary(), replica(it)));
    pending
}

fn replicas<'v, 'a>(view: &'v ServiceView<'a>) -> impl Iterator<Item = &'v ContainerView<'a>> {
    view.containers.iter().filter(|container| container.record.one_off.is_none())
}

/// What the container at a position of `pending` waits for, if `update_config.parallelism` replicas are unavailable or come
/// before it. One that does not serve waits for nothing.
fn rolling_wait(
    view: &ServiceView<'_>,
    pending: &[&ContainerView<'_>],
    position: usize,
) -> Option<Arc<str>> {
    let update = &view.spec.deploy.update;
    if update.parallelism == 0 || !pending[position].is_serving() {
        return None;
    }
    let is_back = |it: &ContainerView<'_>| {
        let is_pending = pending.iter().any(|other| other.record.id == it.record.id);
        let has_settled = is_pending || it.time_in_state >= update.monitor;
        (it.is_serving() && has_settled) || it.is_done(view.spec.deploy.restart)
    };
    let away = replicas(view).filter(|it| !is_back(it)).map(|it| (it, "be healthy"));
    let earlier = pending[..position].iter().filter(|it| is_back(it)).map(|it| (*it, "restart"));
    let awaited: Vec<_> = away.chain(earlier).collect();
    if awaited.len() < update.parallelism as usize {
        return None;
    }
    let (first, event) = awaited.first()?;
    Some(format!("{} to {event}", first.record.name).into())
}
