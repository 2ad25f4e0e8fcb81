//! Why a container is removed, as far as the replicated state tells at that moment.

use fizz_cluster::state::{Availability, ContainerRecord, DesiredState, Stage};
use fizz_node::NodeView;

pub(super) fn removal_reason(view: &NodeView, container: &ContainerRecord) -> String {
    let state = &view.state;
    let key = &container.service;
    let is_project_removed =
        state.deployments().get(&key.project).is_none_or(|it| it.removal.is_some());
    let service = if is_project_removed { None } else { state.services().get(key) };
    let Some(service) = service else {
        return format!(
            "its {} was removed",
            if is_project_removed { "project" } else { "service" }
        );
    };
    let spec =
        view.projects.get(&key.project).and_then(|project| project.services.get(&key.service));
    let is_draining = state
        .nodes()
        .get(&container.node)
        .is_some_and(|node| node.settings.availability == Availability::Draining);
    let has_failed = service
        .rollout
        .last_failure
        .as_ref()
        .is_some_and(|(version, _)| *version == container.template_hash);
    let is_outdated = !container.matches_template(&service.template);
    let reason = match service.desired_state {
        DesiredState::DeleteService { .. } => "its service was removed",
        DesiredState::RemoveContainers { .. } => "a user removed it",
        DesiredState::Run | DesiredState::Stop => match successor(view, container) {
            _ if is_outdated && (has_failed || service.rollout.stage == Stage::RollingBack) => {
                "its version was rolled back"
            }
            _ if container.liveness_failed => "its health check kept failing",
            _ if is_outdated => "its service was updated",
            _ if spec.is_some_and(|spec| spec.deploy.mode.is_job()) => "its run had ended",
            _ if is_draining => "its node was drained",
            _ if container.slot.0 > service.replicas => "its service was scaled down",
            Some(other) if other.node != container.node => {
                return format!("node {} took over its replica", view.name_of(other.node));
            }
            Some(_) => "a new container took over its replica",
            None => "a user removed it, or its replica left this node",
        },
    };
    reason.to_owned()
}

/// The newer container of the same replica, if there is one.
pub(super) fn successor<'a>(
    view: &'a NodeView,
    container: &ContainerRecord,
) -> Option<&'a ContainerRecord> {
    let mut others = view.state.containers_of(&container.service).filter(|it| it.one_off.is_none());
    others
        .find(|other| other.slot == container.slot && container.created < other.created)
        .map(AsRef::as_ref)
}
