//! Removes the services that a version drops, once it no longer needs them.
//!
//! They serve until the version has rolled out. One that has a *rival*, a successor that can't run beside it, is removed as
//! soon as nothing else holds that successor back.

use std::collections::BTreeSet;

use fizz_cluster::state::{DesiredState, SnapshotStage};
use fizz_model::{
    NodeId, ProjectName, ServiceKey, ServiceName,
    spec::{NetworkMode, ServiceSpec},
};
use fizz_reconcile::{self as reconcile, Project, ServiceView};
use fizz_scheduler::Rejection;

use crate::{
    Now, Placements, deployments::ports::publish_same_port,
    projects::parsed_project::ParsedProject, store::Store, versions::progress::VersionProgress,
};

/// A successor, and a retiring service that it can't run beside.
#[derive(Debug)]
pub(super) struct Rivalry {
    pub(super) successor: ServiceName,
    retiring: ServiceName,
    /// Why, as it follows "because".
    reason: &'static str,
    /// Whether the successor has no node, but gets one once the retiring service is gone.
    makes_room: bool,
    /// Whether the retiring service goes without a user's help. It stays for a successor that can't run anyway.
    pub(super) will_end: bool,
}

impl Rivalry {
    /// What the successor waits for, as it follows "waiting for".
    pub(super) fn awaited(&self) -> String {
        format!("{} to stop, because {}", self.retiring, self.reason)
    }
}

/// The rivalries of a project with the retiring services that are still present.
pub(super) fn rivalries(
    store: &Store,
    name: &ProjectName,
    placements: &Placements,
) -> Vec<Rivalry> {
    let Some(parsed) = store.projects.get(name) else { return vec![] };
    let transition = &parsed.version.transition;
    let mut rivalries = vec![];
    for old in transition.retiring.keys().filter_map(|name| name.parse().ok()) {
        let key = ServiceKey { project: name.clone(), service: old };
        let Some(old) = parsed.spec.services.get(&key.service) else { continue };
        if !is_present(store, &key) {
            continue;
        }
        for successor in transition.successors.iter().filter_map(|name| name.parse().ok()) {
            let Some(new) = parsed.spec.services.get(&successor) else { continue };
            let makes_room = placements
                .rejections(&successor)
                .iter()
                .any(|(node, rejection)| ends_with_removal(store, parsed, &key, *node, rejection));
            if let Some(reason) = rivalry_reason(parsed, new, old, makes_room) {
                let retiring = key.service.clone();
                let will_end = makes_room
                    || !placements.assignments(&successor).is_empty()
                    || !store.is_meant_to_run(&key);
                rivalries.push(Rivalry { successor, retiring, reason, makes_room, will_end });
            }
        }
    }
    rivalries
}

/// Whether a service should run, or still has a replica's container, which keeps its ports and its name until it is removed.
fn is_present(store: &Store, key: &ServiceKey) -> bool {
    let mut containers = store.containers.of_service(key);
    store.is_meant_to_run(key)
        || containers.any(|it| it.one_off.is_none() && store.is_alive(it.node))
}

fn rivalry_reason(
    parsed: &ParsedProject,
    new: &ServiceSpec,
    old: &ServiceSpec,
    makes_room: bool,
) -> Option<&'static str> {
    let claim_of = |spec: &ServiceSpec| parsed.rules.get(&spec.name).map(|it| it.resource_claim());
    let (new_claim, old_claim) = claim_of(new).zip(claim_of(old))?;
    let addresses = |spec: &ServiceSpec| -> BTreeSet<_> {
        spec.container.attachments().flat_map(|(_, it)| it.fixed_addresses()).collect()
    };
    let shares_device = new
        .container
        .resources
        .devices
        .iter()
        .any(|device| old.container.resources.devices.contains(device));
    if parsed.renames.iter().any(|rename| rename.new == new.name && rename.old == old.name) {
        Some("it writes to the same data")
    } else if new_claim.shares_port_or_name(old_claim) || publish_same_port(new, old) {
        Some("it has the same port or container name")
    } else if !addresses(new).is_disjoint(&addresses(old)) {
        Some("it has the same address")
    } else if [new, old].iter().all(|spec| spec.container.network == NetworkMode::Host) {
        Some("it may listen on the same ports of its node")
    } else if shares_device {
        Some("it uses the same device")
    } else if makes_room {
        Some("no node has room for both")
    } else {
        None
    }
}

/// Whether a node's reason against a replica ends once the service `old` is removed.
fn ends_with_removal(
    store: &Store,
    parsed: &ParsedProject,
    old: &ServiceKey,
    node: NodeId,
    rejection: &Rejection,
) -> bool {
    let Some(rules) = parsed.rules.get(&old.service) else { return false };
    let containers = store.containers.of_service(old);
    let count = containers.filter(|it| it.node == node && it.one_off.is_none()).count() as u64;
    let claim = rules.resource_claim();
    let free_afterwards = |free: u64, reserved: u64, total: u64| {
        free.saturating_add(reserved.saturating_mul(count)).min(total)
    };
    match rejection {
        Rejection::Port { owner, .. } | Rejection::ContainerName { owner, .. } => owner == old,
        Rejection::Cpus { requested_milli, free_milli, total_milli } => {
            *requested_milli <= free_afterwards(*free_milli, claim.cpus_milli, *total_milli)
        }
        Rejection::Memory { requested_bytes, free_bytes, total_bytes } => {
            *requested_bytes <= free_afterwards(*free_bytes, claim.memory_bytes, *total_bytes)
        }
        Rejection::Devices(shortage) => {
            count != 0 && rules.needs_devices() && shortage.requested <= shortage.total
        }
        Rejection::Colocated(_, rejection) => {
            ends_with_removal(store, parsed, old, node, rejection)
        }
        Rejection::Unschedulable(_)
        | Rejection::Runtime(_)
        | Rejection::Platform { .. }
        | Rejection::Name { .. }
        | Rejection::Label { .. }
        | Rejection::Constraint { .. }
        | Rejection::MissingResource { .. }
        | Rejection::MissingFiles { .. }
        | Rejection::OtherReplicasData { .. }
        | Rejection::PerNodeMax { .. }
        | Rejection::External(_)
        | Rejection::Affinity(_)
        | Rejection::AntiAffinity(_)
        | Rejection::FullDisk => false,
    }
}

/// The retiring services that are the last obstacle of a successor among `services`.
pub(super) fn last_obstacles(
    project: &Project<'_>,
    services: &BTreeSet<ServiceName>,
    rivalries: &[Rivalry],
) -> BTreeSet<ServiceName> {
    let is_prepared = |view: &ServiceView<'_>, rivalry: &Rivalry| {
        let has_image = view.containers.iter().any(|container| {
            container.record.runtime_id.is_some()
                && container.record.matches_template(&view.record.template)
        });
        view.record.desired_state == DesiredState::Run
            && (has_image || rivalry.makes_room)
            && reconcile::is_free_to_start(project, view)
    };
    let waiting = rivalries.iter().filter(|rivalry| {
        services.contains(&rivalry.successor)
            && project.services.get(&rivalry.successor).is_some_and(|it| is_prepared(it, rivalry))
    });
    waiting.map(|rivalry| rivalry.retiring.clone()).collect()
}

/// The retiring services whose removal has not been ordered completely.
pub(super) fn retiring_services(store: &Store, name: &ProjectName) -> Vec<ServiceKey> {
    let Some(parsed) = store.projects.get(name) else { return vec![] };
    let names = parsed.version.transition.retiring.keys().filter_map(|name| name.parse().ok());
    let keys = names.map(|service| ServiceKey { project: name.clone(), service });
    let remaining = keys.filter(|key| {
        let record = store.state.services().get(key);
        record.is_some_and(|it| !matches!(it.desired_state, DesiredState::DeleteService { .. }))
    });
    remaining.collect()
}

/// Orders the removal of the retiring services that are due. Only the project's coordinator may.
pub(super) fn retire_services(
    store: &mut Store,
    name: &ProjectName,
    last_obstacles: &BTreeSet<ServiceName>,
    now: Now,
) {
    for key in due_services(store, name, last_obstacles) {
        // A container of `fizz run` ends by itself, and needs the service's record until then.
        let has_one_off = store
            .containers
            .of_service(&key)
            .any(|it| it.one_off.is_some() && !it.state.has_ended() && store.is_alive(it.node));
        store.update_service_status(&key, now, |record| {
            record.desired_state = if has_one_off {
                DesiredState::RemoveContainers { volumes: false }
            } else {
                DesiredState::DeleteService { volumes: false }
            };
        });
    }
}

fn due_services(
    store: &Store,
    name: &ProjectName,
    last_obstacles: &BTreeSet<ServiceName>,
) -> Vec<ServiceKey> {
    let mut retiring = retiring_services(store, name);
    if retiring.is_empty() || awaits_snapshot(store, name) {
        return vec![];
    }
    let Some(progress) = VersionProgress::of(store, name) else { return vec![] };
    let has_rolled_out = progress.pending.is_empty() && progress.unfinished_successor().is_none();
    let migrations = progress.running.iter().map(|container| &container.service.service);
    let needed = progress.with_dependencies(migrations);
    retiring.retain(|key| {
        (has_rolled_out || last_obstacles.contains(&key.service)) && !needed.contains(&key.service)
    });
    retiring
}

fn awaits_snapshot(store: &Store, name: &ProjectName) -> bool {
    store.state.snapshots().iter().any(|(_, snapshot)| {
        snapshot.revision.project == *name
            && matches!(snapshot.stage, SnapshotStage::Pending { .. })
    })
}
