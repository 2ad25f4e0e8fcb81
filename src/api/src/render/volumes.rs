//! Lists which node has each local volume or bind-mounted path, and the moves of that data between nodes, from a
//! [`NodeView`].

use fizz_cluster::state::{ContainerRecord, MovePhase, StandbyCopy, VolumeMove, VolumeRecord};
use fizz_model::{LocalResource, Millis, NodeId, ServiceKey, WallTime, spec::MountKind};
use fizz_node::{Activity, NodeView, leftover_data_name};
use fizz_wire as wire;

/// Where the volumes and data paths are, or only one of them, sorted by name. Data without a recorded owner is listed
/// for each node that has it.
pub(crate) fn volume_locations(view: &NodeView, only: Option<&str>) -> Vec<wire::VolumeLocation> {
    let is_selected = |name: &str| only.is_none_or(|only| only == name);
    let owned = view.state.volumes().filter(|(name, _)| is_selected(name));
    let mut locations: Vec<_> =
        owned.map(|(name, record)| owned_location(view, name, record)).collect();
    for (id, node) in view.state.nodes().iter().filter(|(id, _)| !view.state.has_left(**id)) {
        let data = node.local_resources.iter().filter(|name| {
            is_selected(name)
                && LocalResource::parse(name).is_data()
                && view.state.volume(name).is_none()
        });
        locations.extend(data.map(|name| location(view, name, *id)));
    }
    locations.sort_by(|a, b| (&a.volume, &a.node_name).cmp(&(&b.volume, &b.node_name)));
    locations
}

fn location(view: &NodeView, name: &str, node: NodeId) -> wire::VolumeLocation {
    wire::VolumeLocation {
        volume: name.to_owned(),
        node: node.to_string(),
        node_name: view.name_of(node),
        node_dead: view.is_dead(node),
        last_move: None,
        standby: standby(view, name, node),
    }
}

/// The standby copies of a node's volume, if it is to have any.
pub(super) fn standby(view: &NodeView, name: &str, node: NodeId) -> Option<wire::Standby> {
    let mut specs = view.projects.values().flat_map(|project| project.volumes.values());
    // The volume's `x-fizz` settings ask for them.
    let is_wanted = specs.any(|volume| volume.name == name && volume.x_fizz.standby.is_some());
    let Some(record) = view.state.volume(name) else {
        return is_wanted.then(wire::Standby::default);
    };
    let times = |is_selected: fn(&StandbyCopy<'_>) -> bool| {
        let living = view.state.standby_copies(record).filter(|copy| !view.is_dead(copy.holder));
        living.filter(is_selected).map(|copy| (view.name_of(copy.holder), copy.time.0)).collect()
    };
    let unready = record.standby.keys().filter_map(|holder| {
        let obstacle = view.state.standby_obstacle(record, *holder);
        let reason = view.is_dead(*holder).then_some("it is dead").or(obstacle)?;
        Some((view.name_of(*holder), reason.to_owned()))
    });
    let failure = record.standby_copy_failure.as_deref();
    (record.owner == node && (is_wanted || !record.standby.is_empty())).then(|| wire::Standby {
        copies_ms: times(|copy| copy.is_ready()),
        outdated_ms: times(|copy| copy.is_outdated && copy.obstacle.is_none()),
        unready: unready.collect(),
        failure: failure.or(copy_obstacle(view, record)).map(str::to_owned),
        restored_from_ms: view.state.writes_lost_after(record).map(|time| time.0),
    })
}

/// Why the owner of a volume does not even try to copy it.
fn copy_obstacle(view: &NodeView, record: &VolumeRecord) -> Option<&'static str> {
    let mut reverts = record.group.iter().filter_map(|name| view.state.reverts().get(name));
    if reverts.any(|revert| revert.is_in_progress()) {
        return Some("no copy is made during a revert");
    }
    let owner = view.state.nodes().get(&record.owner)?;
    owner.runtime.is_none().then_some("the container runtime of its node is not responding")
}

/// How long after a failover a new container counts as started by it.
const FAILOVER_TIME_MAX: Millis = Millis::from_secs(10 * 60);

/// The time of the standby copy from which a container was started, and the time of that failover, if it lost writes.
pub(super) fn failover_times(
    view: &NodeView,
    container: &ContainerRecord,
) -> Option<(WallTime, WallTime)> {
    view.state.volumes().next()?;
    let project = view.projects.get(&container.service.project)?;
    project.services.get(&container.service.service)?.container.mounts.iter().find_map(|mount| {
        let MountKind::Volume { name: Some(key), .. } = &mount.kind else { return None };
        let record = view.state.volume(&project.volumes.get(key)?.name)?;
        let is_first =
            record.owner == container.node && container.created <= record.since + FAILOVER_TIME_MAX;
        if !is_first {
            return None;
        }
        view.state.writes_lost_after(record).map(|copy| (copy, record.since))
    })
}

fn owned_location(view: &NodeView, name: &str, record: &VolumeRecord) -> wire::VolumeLocation {
    wire::VolumeLocation {
        last_move: record.last_move.as_ref().map(|last_move| volume_move(view, record, last_move)),
        ..location(view, name, record.owner)
    }
}

/// Why a service that moves to a node is not ready there.
fn waiting_reason(view: &NodeView, key: &ServiceKey, node: NodeId) -> String {
    let containers = view.state.containers_of(key).filter(|it| it.node == node);
    let Some(container) = containers.min_by_key(|container| container.is_serving()) else {
        return format!("it has no container on {} yet", view.name_of(node));
    };
    let activity = view.activities.get(&container.id).map(Activity::describe);
    let reason = container.reason.as_ref().map(ToString::to_string).or(activity);
    let name = &container.name;
    let state = container.state;
    match reason {
        Some(reason) => format!("{name} is {state}: {reason}"),
        None if state.is_up() => format!("{name} is {state}, but not ready yet"),
        None => format!("{name} is {state}"),
    }
}

fn volume_move(view: &NodeView, record: &VolumeRecord, moving: &VolumeMove) -> wire::VolumeMove {
    let (state, reason) = match &moving.phase {
        MovePhase::Precopy => (wire::MoveState::Copying, None),
        MovePhase::LastPass => (wire::MoveState::Finishing, None),
        MovePhase::Installing => (wire::MoveState::Installing, None),
        MovePhase::Done => (wire::MoveState::Done, None),
        MovePhase::Failed(reason) => (wire::MoveState::Failed, Some(reason.to_string())),
    };
    let is_current = moving.phase == MovePhase::Done && record.previous_owner == Some(moving.from);
    let source = view.state.nodes().get(&moving.from);
    // The group has the volumes and paths that move together.
    let mut kept_as = Vec::new();
    for name in &record.group {
        if is_current && view.state.volume(name).is_some_and(|record| record.has_files) {
            kept_as.push(leftover_data_name(name, record.since));
        }
    }
    // After a move, the previous owner renames its copies, and no longer advertises their original names.
    let is_renamed = source
        .is_none_or(|node| !record.group.iter().any(|name| node.local_resources.contains(name)));
    let services = moving.services.iter().filter(|key| view.state.services().get(key).is_some());
    wire::VolumeMove {
        from_name: view.name_of(moving.from),
        to_name: view.name_of(moving.to),
        state,
        reason,
        started_ms: moving.started.0,
        stopped_ms: moving.stopped.map(|time| time.0),
        pass: moving.progress.pass,
        sent_bytes: moving.progress.sent_bytes,
        total_bytes: moving.progress.total_bytes,
        volumes: record.group.clone(),
        services: services.map(|key| moved_service(view, key, moving.to)).collect(),
        kept_as,
        set_aside: is_current && is_renamed,
    }
}

fn moved_service(view: &NodeView, key: &ServiceKey, to: NodeId) -> wire::MovedService {
    let containers = view.state.containers_of(key);
    let running = containers.filter(|container| container.node == to && container.state.is_up());
    wire::MovedService {
        service: key.to_string(),
        ready_since_ms: running.map(|container| container.state_since.0).max(),
        ready: view.ready.contains(key),
        stuck: view.stuck.get(key).map(ToString::to_string),
        waiting: (!view.ready.contains(key)).then(|| waiting_reason(view, key, to)),
    }
}
