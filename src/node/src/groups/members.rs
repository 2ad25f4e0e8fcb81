//! Derives the members of a group from the replicated state, with their absences and their pending changes.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{
    ContainerRecord, DesiredState, Disruption, MemberId, ServiceRecord, SnapshotStage, Stage,
    TurnKey, TurnRecord,
};
use fizz_model::{
    ContainerState, GroupName, Millis, NodeId, NodeState, ProjectName, ServiceKey, ServiceName,
    Slot,
};
use fizz_reconcile::{Absence, Group, Member, Taking};
use fizz_scheduler::RuntimeAvailability;

use crate::{
    Now,
    data::volumes::revert::reverts_in_progress,
    deployments::replica_requests::{is_restart_requested, is_stopped_replica},
    host::container_runtime::availability_of,
    placement::container_sync::has_synced,
    projects::definition::replica_count,
    store::Store,
};

/// A group of a project, as this node knows it now.
pub(crate) fn group_of(store: &Store, project: &ProjectName, name: &GroupName, now: Now) -> Group {
    let services = store.projects.get(project).and_then(|parsed| parsed.groups.get(name));
    let Some(services) = services else { return Group::default() };
    let members = services.iter().flat_map(|service| {
        members_of(
            store,
            &ServiceKey { project: project.clone(), service: service.clone() },
            services,
            now,
        )
    });
    let members: Vec<Member> = members.collect();
    let key = |node| TurnKey { project: project.clone(), group: name.clone(), node };
    let records = store.state.turns().from(key(NodeId(0)));
    let records = records.take_while(|(it, _)| it.project == *project && it.group == *name);
    let hosts = members.iter().flat_map(|member| member.nodes.iter().copied());
    let nodes: BTreeSet<NodeId> = records.map(|(key, _)| key.node).chain(hosts).collect();
    let responding = nodes.into_iter().filter(|node| responds(store, *node));
    Group { turns: responding.map(|node| (node, turn_of(store, &key(node)))).collect(), members }
}

/// A node's record. It confirms nothing until the node's earlier writes have arrived, which may report a missing member.
fn turn_of(store: &Store, key: &TurnKey) -> TurnRecord {
    let turns = store.state.turns();
    let turn = turns.get(key).map(|turn| TurnRecord::clone(turn)).unwrap_or_default();
    let is_complete = key.node == store.me
        || turns.dot(key).is_some_and(|dot| store.state.version_vector().contains(dot));
    if is_complete { turn } else { TurnRecord { seen: 0, ..turn } }
}

/// Whether a node and its container runtime respond.
pub(crate) fn responds(store: &Store, node: NodeId) -> bool {
    if node == store.me {
        return store.host.runtime.is_up();
    }
    let runtime = store.state.nodes().get(&node).map(|record| availability_of(record));
    store.cluster.node_state(node) == Some(NodeState::Alive)
        && runtime == Some(RuntimeAvailability::Available)
}

/// The member that a container is, or would be if its service were in a group.
pub(crate) fn member_of(container: &ContainerRecord) -> MemberId {
    MemberId { service: container.service.service.clone(), slot: container.slot }
}

/// The replicas of one of a group's `services`. One that is being removed is a member for as long as it runs.
fn members_of(
    store: &Store,
    key: &ServiceKey,
    services: &BTreeSet<ServiceName>,
    now: Now,
) -> Vec<Member> {
    let Some(service) = store.state.services().get(key) else { return vec![] };
    let is_deleted = matches!(service.desired_state, DesiredState::DeleteService { .. });
    let count = if is_deleted { 0 } else { service.replicas };
    let mut replicas: BTreeMap<Slot, Vec<&ContainerRecord>> =
        (1..=count).map(|slot| (Slot(slot), vec![])).collect();
    for container in store.containers.of_service(key).filter(|it| it.one_off.is_none()) {
        if container.slot.0 <= count || (container.state.is_up() && store.is_alive(container.node))
        {
            replicas.entry(container.slot).or_default().push(container);
        }
    }
    let own = BTreeSet::from([key.service.clone()]);
    let related = store.projects.get(&key.project).map(|parsed| parsed.with_related_services(&own));
    let depth = related.unwrap_or_default().intersection(services).count().saturating_sub(1);
    let members = replicas.into_iter().map(|(slot, containers)| {
        let is_wanted = is_wanted(store, key, slot);
        let absences = containers.iter().map(|it| absence_of(store, it, now));
        let absence = match absences.min().unwrap_or(Some(Absence::NotRunning)) {
            Some(Absence::NotRunning) if !is_wanted => Some(Absence::Stopped),
            absence => absence,
        };
        Member {
            id: MemberId { service: key.service.clone(), slot },
            nodes: containers.iter().map(|container| container.node).collect(),
            absence,
            is_wanted,
            due: containers.iter().find_map(|it| due_change(store, service, it)),
            is_primary: containers.iter().any(|it| it.is_primary() && responds(store, it.node)),
            depth,
        }
    });
    members.collect()
}

/// Whether a replica should keep running.
pub(crate) fn is_wanted(store: &Store, key: &ServiceKey, slot: Slot) -> bool {
    let service = store.state.services().get(key);
    service.is_some_and(|it| it.desired_state == DesiredState::Run && slot.0 <= it.replicas)
        && !is_stopped_replica(store, key, slot)
        && !reverts_in_progress(store).any(|revert| revert.services.contains(key))
}

/// Why a container does not count for its member, if it does not.
fn absence_of(store: &Store, container: &ContainerRecord, now: Now) -> Option<Absence> {
    let node = container.node;
    Some(if !store.is_alive(node) {
        Absence::Dead(node)
    } else if !responds(store, node) || !has_synced(store, node, now.monotonic) {
        Absence::Unreachable(node)
    } else if container.is_terminating() {
        Absence::Leaving
    } else if container.state == ContainerState::Unhealthy || container.liveness_failed {
        Absence::Unhealthy
    } else if container.state.has_ended() && container.stopped_on_request {
        Absence::Stopped
    } else if !container.state.is_up() {
        Absence::NotRunning
    } else if !container.is_healthy() {
        Absence::Starting
    } else if container.is_paused() {
        Absence::Paused
    } else {
        return (settling_time(store, container, now) != Millis(0)).then_some(Absence::Settling);
    })
}

/// How much longer a container must stay in its state until the monitor period is over.
pub(crate) fn settling_time(store: &Store, container: &ContainerRecord, now: Now) -> Millis {
    let key = &container.service;
    let service = store.state.services().get(key).zip(store.projects.spec_of(key));
    let monitor_period = service.map(|(service, spec)| service.update_spec(&spec.deploy).monitor);
    monitor_period.unwrap_or_default() - store.containers.time_in_state(container.id, now.monotonic)
}

/// The update or restart that a running container gets without a user's help.
fn due_change(
    store: &Store,
    service: &ServiceRecord,
    container: &ContainerRecord,
) -> Option<Disruption> {
    let placements = store.projects.placements(&container.service.project)?;
    let assignments = placements.assignments(&container.service.service);
    let assignment = assignments.iter().find(|it| it.slot == container.slot)?;
    let waits_for_user = matches!(service.rollout.stage, Stage::Canary | Stage::Paused);
    match cause_of(store, container) {
        _ if !container.state.is_up() => None,
        Disruption::Update if !waits_for_user && !waits_for_sibling(store, service, container) => {
            Some(Disruption::Update)
        }
        Disruption::Restart if assignment.node == container.node => Some(Disruption::Restart),
        Disruption::Update
        | Disruption::Restart
        | Disruption::Stop
        | Disruption::Replace
        | Disruption::Pause => None,
    }
}

/// Whether the rollout of a service has chosen another replica, which has not stopped yet.
fn waits_for_sibling(store: &Store, service: &ServiceRecord, container: &ContainerRecord) -> bool {
    let replicas =
        || store.containers.of_service(&container.service).filter(|it| it.one_off.is_none());
    let is_chosen =
        |slot| replicas().any(|it| it.slot == slot && it.matches_template(&service.template));
    !is_chosen(container.slot)
        && replicas().any(|it| {
            it.state.is_up() && !it.matches_template(&service.template) && is_chosen(it.slot)
        })
}

/// Why a container is stopped, if it is stopped now.
pub(crate) fn cause_of(store: &Store, container: &ContainerRecord) -> Disruption {
    if !is_wanted(store, &container.service, container.slot) {
        return Disruption::Stop;
    }
    match store.state.services().get(&container.service) {
        None => Disruption::Stop,
        Some(service) if !container.matches_template(&service.template) => Disruption::Update,
        Some(_) if is_restart_requested(store, container) => Disruption::Restart,
        Some(_) => Disruption::Replace,
    }
}

/// The intent to stop or pause a container.
pub(crate) fn taking_of(store: &Store, container: &ContainerRecord, cause: Disruption) -> Taking {
    let key = &container.service;
    // Its version has never worked, or is being rolled back.
    let is_given_up = store.state.services().get(key).is_some_and(|service| {
        service.previous.is_none() && !container.matches_template(&service.template)
    });
    let is_broken = match container.state {
        // After `fizz pause`, the members would otherwise all wait for each other.
        _ if container.is_paused() && cause == Disruption::Restart => true,
        ContainerState::Healthy => false,
        ContainerState::Running => is_given_up && !container.is_healthy(),
        ContainerState::Pending
        | ContainerState::Unhealthy
        | ContainerState::Stopped
        | ContainerState::Failed => true,
    };
    let version = store.state.deployments().get(&key.project).map(|it| it.version);
    let forced = store.state.replica_requests().get(key).and_then(|it| it.forced.as_ref());
    let forced = forced.filter(|it| {
        Some(it.version) == version
            && it.runs.get(&container.run()).is_some_and(|forced| covers(cause, forced))
    });
    let mut excused = forced.map(|forced| forced.excused.clone()).unwrap_or_default();
    if cause == Disruption::Pause {
        excused.extend(added_before_snapshot(store, &key.project));
    }
    Taking { member: member_of(container), node: container.node, cause, is_broken, excused }
}

/// The members that an update adds, and that have not started while it waits for a snapshot. They may need that update to
/// start, so a pause can't wait for them. Neither can the pause for a backup, as the snapshot's would queue behind it.
fn added_before_snapshot(store: &Store, project: &ProjectName) -> BTreeSet<MemberId> {
    let snapshots =
        store.state.snapshots().iter().filter(|(_, it)| it.revision.project == *project);
    let mut added = BTreeSet::new();
    for (_, snapshot) in snapshots {
        let SnapshotStage::Pending { waiting, .. } = &snapshot.stage else { continue };
        for service in waiting {
            let key = ServiceKey { project: project.clone(), service: service.clone() };
            let slots = unstarted_new_slots(store, &key);
            added.extend(slots.into_iter().map(|slot| MemberId { service: service.clone(), slot }));
        }
    }
    added
}

/// The slots that the previous version of a service lacks, above all that have run. The replacement of a lost member has not
/// run either, but its group counts on it.
fn unstarted_new_slots(store: &Store, key: &ServiceKey) -> Vec<Slot> {
    let Some(service) = store.state.services().get(key) else { return vec![] };
    let previous =
        service.previous.as_ref().and_then(|it| store.projects.spec_of_template(key, it.hash));
    let count_before = previous.map_or(0, |spec| replica_count(spec.deploy.mode));
    let started =
        store.containers.of_service(key).filter(|it| it.one_off.is_none() && it.has_run());
    let last_known = started.map(|it| it.slot.0).fold(count_before, u32::max);
    (1..=service.replicas).filter(|slot| last_known < *slot).map(Slot).collect()
}

/// Whether a forced change includes `cause`. An update may first pause the member for a snapshot.
fn covers(cause: Disruption, forced: &Disruption) -> bool {
    *forced == cause || (*forced, cause) == (Disruption::Update, Disruption::Pause)
}
