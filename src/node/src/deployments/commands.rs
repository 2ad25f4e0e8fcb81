//! Users' requests about deployed services: down, start, stop, restart, kill, remove and scale. Most change a service's
//! desired state: running, stopped, without containers, or deleted. Reconciling carries that out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{Change, DeploymentRecord, DesiredState, Removal, ServiceRecord};
use fizz_model::{Millis, ProjectName, ServiceKey, ServiceName};

use super::{
    cron::resume_cron_schedule,
    init::{init_container_of, keys_with_init_containers, start_init_containers},
    lookup::{in_dependency_order, refuse_during_removal, service_keys},
    ports::{refuse_conflicts, refuse_to_start},
    replica_requests::{
        check_support, is_member, restart_each, restart_replica, start_stopped_replicas,
        stop_replica,
    },
};
use crate::{
    DeploymentPlan, DownRequest, Effect, Now, Refusal, RemovedImages, Response, ServiceVerb,
    data::{
        anonymous::release_anonymous_volumes,
        plan::{
            layouts::check_scaled_layout,
            new_replicas::{ReplicaPlan, plan_new_replicas},
        },
        requests::release_volumes_of,
        volumes::revert::abandon_stuck_reverts,
        writer_refusals::refuse_old_writers,
    },
    groups::{force::force, scaling_down::lost_majority_warnings},
    projects::definition,
    sources::pause_for_removal,
    store::Store,
};

/// The signals that terminate a process, by name and by number (signal(7)).
const TERMINATING_SIGNALS: [&str; 10] =
    ["KILL", "9", "TERM", "15", "INT", "2", "QUIT", "3", "ABRT", "6"];

pub(crate) fn down(
    store: &mut Store,
    request: &DownRequest,
    now: Now,
) -> Result<Response, Refusal> {
    let keys = keys_with_init_containers(store, &request.project, &request.services)?;
    let desired_state = DesiredState::DeleteService { volumes: request.volumes };
    let mut changes = vec![];
    if request.services.is_empty() {
        let images = images_to_remove(store, &keys, request.images);
        let removal = Removal { volumes: request.volumes, images, grace: request.grace };
        changes.extend(deployment_removal(store, &request.project, removal, now));
        changes.extend(pause_for_removal(&store.state, &request.project, now.wall));
    }
    let mut released: Vec<Change> =
        keys.iter().flat_map(|key| release_anonymous_volumes(store, key, |_| true, now)).collect();
    if request.volumes && request.services.is_empty() {
        released.extend(release_volumes_of(store, &request.project, now));
    }
    changes.extend(keys.into_iter().filter_map(|key| {
        let record = store.changed_service_record(&key, |record| {
            record.desired_state = desired_state;
            record.grace = request.grace;
        });
        Some(Change::Service(key, Some(record?)))
    }));
    store.write_batch(changes, now);
    store.write_batch(released, now);
    Ok(Response::Done)
}

/// The images to remove together with these services.
fn images_to_remove(
    store: &Store,
    keys: &[ServiceKey],
    selection: Option<RemovedImages>,
) -> Vec<String> {
    let selected = keys.iter().filter(|key| match selection {
        Some(RemovedImages::All) => true,
        Some(RemovedImages::Local) => names_image(store, key) == Some(false),
        None => false,
    });
    let specs = selected.filter_map(|key| store.projects.spec_of(key));
    let images: BTreeSet<String> = specs.map(|service| service.container.image.clone()).collect();
    images.into_iter().collect()
}

/// Whether a service's definition has the key `image`. `None` if it can't be read.
fn names_image(store: &Store, key: &ServiceKey) -> Option<bool> {
    let definition = &store.state.services().get(key)?.template.definition;
    let definition: serde_json::Value = serde_json::from_str(definition).ok()?;
    Some(definition.get("image").is_some())
}

/// The change that starts the removal of a deployment.
fn deployment_removal(
    store: &Store,
    name: &ProjectName,
    removal: Removal,
    now: Now,
) -> Option<Change> {
    let current = store.state.deployments().get(name)?;
    let record = DeploymentRecord {
        version: current.version + 1,
        updated: now.wall,
        removal: Some(removal),
        ..(**current).clone()
    };
    Some(Change::Deployment(name.clone(), Some(Arc::new(record))))
}

/// How a restart goes through the replicas of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pace {
    /// All stop at once, before their dependencies, as with Docker Compose. The members of a group take turns.
    AtOnce,
    /// They keep running until their dependencies have restarted, which may take long.
    AfterDependencies,
    /// The same, and then `update_config.parallelism` of them restart at a time.
    Rolling,
}

/// Applies a verb (a command such as start or stop) to the named services of a project, or to all.
pub(crate) fn apply_verb(
    store: &mut Store,
    project: &ProjectName,
    services: &[ServiceName],
    verb: ServiceVerb,
    now: Now,
) -> Result<Response, Refusal> {
    if !matches!(verb, ServiceVerb::Kill(_) | ServiceVerb::Force) {
        refuse_during_removal(store, project)?;
    }
    match verb {
        ServiceVerb::Kill(signal) => {
            for key in keys_with_init_containers(store, project, services)? {
                kill(store, &key, &signal, now);
            }
            Ok(Response::Done)
        }
        ServiceVerb::Scale(scale) => {
            let names: Vec<ServiceName> = scale.keys().cloned().collect();
            scale_services(store, project, &names, &scale, now)
        }
        ServiceVerb::StopReplica(slot, grace) => {
            stop_replica(store, (project, services, slot), grace, now)
        }
        ServiceVerb::RestartReplica(slot, grace) => {
            restart_replica(store, (project, services, slot), grace, now)
        }
        ServiceVerb::Force => force(store, project, services, now),
        ServiceVerb::RollingRestart { grace, no_deps } => {
            check_support(store)?;
            let verb = ServiceVerb::Restart { grace, no_deps };
            change_services(store, (project, services), &verb, Pace::Rolling, now)
        }
        ServiceVerb::Start
        | ServiceVerb::Stop(_)
        | ServiceVerb::Restart { .. }
        | ServiceVerb::Remove { .. } => {
            change_services(store, (project, services), &verb, Pace::AtOnce, now)
        }
    }
}

/// Starts, stops, restarts or removes all replicas of these services.
fn change_services(
    store: &mut Store,
    (project, services): (&ProjectName, &[ServiceName]),
    verb: &ServiceVerb,
    pace: Pace,
    now: Now,
) -> Result<Response, Refusal> {
    let keys = checked_keys(store, verb, project, services)?;
    if matches!(verb, ServiceVerb::Start) {
        abandon_stuck_reverts(store, project, now);
    }
    let members = keys.iter().filter(|key| is_member(store, key)).map(|key| key.service.clone());
    let after_members = store.projects.restarting_dependents(project, &members.collect());
    let pace_of = |service: &ServiceName| match pace {
        Pace::AtOnce if after_members.contains(service) => Pace::AfterDependencies,
        Pace::AtOnce | Pace::AfterDependencies | Pace::Rolling => pace,
    };
    for key in keys {
        // The restart of a service does not run its completed init containers again, but continues stopped ones.
        let only_starts = matches!(verb, ServiceVerb::Restart { .. })
            && init_container_of(store, &key).is_some()
            && !services.contains(&key.service);
        let verb = if only_starts { &ServiceVerb::Start } else { verb };
        change_service(store, &key, verb, pace_of(&key.service), now);
    }
    if let ServiceVerb::Restart { grace, no_deps: false } = *verb {
        let restarted: BTreeSet<ServiceName> = services.iter().cloned().collect();
        for service in &store.projects.restarting_dependents(project, &restarted) - &restarted {
            let pace = pace_of(&service);
            restart_services(store, (project, [service].into()), grace, pace, now);
        }
    }
    Ok(Response::Done)
}

fn change_service(store: &mut Store, key: &ServiceKey, verb: &ServiceVerb, pace: Pace, now: Now) {
    let desired_state = store.state.services().get(key).map(|service| service.desired_state);
    if matches!(desired_state, Some(DesiredState::DeleteService { .. })) {
        return;
    }
    place_removed_replicas(store, key, verb, now);
    let time = store.cluster.skew_corrected_time(now);
    let start = |record: &mut ServiceRecord| {
        resume_cron_schedule(time, record);
        record.desired_state = DesiredState::Run;
        record.start_requests += 1;
    };
    if matches!(verb, ServiceVerb::Start | ServiceVerb::Restart { .. }) {
        start_stopped_replicas(store, key, now);
    }
    match verb {
        ServiceVerb::Start => store.update_service(key, now, start),
        // Removed containers stay removed.
        ServiceVerb::Stop(_)
            if matches!(desired_state, Some(DesiredState::RemoveContainers { .. })) => {}
        ServiceVerb::Stop(grace) => store.update_service(key, now, |record| {
            record.desired_state = DesiredState::Stop;
            record.grace = *grace;
        }),
        ServiceVerb::Restart { grace, .. } if restarts_each(store, key, pace) => {
            store.update_service(key, now, start);
            restart_each(store, key, *grace, pace == Pace::Rolling, now);
        }
        ServiceVerb::Restart { grace, .. } => store.update_service(key, now, |record| {
            resume_cron_schedule(time, record);
            record.desired_state = DesiredState::Run;
            record.grace = *grace;
            record.restart_requests += 1;
            record.completed_job_slots.clear();
        }),
        ServiceVerb::Remove { force, volumes } => {
            if *force || !is_running(store, key) {
                let desired_state = DesiredState::RemoveContainers { volumes: *volumes };
                store.update_service(key, now, |record| {
                    record.desired_state = desired_state;
                    record.completed_job_slots.clear();
                });
                let released = release_anonymous_volumes(store, key, |_| true, now);
                store.write_batch(released, now);
            }
        }
        ServiceVerb::Scale(_)
        | ServiceVerb::Kill(_)
        | ServiceVerb::RollingRestart { .. }
        | ServiceVerb::StopReplica(..)
        | ServiceVerb::RestartReplica(..)
        | ServiceVerb::Force => {}
    }
}

/// Whether the containers of a service restart each by itself. A job, and a service of which nothing runs, have no
/// replica to keep serving.
fn restarts_each(store: &Store, key: &ServiceKey, pace: Pace) -> bool {
    let is_job = store.projects.spec_of(key).is_some_and(|spec| spec.deploy.mode.is_job());
    let is_up = store.containers.of_service(key).any(|it| it.state.is_up() && it.one_off.is_none());
    is_member(store, key) || (pace != Pace::AtOnce && is_up && !is_job)
}

/// Whether a service has a running container. An init container counts as running while its service does. A container
/// on a dead node counts until its service is stopped, as the node stops it when it returns.
fn is_running(store: &Store, key: &ServiceKey) -> bool {
    let initialized = init_container_of(store, key);
    store.containers.of_project(&key.project).any(|container| {
        let service = &container.service.service;
        let is_relevant = *service == key.service || initialized == Some(service.as_str());
        let record = store.state.services().get(&container.service);
        let may_run = container.node == store.me
            || store.cluster.is_alive(container.node)
            || record.is_some_and(|record| record.desired_state == DesiredState::Run);
        is_relevant && container.state.is_up() && may_run
    })
}

/// The services that a verb applies to, in the order of their writes. Refuses a start if others use a port, a name or data that the services need.
fn checked_keys(
    store: &Store,
    verb: &ServiceVerb,
    project: &ProjectName,
    services: &[ServiceName],
) -> Result<Vec<ServiceKey>, Refusal> {
    let keys = keys_with_init_containers(store, project, services)?;
    if matches!(verb, ServiceVerb::Start | ServiceVerb::Restart { .. }) {
        refuse_to_start(store, project, &keys)?;
        refuse_old_writers(store, project, &keys)?;
        return Ok(in_dependency_order(store, keys));
    }
    Ok(in_dependency_order(store, keys).into_iter().rev().collect())
}

fn scale_services(
    store: &mut Store,
    project: &ProjectName,
    names: &[ServiceName],
    scale: &BTreeMap<ServiceName, u32>,
    now: Now,
) -> Result<Response, Refusal> {
    if names.is_empty() {
        let reason = "nothing to scale: specify SERVICE=REPLICAS".to_owned();
        return Err(Refusal::Conflict(reason));
    }
    let keys = service_keys(&store.state, project, names)?;
    for key in &keys {
        let replicas = scale.get(&key.service).copied().unwrap_or(1);
        if let Some(spec) = store.projects.spec_of(key) {
            definition::check_scale(spec, replicas)?;
        }
        check_scaled_layout(store, key, replicas)?;
    }
    refuse_conflicts(store, project, &keys, scale)?;
    let started = keys.iter().filter(|key| scale.get(&key.service) != Some(&0));
    refuse_old_writers(store, project, &started.cloned().collect::<Vec<_>>())?;
    let time = store.cluster.skew_corrected_time(now);
    for key in in_dependency_order(store, keys) {
        let replicas = scale.get(&key.service).copied().unwrap_or(1);
        if replicas != 0 {
            start_init_containers(store, &key, now);
        }
        let (planned, plan) = plan_replicas(store, &key, Some(replicas), now).unzip();
        store.write_batch(plan.unwrap_or_default().bindings, now);
        start_stopped_replicas(store, &key, now);
        store.update_service(&key, now, |record| {
            if let Some(planned) = planned {
                record.target_nodes = planned.target_nodes;
            }
            record.start_requests += 1;
            resume_cron_schedule(time, record);
            record.replicas = replicas;
            record.desired_state = DesiredState::Run;
        });
    }
    Ok(Response::Done)
}

/// Chooses the directories of replicas that start again after `fizz rm`. They have none yet if their containers were
/// removed before the cluster bound replicas.
fn place_removed_replicas(store: &mut Store, key: &ServiceKey, verb: &ServiceVerb, now: Now) {
    let desired_state = store.state.services().get(key).map(|service| service.desired_state);
    if matches!(verb, ServiceVerb::Start | ServiceVerb::Restart { .. })
        && matches!(desired_state, Some(DesiredState::RemoveContainers { .. }))
        && let Some((record, plan)) = plan_replicas(store, key, None, now)
    {
        store.write_batch(plan.bindings, now);
        store.update_service(key, now, |current| current.target_nodes = record.target_nodes);
    }
}

/// What scaling a service would do to data, and to its group.
pub(crate) fn plan_scale(
    store: &mut Store,
    key: &ServiceKey,
    replicas: u32,
    now: Now,
) -> Result<Response, Refusal> {
    service_keys(&store.state, &key.project, std::slice::from_ref(&key.service))?;
    if let Some(spec) = store.projects.spec_of(key) {
        definition::check_scale(spec, replicas)?;
    }
    check_scaled_layout(store, key, replicas)?;
    let (_, plan) = plan_replicas(store, key, Some(replicas), now).unzip();
    let data = plan.unwrap_or_default().changes;
    let planned = BTreeMap::from([(key.service.clone(), replicas)]);
    let warnings = lost_majority_warnings(store, &key.project, &planned);
    Ok(Response::Planned(Box::new(DeploymentPlan { data, warnings, ..DeploymentPlan::default() })))
}

/// The record of a service that is to run, with the target nodes of its new replicas, and their plan. `scale` is the
/// number of replicas that a person has asked for.
fn plan_replicas(
    store: &mut Store,
    key: &ServiceKey,
    scale: Option<u32>,
    now: Now,
) -> Option<(ServiceRecord, ReplicaPlan)> {
    store.refresh_node_cache();
    let current = store.state.services().get(key)?;
    let mut record = ServiceRecord {
        replicas: scale.unwrap_or(current.replicas),
        desired_state: DesiredState::Run,
        ..ServiceRecord::clone(current)
    };
    let parsed = store.projects.get(&key.project)?;
    let plan = plan_new_replicas(store, parsed, key, &mut record, scale.is_some(), now);
    Some((record, plan))
}

/// Sends a signal to every running container of a service on this node. After a signal that terminates a container,
/// the restart policy does not start it again, as with Docker. Signals are not replicated, so containers on other
/// nodes must be signalled through those nodes.
fn kill(store: &mut Store, key: &ServiceKey, signal: &str, now: Now) {
    let containers = store.state.containers_on(store.me);
    let running =
        containers.filter(|container| container.service == *key && container.state.is_up());
    let running: Vec<_> = running
        .filter_map(|container| Some((container.id, container.runtime_id.clone()?)))
        .collect();
    let stop_signal =
        store.projects.spec_of(key).and_then(|service| service.container.stop_signal.as_deref());
    let signal_name = normalized_signal(signal);
    let is_terminating = TERMINATING_SIGNALS.contains(&&*signal_name)
        || stop_signal.is_some_and(|name| normalized_signal(name) == signal_name);
    for (container, runtime_id) in running {
        if is_terminating {
            store
                .update_container_record(container, now, |record| record.stopped_on_request = true);
        }
        let signal = signal.to_owned();
        store.pending_output.push(Effect::Signal { container, runtime_id, signal });
    }
}

/// Restarts these services of a project.
pub(super) fn restart_services(
    store: &mut Store,
    (project, services): (&ProjectName, BTreeSet<ServiceName>),
    grace: Option<Millis>,
    pace: Pace,
    now: Now,
) {
    for service in services {
        let key = ServiceKey { project: project.clone(), service };
        if restarts_each(store, &key, pace) {
            restart_each(store, &key, grace, pace == Pace::Rolling, now);
            continue;
        }
        store.update_service(&key, now, |record| {
            record.restart_requests += 1;
            record.completed_job_slots.clear();
            record.grace = grace;
        });
    }
}

/// The name of a signal in upper case, without the prefix `SIG`.
fn normalized_signal(signal: &str) -> String {
    let signal = signal.to_ascii_uppercase();
    signal.strip_prefix("SIG").map_or(signal.clone(), str::to_owned)
}
