//! What the placement of a service depends on besides its rules: its containers, its runs and its data.
//!
//! A replica is *frozen* if a rollout may not update it yet and its image was built locally.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{ContainerRecord, DesiredState, ServiceRecord, Stage, Template};
use fizz_model::{ContainerState, NodeId, ProjectName, ServiceKey, ServiceName, Slot};
use fizz_reconcile::{Assignment, JobRuns};
use fizz_scheduler::{
    BoundData, Count, ExistingContainer, PlacementGroup, PlacementRequest, PlacementRules,
    ReplicaBindings, STOPPED_KEEP_PRIORITY_MAX, local_image_key,
};

use super::{
    container_sync::has_synced,
    ended::{has_completed, runs_of},
};
use crate::{
    Now,
    data::{
        anonymous::anonymous_volumes,
        view::{DataNeeds, DataView, Layout},
    },
    projects::parsed_project::ParsedProject,
    store::Store,
    versions::progress::VersionProgress,
};

/// A service to place, with the containers that occupy its slots.
pub(super) struct PlacementInput {
    pub(super) key: ServiceKey,
    record: Arc<ServiceRecord>,
    containers: Vec<ExistingContainer>,
    /// The nodes that were requested for slots, except slots that may not change yet.
    target_nodes: BTreeMap<Slot, NodeId>,
    /// The replicas that are still to run, and those that have ended.
    runs: Option<JobRuns>,
    /// A job's slots to place.
    slots_to_place: Option<Vec<Slot>>,
    /// For an init container of a global service: the nodes that need none.
    pub(super) nodes_with_init_done: BTreeSet<NodeId>,
    /// Its rules with the bindings of its replicas, if these have separate directories or anonymous volumes.
    bound_rules: Option<PlacementRules>,
}

/// Where a replica without data may be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NewReplicas {
    /// Only where it gets a directory of its own.
    Separate,
    /// Also on the directory of another replica. Only a person's request allows that.
    MayShare,
}

impl PlacementInput {
    /// A service as it is about to be deployed: no run of it has finished, and no slot is frozen.
    pub(super) fn planned(
        key: ServiceKey,
        record: Arc<ServiceRecord>,
        containers: Vec<ExistingContainer>,
    ) -> Self {
        let target_nodes = record.target_nodes.clone();
        let nodes_with_init_done = BTreeSet::new();
        Self {
            key,
            record,
            containers,
            target_nodes,
            runs: None,
            slots_to_place: None,
            nodes_with_init_done,
            bound_rules: None,
        }
    }

    /// Adds the data that the replicas are bound to. `is_colocated`: whether other services share their node.
    pub(super) fn with_bindings(
        self,
        store: &Store,
        parsed: &ParsedProject,
        is_colocated: bool,
        new: NewReplicas,
    ) -> Self {
        self.with_directories(store, parsed, is_colocated, new)
            .with_anonymous_volumes(store, parsed)
    }

    fn with_anonymous_volumes(self, store: &Store, parsed: &ParsedProject) -> Self {
        let ties = DataView::new(store, parsed).anonymous_ties(&self.key.service, &self.record);
        let rules = self.bound_rules.as_ref().or_else(|| parsed.rules.get(&self.key.service));
        let Some(rules) = rules.filter(|_| !ties.is_empty()) else { return self };

        let mut bindings = rules.bindings().clone();
        for (slot, volumes) in ties {
            let Some(first) = volumes.first() else { continue };
            let nodes: BTreeSet<NodeId> = volumes.iter().map(|volume| volume.key.node).collect();
            let data = BoundData { name: first.key.name.clone(), nodes: Vec::from_iter(nodes) };
            bindings.bound.entry(slot).or_default().push(data);
        }
        Self { bound_rules: Some(rules.clone().with_bindings(bindings)), ..self }
    }

    fn with_directories(
        mut self,
        store: &Store,
        parsed: &ParsedProject,
        is_colocated: bool,
        new: NewReplicas,
    ) -> Self {
        let Some(rules) = parsed.rules.get(&self.key.service) else { return self };
        let directories = DataView::new(store, parsed).directories(&self.key.service, &self.record);
        if directories.layout(is_colocated) == Layout::Unbound {
            return self;
        }
        let mut bindings = directories.bindings;
        // Neither a target node nor a container keeps a replica from data that it would otherwise get. One of several
        // replicas that was created has data of its own.
        let leaves_no_data =
            |slot: &Slot| bindings.unclaimed.is_empty() || bindings.bound.contains_key(slot);
        self.target_nodes.retain(|slot, _| leaves_no_data(slot));
        self.containers.retain(|container| {
            leaves_no_data(&container.slot)
                || (self.record.replicas > 1 && container.keep_priority != 0)
        });
        if new == NewReplicas::MayShare {
            bindings.exclusive.clear();
        }
        Self { bound_rules: Some(rules.clone().with_bindings(bindings)), ..self }
    }

    /// The bindings of its replicas, if these have separate directories or anonymous volumes.
    pub(super) fn bindings(&self) -> Option<&ReplicaBindings> {
        self.bound_rules.as_ref().map(PlacementRules::bindings)
    }

    /// The replicas that have ended, and their nodes.
    pub(super) fn finished_replicas(&self) -> &[Assignment] {
        self.runs.as_ref().map_or(&[], |runs| runs.finished.as_slice())
    }
}

/// Replicas that a rollout may not change yet.
pub(super) struct FrozenReplicas<'a> {
    /// The template that they keep.
    template: &'a Template,
    /// The number of replicas that may change, from slot 1 on.
    unfrozen_count: u32,
}

impl FrozenReplicas<'_> {
    /// Whether a replica is frozen.
    fn contains(&self, slot: Slot) -> bool {
        self.unfrozen_count < slot.0
    }
}

/// For an init container of a global service: the nodes on which it need not run, because the service's current version
/// has already run there. This happens after a rollback.
pub(super) fn nodes_with_init_done(
    store: &Store,
    key: &ServiceKey,
    init_container: &ServiceRecord,
) -> BTreeSet<NodeId> {
    let spec = store.projects.spec_of(key).filter(|spec| spec.deploy.mode.is_global());
    let service = spec.and_then(|spec| spec.init_container_of()?.parse().ok());
    let service = service.map(|service| ServiceKey { project: key.project.clone(), service });
    let Some((service, record)) =
        service.and_then(|key| Some((key.clone(), store.state.services().get(&key)?)))
    else {
        return BTreeSet::new();
    };
    let initialized = store.containers.of_service(&service);
    let initialized = initialized.filter(|container| container.was_initialized_for(record));
    let mut nodes: BTreeSet<NodeId> = initialized.map(|container| container.node).collect();
    // On a node where the init container has a current container, that container's state decides.
    for container in store.containers.of_service(key) {
        if container.one_off.is_none() && container.matches_template(&init_container.template) {
            nodes.remove(&container.node);
        }
    }
    nodes
}

pub(super) fn placement_inputs(
    store: &Store,
    project: &ProjectName,
    group: &[ServiceName],
    now: Now,
) -> Vec<PlacementInput> {
    let keys = group
        .iter()
        .map(|service| ServiceKey { project: project.clone(), service: service.clone() });
    let keys: Vec<ServiceKey> = keys.collect();
    let Some(parsed) = store.projects.get(project) else { return vec![] };
    let inputs = keys.into_iter().filter_map(|key| {
        let record = store.state.services().get(&key)?.clone();
        let containers = existing_containers(store, &key, &record, now);
        let input = PlacementInput::planned(key, record, containers);
        Some(input.with_bindings(store, parsed, group.len() > 1, NewReplicas::Separate))
    });
    let mut inputs: Vec<PlacementInput> = inputs.collect();
    let view = DataView::new(store, parsed);
    let owned = view.owned_data(group);
    let needs = inputs.iter().filter_map(|input| view.needs(&input.key, input.bindings()));
    let needs: Vec<DataNeeds<'_>> = needs.collect();
    // A container does not keep its replica on a node without the data.
    let staying = inputs.iter().map(|input| {
        let containers = input.containers.iter().filter(|existing| {
            owned.is_owned_by(existing.node)
                && !needs
                    .iter()
                    .any(|needs| needs.must_leave(existing.node, existing.keep_priority != 0))
        });
        containers.cloned().collect()
    });
    let staying: Vec<Vec<ExistingContainer>> = staying.collect();
    for (input, containers) in inputs.iter_mut().zip(staying) {
        input.containers = containers;
        add_progress(store, input, now);
    }
    if inputs.len() > 1 {
        forget_runs_left_behind(&mut inputs);
    }
    inputs
}

/// Services that share a node stay on the node with most of their containers. Finished runs do not count once the
/// others run elsewhere, or they would draw the others back when their node returns.
fn forget_runs_left_behind(inputs: &mut [PlacementInput]) {
    let containers = inputs.iter().flat_map(|input| &input.containers);
    let running = containers.filter(|it| it.keep_priority > STOPPED_KEEP_PRIORITY_MAX);
    let nodes: BTreeSet<NodeId> = running.map(|container| container.node).collect();
    for input in inputs {
        let Some(runs) = &input.runs else { continue };
        input.containers.retain(|container| {
            let replica = Assignment { slot: container.slot, node: container.node };
            runs.finished.binary_search(&replica).is_err()
                || nodes.iter().all(|node| *node == container.node)
        });
    }
}

/// Adds what a deployed service has and a planned one lacks: anonymous volumes, frozen replicas and runs.
fn add_progress(store: &Store, input: &mut PlacementInput, now: Now) {
    let PlacementInput { key, record, containers, target_nodes, bound_rules, .. } = input;
    // A replica whose container was removed by hand returns to its anonymous volumes. Its directory comes first.
    if bound_rules.is_none() {
        for volume in anonymous_volumes(store, key).filter(|volume| volume.record.is_needed()) {
            if !containers.iter().any(|existing| existing.slot == volume.slot) {
                target_nodes.entry(volume.slot).or_insert(volume.key.node);
            }
        }
    }
    if let Some(frozen) = frozen_replicas(store, key, record, now) {
        // A replica that may not change yet can be recreated only on a node that has its image.
        target_nodes.retain(|slot, _| !frozen.contains(*slot));
        for existing in containers.iter_mut().filter(|existing| frozen.contains(existing.slot)) {
            let record = store.state.container(existing.id);
            existing.is_current |=
                record.is_some_and(|container| container.matches_template(frozen.template));
        }
    }
    // A full disk is no reason to abandon anonymous volumes.
    for volume in anonymous_volumes(store, key).filter(|volume| volume.record.is_needed()) {
        let node = volume.key.node;
        let mut of_slot = containers.iter().filter(|existing| existing.slot == volume.slot);
        if store.node_cache.nodes().has_full_disk(node) && of_slot.all(|it| it.node == node) {
            target_nodes.entry(volume.slot).or_insert(node);
        }
    }
    input.runs = runs_of(store, key, record, now);
    input.slots_to_place = input.runs.as_ref().map(|runs| job_slots(store, key, runs));
    input.nodes_with_init_done = nodes_with_init_done(store, key, record);
}

/// The slots of a job that the scheduler places. Finished replicas are included, as they count towards the maximum
/// for each node. So every node computes the same placement for the others. Finished runs of a cron schedule are
/// excluded.
fn job_slots(store: &Store, key: &ServiceKey, runs: &JobRuns) -> Vec<Slot> {
    let is_scheduled =
        store.projects.spec_of(key).is_some_and(|service| service.x_fizz.cron.is_some());
    let mut slots: BTreeSet<Slot> = runs.pending.iter().copied().collect();
    if !is_scheduled {
        slots.extend(runs.finished.iter().map(|assignment| assignment.slot));
    }
    slots.into_iter().collect()
}

/// The containers that currently occupy the slots of a service.
pub(super) fn existing_containers(
    store: &Store,
    key: &ServiceKey,
    service: &ServiceRecord,
    now: Now,
) -> Vec<ExistingContainer> {
    let containers = store.containers.of_service(key);
    let containers =
        containers.filter(|container| container.one_off.is_none() && !container.liveness_failed);
    if store.projects.is_singleton(key) {
        singleton_containers(&containers.collect::<Vec<_>>(), |container| {
            scheduler_container(store, service, container, now)
        })
    } else {
        containers.map(|container| scheduler_container(store, service, container, now)).collect()
    }
}

/// A container as the scheduler sees it, given the state of its node.
fn scheduler_container(
    store: &Store,
    service: &ServiceRecord,
    container: &Arc<ContainerRecord>,
    now: Now,
) -> ExistingContainer {
    let has_synced = has_synced(store, container.node, now.monotonic);
    let mut existing = existing_container(container, service, has_synced);
    if store.node_cache.nodes().has_full_disk(container.node) {
        // The scheduler moves the replicas that need a new container there.
        if has_failed_to_start(container) {
            existing.keep_priority = u8::from(container.runtime_id.is_some());
        }
        existing.is_current |= keeps_running_outdated(store, container, service, now);
    }
    existing
}

/// Whether the runtime could not create or start a container. One that has run has an exit status.
fn has_failed_to_start(container: &ContainerRecord) -> bool {
    container.state == ContainerState::Failed && container.exit_code.is_none()
}

/// Whether a container runs, and no update replaces it for now: it is a scheduled run, or its rollout waits.
fn keeps_running_outdated(
    store: &Store,
    container: &ContainerRecord,
    service: &ServiceRecord,
    now: Now,
) -> bool {
    let key = &container.service;
    let is_scheduled = store.projects.spec_of(key).is_some_and(|spec| spec.x_fizz.cron.is_some());
    let held_back = held_back_replicas(store, key, service, now);
    container.state.is_up()
        && (is_scheduled || held_back.is_some_and(|replicas| replicas.contains(container.slot)))
}

/// The replicas that a rollout may not change yet, if their image was built locally.
pub(super) fn frozen_replicas<'a>(
    store: &Store,
    key: &ServiceKey,
    record: &'a ServiceRecord,
    now: Now,
) -> Option<FrozenReplicas<'a>> {
    record.previous.as_deref()?.image.as_ref().and_then(local_image_key)?;
    held_back_replicas(store, key, record, now)
}

/// The replicas that a rollout may not change yet, whatever their image.
fn held_back_replicas<'a>(
    store: &Store,
    key: &ServiceKey,
    record: &'a ServiceRecord,
    now: Now,
) -> Option<FrozenReplicas<'a>> {
    let template = record.previous.as_deref()?;
    let spec = store.projects.spec_of(key)?;
    let waits_for_migration = || {
        let progress = VersionProgress::of(store, &key.project);
        progress.is_some_and(|progress| progress.update_wait_of(&key.service).is_some())
    };
    let unfrozen_count = match record.rollout.stage {
        Stage::Done => return None,
        Stage::Paused => 0,
        Stage::Progressing | Stage::Canary | Stage::RollingBack
            if waits_for_migration()
                || spec.pre_rollout_jobs().any(|job| has_pending_runs(store, key, job, now)) =>
        {
            0
        }
        Stage::Canary => spec.x_fizz.canary?,
        Stage::Progressing | Stage::RollingBack => return None,
    };
    Some(FrozenReplicas { template, unfrozen_count })
}

/// Whether a job in the project of `key` has runs that have not finished.
fn has_pending_runs(store: &Store, key: &ServiceKey, job: &ServiceName, now: Now) -> bool {
    let job = ServiceKey { project: key.project.clone(), service: job.clone() };
    store.state.services().get(&job).is_some() && !has_completed(store, &job, now)
}

/// The containers of a singleton. If the records say that several of its containers run, only the last to start counts
/// as running. The records of the others date from before their node was partitioned or its daemon was killed.
fn singleton_containers(
    records: &[&Arc<ContainerRecord>],
    existing_container: impl Fn(&Arc<ContainerRecord>) -> ExistingContainer,
) -> Vec<ExistingContainer> {
    let start_time = |container: &ContainerRecord| {
        container.state.is_up().then_some((container.state_since, container.id))
    };
    let ranked = records.iter().map(|container| {
        let existing = existing_container(container);
        let same_slot = records.iter().filter(|other| other.slot == container.slot);
        let is_last =
            same_slot.filter_map(|other| start_time(other)).max() == start_time(container);
        let keep_priority = if is_last {
            existing.keep_priority
        } else {
            existing.keep_priority.min(STOPPED_KEEP_PRIORITY_MAX)
        };
        ExistingContainer { keep_priority, ..existing }
    });
    ranked.collect()
}

/// The request to the scheduler for a group of services.
pub(super) fn placement_group<'a>(
    parsed: &'a ParsedProject,
    inputs: &'a [PlacementInput],
    colocated: bool,
) -> PlacementGroup<'a> {
    PlacementGroup {
        requests: inputs.iter().filter_map(|input| placement_request(parsed, input)).collect(),
        colocated,
    }
}

fn placement_request<'a>(
    parsed: &'a ParsedProject,
    input: &'a PlacementInput,
) -> Option<PlacementRequest<'a>> {
    let PlacementInput { key, record, containers, target_nodes, slots_to_place, .. } = input;
    let spec = parsed.spec.services.get(&key.service)?;
    let count = match record.desired_state {
        DesiredState::Run | DesiredState::Stop if spec.deploy.mode.is_global() => Count::OnePerNode,
        DesiredState::Run | DesiredState::Stop => Count::Slots(record.replicas),
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => {
            Count::Slots(0)
        }
    };
    let rules = input.bound_rules.as_ref().or_else(|| parsed.rules.get(&key.service))?;
    let slots_to_place = slots_to_place.as_deref();
    Some(PlacementRequest { service: key, rules, count, slots_to_place, containers, target_nodes })
}

/// A container as the scheduler sees it. Among the containers of a slot, a working one ranks above one whose node was
/// unreachable and has not reported its containers since.
fn existing_container(
    container: &ContainerRecord,
    service: &ServiceRecord,
    has_synced: bool,
) -> ExistingContainer {
    let state_priority = match container.state {
        ContainerState::Pending if container.runtime_id.is_none() => 0,
        // Its node stops or has stopped it, although the service runs.
        _ if container.is_withdrawn() => 1,
        ContainerState::Pending | ContainerState::Stopped | ContainerState::Failed => 2,
        _ if !has_synced => 3,
        ContainerState::Unhealthy => 4,
        ContainerState::Running | ContainerState::Healthy => 5,
    };
    // Of two containers in the same state, the up-to-date one has the higher priority.
    let is_current = container.template_hash == service.template.hash;
    let keep_priority = match state_priority {
        0 => 0,
        _ => 2 * state_priority + u8::from(is_current),
    };
    let is_current = is_current
        && container.matches_template(&service.template)
        && (container.runtime_id.is_some() || container.is_pruned());
    ExistingContainer {
        slot: container.slot,
        node: container.node,
        keep_priority,
        is_current,
        created: container.created,
        id: container.id,
    }
}
