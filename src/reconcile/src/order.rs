//! The start and stop order of a project's services.
//!
//! A service's *pre-rollout jobs* are its `pre_deploy` job and its init containers. They complete before its containers
//! start.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{DesiredState, Stage};
use fizz_model::{
    ContainerState, NodeId, ServiceName,
    spec::{DependencyCondition, NamespaceMode, NetworkMode, ServiceSpec},
};

use super::{ContainerView, Project, ServiceView, container_view};

/// Whether a service meets the condition that a dependent waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum DependencyStatus {
    /// The condition holds.
    Met,
    /// The condition does not hold yet, for this reason.
    Waiting(Arc<str>),
    /// The condition will not hold without help, for this reason.
    Failed(Arc<str>),
}

/// Why a service's containers do not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Blocked {
    /// What the containers wait for: `db to be healthy`.
    pub(super) waiting: Arc<str>,
    /// Whether the condition will not hold without help.
    pub(super) is_permanent: bool,
}

/// Whether a container that starts waits for the service's pre-deploy jobs and init containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobRequirement {
    /// The container starts after all jobs have completed.
    Required,
    /// The container starts after the init containers of its node have completed, as its version has not run there yet.
    InitOnNode,
    /// The container waits for no job: it stays at the previous version, or the jobs completed before its first start.
    Ignored,
}

/// A container that is about to start.
#[derive(Clone, Copy, Debug)]
pub(super) struct Start<'a> {
    pub(super) spec: &'a ServiceSpec,
    pub(super) jobs: JobRequirement,
    /// Whether a rollback has restored its service.
    pub(super) is_restored: bool,
    /// Whether it only keeps up a replica that has run before. A newer version of the project that still waits for its
    /// migrations, which may never complete, does not hold it back.
    pub(super) is_recovery: bool,
}

impl<'a> Start<'a> {
    /// The first start of a container of the service's current version.
    pub(super) fn first(view: &ServiceView<'a>, jobs: JobRequirement) -> Self {
        Self { spec: view.spec, jobs, is_restored: view.role.is_restored, is_recovery: false }
    }

    /// Whether a dependency meets its condition for this start.
    fn status_of(
        &self,
        name: &ServiceName,
        view: &ServiceView<'_>,
        condition: DependencyCondition,
        required_node: Option<NodeId>,
    ) -> DependencyStatus {
        let status = dependency_status(name, view, condition, required_node, self.is_recovery);
        if condition != DependencyCondition::Completed || !view.role.is_migration {
            return status;
        }
        let is_of_newer_version = (self.is_restored && !view.role.is_restored)
            || (self.is_recovery && view.record.rollout.stage != Stage::Done);
        let has_failed_in_rollback =
            view.role.is_restored && matches!(status, DependencyStatus::Failed(_));
        if is_of_newer_version || has_failed_in_rollback { DependencyStatus::Met } else { status }
    }
}

/// What blocks the start of a container, if anything.
pub(super) fn blocked(project: &Project<'_>, start: Start<'_>) -> Option<Blocked> {
    let Start { spec, jobs, .. } = start;
    let mut waiting = None;
    for (name, dependency) in &spec.depends_on {
        let is_job = spec.pre_rollout_jobs().any(|service| service == name);
        let runs_on_each_node = spec.init_containers.contains(name)
            && project.services.get(name).is_some_and(|init_container| init_container.is_global);
        let required_node = match jobs {
            JobRequirement::InitOnNode if is_job && runs_on_each_node => Some(project.me),
            JobRequirement::InitOnNode | JobRequirement::Ignored if is_job => continue,
            JobRequirement::Required | JobRequirement::InitOnNode | JobRequirement::Ignored => None,
        };
        let status = match project.services.get(name) {
            Some(view) if !is_job && is_waived(view, dependency.condition) => DependencyStatus::Met,
            Some(view) if is_serving_in_same_group(view, spec) => DependencyStatus::Met,
            Some(view) => start.status_of(name, view, dependency.condition, required_node),
            // A later version has fewer init containers.
            None if spec.init_containers.contains(name) => DependencyStatus::Met,
            None if is_job && dependency.required => {
                DependencyStatus::Failed(format!("{name}, which is not deployed").into())
            }
            None => DependencyStatus::Met,
        };
        match status {
            DependencyStatus::Met => {}
            DependencyStatus::Failed(_) if !dependency.required => {}
            DependencyStatus::Failed(waiting) => {
                return Some(Blocked { waiting, is_permanent: true });
            }
            DependencyStatus::Waiting(reason) => {
                waiting = Some(Blocked { waiting: reason, is_permanent: false })
            }
        }
    }
    waiting.or_else(|| stopped_namespace_owner(project, spec))
}

/// Whether a dependency is a serving member of the service's own group. Its version does not matter: it is not updated
/// while this service is missing, so waiting for that would never end.
fn is_serving_in_same_group(view: &ServiceView<'_>, spec: &ServiceSpec) -> bool {
    spec.x_fizz.group.is_some()
        && view.spec.x_fizz.group == spec.x_fizz.group
        && view.containers.iter().any(|it| it.record.one_off.is_none() && it.is_serving())
}

/// Whether a person has stopped or removed a dependency. Commands start the dependencies before their dependents, so that
/// person has asked for the service without it, as with `up --no-deps`. A stopped migration must still complete.
fn is_waived(view: &ServiceView<'_>, condition: DependencyCondition) -> bool {
    match view.record.desired_state {
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => true,
        DesiredState::Stop => condition != DependencyCondition::Completed,
        DesiredState::Run => condition != DependencyCondition::Completed && is_killed(view),
    }
}

/// Whether a user has killed all replicas of a service.
fn is_killed(view: &ServiceView<'_>) -> bool {
    let mut replicas = view.containers.iter().filter(|it| it.record.one_off.is_none()).peekable();
    replicas.peek().is_some()
        && replicas.all(|it| {
            it.record.stopped_on_request
                && it.matches_template(&view.record.template)
                && container_view::has_ended_for_good(it, view.record, view.spec.deploy.restart)
        })
}

/// Whether a service no longer waits for its `pre_deploy` job and its init containers.
pub(super) fn have_jobs_completed(project: &Project<'_>, view: &ServiceView<'_>) -> bool {
    let start = Start::first(view, JobRequirement::Required);
    view.spec.pre_rollout_jobs().all(|name| {
        project.services.get(name).is_none_or(|job| {
            start.status_of(name, job, DependencyCondition::Completed, None)
                == DependencyStatus::Met
        })
    })
}

/// What blocks a start if the container whose namespace the service joins (as with `network_mode: service:db`) does not
/// run on this node.
fn stopped_namespace_owner(project: &Project<'_>, spec: &ServiceSpec) -> Option<Blocked> {
    namespace_owners(spec).iter().find_map(|name| {
        let view = project.services.get(name)?;
        let is_running = view
            .containers
            .iter()
            .any(|container| container.alive && container.record.node == project.me);
        (!is_running)
            .then(|| Blocked { waiting: format!("{name} to run").into(), is_permanent: false })
    })
}

/// What blocks the creation of a service's containers: a container that does not exist yet and whose namespace or
/// volumes they share, or that they link to.
pub(super) fn missing_container(project: &Project<'_>, view: &ServiceView<'_>) -> Option<Arc<str>> {
    services_needed_for_creation(view).iter().find_map(|name| {
        let view = project.services.get(name)?;
        let is_created =
            view.containers.iter().filter(|container| container.record.node == project.me).any(
                |container| {
                    container.record.one_off.is_none()
                        && container.record.runtime_id.is_some()
                        && !container.is_being_removed
                },
            );
        (!is_created).then(|| format!("{name} to be created").into())
    })
}

/// The services whose containers must exist before those of a service can be created.
fn services_needed_for_creation(view: &ServiceView<'_>) -> Vec<ServiceName> {
    let mut services = shared_namespace_services(view.spec);
    // In the mesh, links are DNS names and need no container.
    if !view.uses_mesh {
        services.extend(view.spec.container.links.iter().map(|(name, _)| name.clone()));
    }
    services
}

/// Whether this node is to create a container that needs one of the service `name` for that.
pub(super) fn is_needed_for_creation(project: &Project<'_>, name: &ServiceName) -> bool {
    project.services.values().any(|view| {
        let restart = view.spec.deploy.restart;
        let awaits_creation = view.containers.iter().any(|container| {
            container.record.node == project.me
                && container.record.runtime_id.is_none()
                && !container_view::has_ended_for_good(container, view.record, restart)
        });
        awaits_creation && services_needed_for_creation(view).contains(name)
    })
}

/// The services whose namespaces a service's containers join. Unlike volumes, these exist only while their owner runs.
fn namespace_owners(spec: &ServiceSpec) -> Vec<ServiceName> {
    let container = &spec.container;
    let mut owners = vec![];
    if let NetworkMode::Service(name) = &container.network {
        owners.push(name.clone());
    }
    for mode in [&container.security.ipc, &container.security.pid] {
        if let Some(NamespaceMode::Service(name)) = mode {
            owners.push(name.clone());
        }
    }
    owners
}

/// The services whose namespaces or volumes a service's containers share.
#[must_use]
pub fn shared_namespace_services(spec: &ServiceSpec) -> Vec<ServiceName> {
    let mut owners = namespace_owners(spec);
    owners.extend(spec.container.volumes_sources().filter_map(|it| it.service()?.parse().ok()));
    owners
}

/// Whether a service's containers join a namespace of a container outside the project.
#[must_use]
pub fn joins_external_namespace(spec: &ServiceSpec) -> bool {
    let security = &spec.container.security;
    matches!(spec.container.network, NetworkMode::Container(_))
        || [&security.ipc, &security.pid]
            .iter()
            .any(|mode| matches!(mode, Some(NamespaceMode::Container(_))))
}

/// Whether a service meets a dependency condition. With `required_node`, only the replicas on that node count.
fn dependency_status(
    name: &ServiceName,
    view: &ServiceView<'_>,
    condition: DependencyCondition,
    required_node: Option<NodeId>,
    is_recovery: bool,
) -> DependencyStatus {
    let awaited = match condition {
        DependencyCondition::Started => format!("{name} to start"),
        DependencyCondition::Healthy => format!("{name} to be healthy"),
        DependencyCondition::Completed => format!("{name} to complete"),
    };
    let restart = view.spec.deploy.restart;
    if view.spec.x_fizz.cron.is_some() {
        return scheduled_dependency_status(view, condition, awaited);
    }
    // Unplaced replicas are ignored if others are placed. But a job has completed only if all its replicas have.
    let is_considered =
        |node: NodeId| required_node.is_none_or(|required_node| required_node == node);
    let lacks_replicas = match condition {
        DependencyCondition::Completed => {
            view.unplaced.iter().any(|unplaced| unplaced.node.is_none_or(is_considered))
        }
        DependencyCondition::Started | DependencyCondition::Healthy => {
            !view.unplaced.is_empty() && view.assignments.is_empty()
        }
    };
    let mut met = 0;
    // Containers that are about to be replaced or restarted do not count.
    let current_containers = view.containers.iter().filter(|container| {
        container.record.one_off.is_none()
            && is_considered(container.record.node)
            && view.has_assignment(container.record)
            && (container.needs_no_replacement(&view.record.template, restart)
                || counts_as_current(view, container, is_recovery))
            && container.has_handled_start_and_restart_requests(view.record)
    });
    for container in current_containers {
        let state = container.record.state;
        let exit_code = container.record.exit_code;
        let holds = match condition {
            DependencyCondition::Started => container.is_up() || container.is_completed(),
            DependencyCondition::Healthy
                if container.is_healthy() && state == ContainerState::Running =>
            {
                let reason = format!("{name} to be healthy, but it has no health check");
                return DependencyStatus::Failed(reason.into());
            }
            DependencyCondition::Healthy => container.is_healthy(),
            DependencyCondition::Completed => container.is_completed(),
        };
        if holds {
            met += 1;
        } else if container_view::has_ended_for_good(container, view.record, restart) {
            let exit_code =
                exit_code.map(|status| format!(" with status {status}")).unwrap_or_default();
            return DependencyStatus::Failed(format!("{awaited}, but it exited{exit_code}").into());
        }
    }
    let required =
        view.assignments.iter().filter(|assignment| is_considered(assignment.node)).count();
    if !lacks_replicas && met >= required {
        return DependencyStatus::Met;
    }
    if view.record.desired_state != DesiredState::Run {
        return DependencyStatus::Failed(format!("{awaited}, but it is stopped").into());
    }
    DependencyStatus::Waiting(awaited.into())
}

/// While a rollout waits for a user, containers of the previous version count too. For a recovery, they also do while it
/// waits for a migration.
fn counts_as_current(
    view: &ServiceView<'_>,
    container: &ContainerView<'_>,
    is_recovery: bool,
) -> bool {
    let is_waiting = matches!(view.record.rollout.stage, Stage::Canary | Stage::Paused)
        || (is_recovery && view.role.update_waits_for.is_some());
    let restart = view.spec.deploy.restart;
    is_waiting
        && view
            .record
            .previous
            .as_ref()
            .is_some_and(|previous| container.needs_no_replacement(previous, restart))
}

/// Whether a scheduled service meets a dependency condition. It counts as started at once, and as healthy and completed
/// after one of its runs has completed.
fn scheduled_dependency_status(
    view: &ServiceView<'_>,
    condition: DependencyCondition,
    awaited: String,
) -> DependencyStatus {
    match condition {
        DependencyCondition::Started => DependencyStatus::Met,
        DependencyCondition::Healthy | DependencyCondition::Completed
            if view.containers.iter().any(ContainerView::is_completed) =>
        {
            DependencyStatus::Met
        }
        DependencyCondition::Healthy | DependencyCondition::Completed => {
            DependencyStatus::Waiting(awaited.into())
        }
    }
}

/// For each service, its dependents that are stopping and still run.
pub(super) type StoppingDependents<'a> = BTreeMap<ServiceName, Vec<&'a ServiceName>>;

/// The stopping dependents of each service. They are computed once for each pass, as a project may have a thousand
/// services.
pub(super) fn stopping_dependents<'a>(project: &'a Project<'_>) -> StoppingDependents<'a> {
    let mut dependents = StoppingDependents::new();
    for (name, view) in &project.services {
        if !view
            .containers
            .iter()
            .any(|container| container.alive && is_stopping(project, view, container))
        {
            continue;
        }
        let dependencies = match view.record.desired_state {
            DesiredState::Run => restart_dependencies(view),
            DesiredState::Stop
            | DesiredState::RemoveContainers { .. }
            | DesiredState::DeleteService { .. } => dependencies_of(view.spec),
        };
        for dependency in dependencies {
            dependents.entry(dependency).or_default().push(name);
        }
    }
    dependents
}

fn is_stopping(
    project: &Project<'_>,
    view: &ServiceView<'_>,
    container: &ContainerView<'_>,
) -> bool {
    match view.record.desired_state {
        // A node with an older Fizz release might never stop its container for the restart. So a container of
        // another node counts only once that node has marked it as stopping (`is_withdrawn`).
        DesiredState::Run => {
            let is_notified =
                container.record.node == project.me || container.record.is_withdrawn();
            is_notified && view.needs_restart(container)
        }
        DesiredState::Stop | DesiredState::RemoveContainers { .. } => {
            container.record.one_off.is_none()
        }
        DesiredState::DeleteService { .. } => true,
    }
}

/// Whether stopping dependents of `name` are still running. They stop first, except in a cycle of dependencies, where
/// no service waits for another.
pub(super) fn has_running_dependents(
    project: &Project<'_>,
    stopping_dependents: &StoppingDependents<'_>,
    name: &ServiceName,
) -> bool {
    let dependents = stopping_dependents.get(name);
    dependents.is_some_and(|dependents| {
        dependents.iter().any(|dependent| !depends_on(project, name, dependent))
    })
}

/// The dependencies whose restart restarts this service, too.
fn restart_dependencies(view: &ServiceView<'_>) -> Vec<ServiceName> {
    let dependencies = view.spec.depends_on.iter().filter(|(_, dependency)| dependency.restart);
    dependencies.map(|(name, _)| name.clone()).collect()
}

/// The services that a service depends on, or whose namespaces it shares.
#[must_use]
pub fn dependencies_of(spec: &ServiceSpec) -> Vec<ServiceName> {
    let mut dependencies = shared_namespace_services(spec);
    dependencies.extend(spec.depends_on.keys().cloned());
    dependencies
}

/// All services whose state matters when a service is reconciled, except its dependents.
#[must_use]
pub fn services_needed_to_plan(spec: &ServiceSpec) -> Vec<ServiceName> {
    let mut related = dependencies_of(spec);
    related.extend(spec.container.links.iter().map(|(name, _)| name.clone()));
    related.extend(spec.pre_rollout_jobs().cloned());
    related
}

/// Whether a service depends on another, directly or transitively.
fn depends_on(project: &Project<'_>, from: &ServiceName, to: &ServiceName) -> bool {
    let mut visited = BTreeSet::new();
    let mut stack = vec![from.clone()];
    while let Some(name) = stack.pop() {
        if name == *to {
            return true;
        }
        if let Some(view) = project.services.get(&name)
            && visited.insert(name)
        {
            stack.extend(dependencies_of(view.spec));
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use fizz_compose::{decode, json, problem::Problems};
    use serde_json::{Value, json};

    use super::*;

    fn services(services: &Value) -> Vec<ServiceSpec> {
        let model = json!({"name": "shop", "services": services});
        let project =
            decode::stored_project(&json::to_tree(&model), &mut Problems::default()).unwrap();
        project.services.into_values().map(Arc::unwrap_or_clone).collect()
    }

    #[test]
    fn namespace_owners_share_a_namespace_or_volumes() {
        let spec = services(&json!({"web": {
            "image": "web", "network_mode": "service:vpn", "ipc": "service:shm", "pid": "host",
            "volumes_from": ["service:data:ro", "other", "container:foreign"],
        }}));
        let names: Vec<String> =
            shared_namespace_services(&spec[0]).iter().map(ToString::to_string).collect();
        assert_eq!(names, ["vpn", "shm", "data", "other"]);
        assert!(!joins_external_namespace(&spec[0]));
        let foreign = json!({"web": {"image": "web", "pid": "container:foreign"}});
        assert!(joins_external_namespace(&services(&foreign)[0]));
    }

    #[test]
    fn a_service_that_is_not_deployed_holds_back_no_dependent() {
        let dependencies = json!({"db": {"condition": "service_healthy", "required": true}});
        let web = services(&json!({"web": {"image": "web", "depends_on": dependencies}})).remove(0);
        let empty_project = Project { me: NodeId(1), services: BTreeMap::new() };
        let jobs = JobRequirement::Required;
        let start = Start { spec: &web, jobs, is_restored: false, is_recovery: false };
        assert_eq!(blocked(&empty_project, start), None);
    }
}
