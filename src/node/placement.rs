//! Assigns the replicas of services to nodes, from this node's view of the cluster.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    Node, Now, PlacementExplanation, Refusal, Response, container_runtime::availability_of,
    parsed_project::ParsedProject, placements::Placements,
};
use crate::{
    model::{ContainerState, NodeId, ProjectName, ServiceKey, ServiceName, Slot},
    reconcile::{Assignment, JobRuns, Unplaced},
    scheduler::{
        self, Count, NodeTable, Placement, PlacementGroup, PlacementRequest, PlacementRules,
        RANK_STOPPED_MAX, Rejection, RuntimeAvailability, SlotHolder,
    },
    state::{ContainerRecord, Intent, ServiceRecord},
};

/// The reason that `explain` gives for the node of a completed job's replica.
const COMPLETED: &str = "it has completed there";

/// The maximum size of a colocation group that may be placed several times in a reconcile pass of its project.
const GROUP_MAX: usize = 64;

impl Node {
    /// The placements of a project from this node's last reconcile pass, for comparison.
    #[must_use]
    pub fn placements(&self, project: &ProjectName) -> Option<&Placements> {
        self.projects.placements(project)
    }

    /// Computes the placements of a project.
    #[must_use]
    pub fn place(&self, project: &ProjectName, now: Now) -> Placements {
        let Some(parsed) = self.projects.get(project) else { return Placements::default() };
        let mut placements = Placements::default();
        for group in self.colocation_groups(project, parsed).iter() {
            self.place_group(project, parsed, group, &mut placements, now);
        }
        placements
    }

    /// Places the replicas of `services` again, and those of `others` that have no placement yet. Returns whether any
    /// placement has changed. `is_first`: whether these services were not placed in this step yet. Large groups are
    /// placed only then.
    pub(super) fn place_services(
        &self,
        project: &ProjectName,
        (services, is_first): (&BTreeSet<ServiceName>, bool),
        others: &BTreeSet<ServiceName>,
        placements: &mut Placements,
        now: Now,
    ) -> bool {
        let Some(parsed) = self.projects.get(project) else { return false };
        let groups = self.colocation_groups(project, parsed);
        let mut has_changed = false;
        for group in groups.iter() {
            let is_requested = match group.first() {
                Some(first) if GROUP_MAX < group.len() => is_first && services.contains(first),
                Some(_) | None => group.iter().any(|service| services.contains(service)),
            };
            let is_missing = || {
                let is_relevant =
                    |service: &ServiceName| others.contains(service) || services.contains(service);
                group.iter().any(is_relevant)
                    && !group.iter().any(|service| placements.is_computed(service))
            };
            if !is_requested && !is_missing() {
                continue;
            }
            let previous = placements.remove(group);
            self.place_group(project, parsed, group, placements, now);
            has_changed |= !placements.is_same_for(&previous, group);
        }
        has_changed
    }

    /// The groups of a project's services that must share a node. Services that mount the same path are colocated if a
    /// node advertises local data at this path; paths on network file systems are never advertised. Services that
    /// already run on different nodes are not colocated, as each has its own data at the path.
    pub(super) fn colocation_groups<'a>(
        &self,
        project: &ProjectName,
        parsed: &'a ParsedProject,
    ) -> Cow<'a, [Vec<ServiceName>]> {
        parsed.colocation_groups(|path, services| {
            self.node_cache.nodes_with_resource(path).next().is_some()
                && self.containers.are_on_one_node(project, services)
        })
    }

    /// The services that must share a node with this one, including this one.
    pub(super) fn colocation_group_of(
        &self,
        key: &ServiceKey,
        parsed: &ParsedProject,
    ) -> Vec<ServiceName> {
        let groups = self.colocation_groups(&key.project, parsed);
        groups.iter().find(|group| group.contains(&key.service)).cloned().unwrap_or_default()
    }

    fn place_group(
        &self,
        project: &ProjectName,
        parsed: &ParsedProject,
        group: &[ServiceName],
        placements: &mut Placements,
        now: Now,
    ) {
        let inputs = self.placement_inputs(project, group, now);
        let request_group = placement_group(parsed, &inputs, 1 < group.len());
        let placement = self.schedule(parsed, &inputs, &request_group);
        for assignment in placement.assignments {
            let replica = Assignment { slot: assignment.slot, node: assignment.node };
            placements.assign(assignment.service, replica);
        }
        for unplaced_slot in placement.unplaced {
            let is_temporary =
                unplaced_slot.rejections.iter().any(|(_, rejection)| rejection.is_temporary());
            let reason = self.node_cache.describe_rejections(&unplaced_slot.rejections).into();
            let (slot, node) = (unplaced_slot.slot, unplaced_slot.node);
            let unplaced = Unplaced { slot, node, reason, is_temporary };
            placements.add_unplaced(unplaced_slot.service, unplaced);
        }
        for input in &inputs {
            for replica in input.finished_replicas() {
                placements.assign(input.key.service.clone(), *replica);
            }
        }
    }

    /// The scheduler's placement of these services. Replicas of a job that have completed or are not needed are neither
    /// assigned nor unplaced.
    fn schedule(
        &self,
        parsed: &ParsedProject,
        inputs: &[PlacementInput],
        request_group: &PlacementGroup<'_>,
    ) -> Placement {
        let mut placement =
            scheduler::place(request_group, self.node_cache.nodes(), self.containers.usage());
        let finished_inputs = inputs.iter().filter(|input| {
            !input.finished_replicas().is_empty() || !input.initialized_nodes.is_empty()
        });
        let finished_inputs: BTreeMap<&ServiceName, &PlacementInput> =
            finished_inputs.map(|input| (&input.key.service, input)).collect();
        if finished_inputs.is_empty() {
            return placement;
        }
        let is_finished = |service: &ServiceName, slot: Slot, node: Option<NodeId>| {
            let spec = parsed.spec.services.get(service);
            let is_global = spec.is_some_and(|service| service.deploy.mode.is_global());
            let is_same_replica = |assignment: &Assignment| {
                if is_global { Some(assignment.node) == node } else { assignment.slot == slot }
            };
            finished_inputs.get(service).is_some_and(|input| {
                input.finished_replicas().iter().any(is_same_replica)
                    || node.is_some_and(|node| input.initialized_nodes.contains(&node))
            })
        };
        placement.assignments.retain(|assignment| {
            !is_finished(&assignment.service, assignment.slot, Some(assignment.node))
        });
        placement.unplaced.retain(|slot| !is_finished(&slot.service, slot.slot, slot.node));
        placement
    }

    /// The placement of a colocation group, or of one service, as it will be after a planned deployment.
    pub(super) fn place_planned(
        &self,
        next: &ParsedProject,
        services: Vec<(ServiceKey, Arc<ServiceRecord>)>,
        node_table: &NodeTable,
        now: Now,
    ) -> Placement {
        let exclusive_resources = |rules: &PlacementRules| {
            (rules.resource_claim().ports.clone(), rules.resource_claim().name.clone())
        };
        let inputs = services.into_iter().map(|(key, record)| {
            let mut holders = self.slot_holders(&key, &record, now);
            let rules_before = self.projects.rules_of(&key);
            let rules_after = next.rules.get(&key.service);
            if rules_before.map(exclusive_resources) != rules_after.map(exclusive_resources) {
                // An older container has precedence for ports and names, but not for those that are new to it.
                holders.iter_mut().for_each(|holder| holder.created = now.wall);
            }
            let requested_nodes = record.requested_nodes.clone();
            PlacementInput {
                key,
                record,
                holders,
                requested_nodes,
                runs: None,
                slots_to_place: None,
                initialized_nodes: BTreeSet::new(),
            }
        });
        let inputs: Vec<PlacementInput> = inputs.collect();
        scheduler::place(
            &placement_group(next, &inputs, 1 < inputs.len()),
            node_table,
            self.containers.usage(),
        )
    }

    fn placement_inputs(
        &self,
        project: &ProjectName,
        group: &[ServiceName],
        now: Now,
    ) -> Vec<PlacementInput> {
        let volumes = self.binding_volumes(project, group);
        let inputs = group.iter().filter_map(|service| {
            let key = ServiceKey { project: project.clone(), service: service.clone() };
            let record = self.state.services().get(&key)?.clone();
            let mut holders = self.slot_holders(&key, &record, now);
            // A container does not keep its replica on a node that has lost the data.
            holders.retain(|holder| volumes.iter().all(|volume| volume.owner == holder.node));
            let mut requested_nodes = record.requested_nodes.clone();
            if let Some(frozen) = self.frozen_replicas(&key, &record, now) {
                // A replica that may not change yet can be recreated only on a node that has its image.
                requested_nodes.retain(|slot, _| !frozen.contains(*slot));
                for holder in holders.iter_mut().filter(|holder| frozen.contains(holder.slot)) {
                    let record = self.state.container(holder.id);
                    holder.is_current |=
                        record.is_some_and(|container| container.is_made_from(frozen.template));
                }
            }
            let runs = self.job_runs(&key, &record, now);
            let slots_to_place = runs.as_ref().map(|runs| self.job_slots(&key, runs));
            let initialized_nodes = self.initialized_nodes(&key, &record);
            Some(PlacementInput {
                key,
                record,
                holders,
                requested_nodes,
                runs,
                slots_to_place,
                initialized_nodes,
            })
        });
        inputs.collect()
    }

    /// The slots of a job that the scheduler places. Finished replicas are included, as they count towards the maximum
    /// for each node. So every node computes the same placement for the others. Finished runs of a cron schedule are
    /// excluded.
    fn job_slots(&self, key: &ServiceKey, runs: &JobRuns) -> Vec<Slot> {
        let is_scheduled =
            self.projects.spec_of(key).is_some_and(|service| service.extension.cron.is_some());
        let finished = runs.finished.iter().map(|assignment| assignment.slot);
        let finished = finished.filter(|_| !is_scheduled);
        let slots: BTreeSet<Slot> = runs.pending.iter().copied().chain(finished).collect();
        slots.into_iter().collect()
    }

    /// Moves replicas to nodes that have fewer than their share, such as new ones. Returns the moves, and requests them
    /// unless it is a dry run.
    pub(super) fn rebalance(&mut self, dry_run: bool, now: Now) -> Response {
        let node = &*self;
        let inputs_by_project = node.projects.iter().flat_map(|(name, parsed)| {
            let groups = node.colocation_groups(name, parsed).into_owned().into_iter();
            groups.map(move |group| (parsed, node.placement_inputs(name, &group, now)))
        });
        let inputs_by_project: Vec<(&ParsedProject, Vec<PlacementInput>)> =
            inputs_by_project.collect();
        let groups = inputs_by_project
            .iter()
            .map(|(parsed, inputs)| placement_group(parsed, inputs, 1 < inputs.len()));
        let groups: Vec<PlacementGroup<'_>> = groups.collect();
        let moves = scheduler::rebalance(&groups, node.node_cache.nodes(), node.containers.usage());
        if !dry_run {
            for relocation in &moves {
                self.update_service(&relocation.service, now, |record| {
                    record.requested_nodes.insert(relocation.slot, relocation.to);
                });
            }
        }
        Response::Moves(moves)
    }

    /// Drops requested moves that are finished or impossible, so that a replica does not move again when its old node
    /// returns.
    pub(super) fn drop_finished_moves(&mut self, project: &ProjectName, now: Now) {
        let moves = self.state.services_of(project).flat_map(|(key, service)| {
            service.requested_nodes.iter().map(move |(slot, to)| (key.clone(), *slot, *to))
        });
        let is_finished = |(key, slot, to): &(ServiceKey, Slot, NodeId)| {
            let replicas = || {
                let containers = self.containers.of_service(key);
                containers
                    .filter(|container| container.slot == *slot && container.one_off.is_none())
            };
            !self.node_cache.may_accept_containers(*to)
                || (replicas().all(|replica| replica.node == *to) && replicas().next().is_some())
        };
        let finished: Vec<_> = moves.filter(is_finished).collect();
        for (key, slot, _) in finished {
            self.update_service_status(&key, now, |record| {
                record.requested_nodes.remove(&slot);
            });
        }
    }

    /// Explains why a service's replicas are assigned to their nodes.
    pub(super) fn explain(&self, key: &ServiceKey, now: Now) -> Result<Response, Refusal> {
        let not_found = || Refusal::NotFound { what: "service", name: key.to_string() };
        let parsed = self.projects.get(&key.project).ok_or_else(not_found)?;
        self.state.services().get(key).ok_or_else(not_found)?;
        let group = self.colocation_group_of(key, parsed);
        let inputs = self.placement_inputs(&key.project, &group, now);
        let request_group = placement_group(parsed, &inputs, 1 < group.len());
        let placement = self.schedule(parsed, &inputs, &request_group);
        let finished = inputs
            .iter()
            .find(|input| input.key == *key)
            .map_or(&[][..], PlacementInput::finished_replicas);
        let mut response = PlacementExplanation::default();
        let assignments =
            placement.assignments.iter().filter(|assignment| assignment.service == key.service);
        response.assignments = assignments
            .map(|assignment| (assignment.slot, assignment.node, assignment.reason.to_string()))
            .collect();
        response.assignments.extend(
            finished
                .iter()
                .map(|assignment| (assignment.slot, assignment.node, COMPLETED.to_owned())),
        );
        let unplaced = placement.unplaced.iter().filter(|slot| slot.service == key.service);
        response.unplaced = unplaced
            .map(|slot| (slot.slot, self.node_cache.describe_rejections(&slot.rejections)))
            .collect();
        let verdicts = scheduler::explain(
            &request_group,
            &key.service,
            self.node_cache.nodes(),
            self.containers.usage(),
        );
        let describe = |rejection: &Rejection| rejection.describe_for(key);
        response.nodes = verdicts
            .iter()
            .map(|verdict| (verdict.node, verdict.rejections.iter().map(describe).collect()))
            .collect();
        response.colocated_with =
            group.iter().filter(|service| **service != key.service).cloned().collect();
        Ok(Response::Explained(Box::new(response)))
    }

    /// The containers that currently occupy the slots of a service.
    fn slot_holders(&self, key: &ServiceKey, service: &ServiceRecord, now: Now) -> Vec<SlotHolder> {
        let containers = self.containers.of_service(key);
        let containers = containers
            .filter(|container| container.one_off.is_none() && !container.liveness_failed);
        let slot_holder = |container: &Arc<ContainerRecord>| {
            slot_holder(container, service, self.has_synced(container.node, now.moment))
        };
        match self.projects.is_singleton(key) {
            true => singleton_holders(&containers.collect::<Vec<_>>(), slot_holder),
            false => containers.map(slot_holder).collect(),
        }
    }

    /// Whether this node is the project's coordinator: the only node that writes results for the whole cluster, such as
    /// the end of a rollout. Every node computes it from the project's name and the living nodes. A node whose runtime
    /// does not answer is chosen only if no living node has a working runtime.
    pub(super) fn is_coordinator(&self, project: &ProjectName) -> bool {
        let living_nodes = || {
            let nodes = self.state.nodes().iter();
            let living = nodes.filter(|(id, _)| **id == self.me || self.cluster.is_alive(**id));
            living.filter(|(id, _)| !self.state.has_left(**id))
        };
        let with_runtime = living_nodes().filter(|(_, node)| {
            node.runtime.is_some() && availability_of(node) == RuntimeAvailability::Available
        });
        let coordinator = scheduler::coordinator(project, with_runtime.map(|(id, _)| *id));
        let coordinator = coordinator
            .or_else(|| scheduler::coordinator(project, living_nodes().map(|(id, _)| *id)));
        coordinator.is_none_or(|node| node == self.me)
    }

    /// The node for a one-off container (`fizz run`): the node of the services that it must be colocated with, or of a
    /// replica if it needs devices, or else this node if it has a runtime.
    pub(super) fn place_one_off(&self, key: &ServiceKey, now: Now) -> Option<NodeId> {
        let parsed = self.projects.get(&key.project)?;
        let group = self.colocation_group_of(key, parsed);
        // A project that was decoded since the last reconcile pass has no placements yet.
        let placements = self.projects.placements(&key.project);
        let placements = match placements
            .filter(|placements| group.iter().any(|service| placements.is_computed(service)))
        {
            Some(placements) => Cow::Borrowed(placements),
            None => Cow::Owned(self.place(&key.project, now)),
        };
        let assignments = || group.iter().flat_map(|service| placements.assignments(service));
        // A node that has data or an image that these services need and this node lacks.
        let affinities = group.iter().filter_map(|service| parsed.rules.get(service));
        let mut affinities =
            affinities.flat_map(|rules| rules.data_affinities().chain(rules.image()));
        let data_node = affinities.find_map(|resource| {
            let nodes = || self.node_cache.nodes_with_resource(resource);
            if nodes().any(|node| node == self.me) { None } else { nodes().next() }
        });
        if data_node.is_some() {
            return assignments().next().map(|assignment| assignment.node).or(data_node);
        }
        let rules = parsed.rules.get(&key.service);
        let needs_devices = rules.is_some_and(|rules| !rules.resource_claim().devices.is_empty());
        if assignments().any(|assignment| assignment.node == self.me)
            || (group.len() < 2 && !needs_devices && self.node_cache.has_runtime(self.me))
        {
            return Some(self.me);
        }
        assignments().next().map(|assignment| assignment.node).or(Some(self.me))
    }
}

/// The slot holders of a singleton. If the records say that several of its containers run, only the last to start
/// counts as running. The records of the others date from before their node was partitioned or its daemon was killed.
fn singleton_holders(
    records: &[&Arc<ContainerRecord>],
    slot_holder: impl Fn(&Arc<ContainerRecord>) -> SlotHolder,
) -> Vec<SlotHolder> {
    let start_time = |container: &ContainerRecord| {
        container.state.is_up().then_some((container.state_since, container.id))
    };
    let is_last = |container: &ContainerRecord| {
        let same_slot = records.iter().filter(|other| other.slot == container.slot);
        same_slot.filter_map(|other| start_time(other)).max() == start_time(container)
    };
    let ranked_holder = |container: &&Arc<ContainerRecord>| {
        let holder = slot_holder(container);
        let rank = if is_last(container) { holder.rank } else { holder.rank.min(RANK_STOPPED_MAX) };
        SlotHolder { rank, ..holder }
    };
    records.iter().map(ranked_holder).collect()
}

/// A service to place, with the containers that occupy its slots.
struct PlacementInput {
    key: ServiceKey,
    record: Arc<ServiceRecord>,
    holders: Vec<SlotHolder>,
    /// The nodes that were requested for slots, except slots that may not change yet.
    requested_nodes: BTreeMap<Slot, NodeId>,
    /// A job's pending and finished replicas.
    runs: Option<JobRuns>,
    /// A job's slots to place.
    slots_to_place: Option<Vec<Slot>>,
    /// For an init container of a global service: the nodes that need none.
    initialized_nodes: BTreeSet<NodeId>,
}

impl PlacementInput {
    /// A job's finished replicas and their nodes.
    fn finished_replicas(&self) -> &[Assignment] {
        self.runs.as_ref().map_or(&[], |runs| runs.finished.as_slice())
    }
}

/// The request to the scheduler for a group of services.
fn placement_group<'a>(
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
    let PlacementInput { key, record, holders, requested_nodes, slots_to_place, .. } = input;
    let spec = parsed.spec.services.get(&key.service)?;
    let count = match record.intent {
        Intent::Run | Intent::Stop if spec.deploy.mode.is_global() => Count::OnePerNode,
        Intent::Run | Intent::Stop => Count::Slots(record.replicas),
        Intent::RemoveContainers { .. } | Intent::DeleteService { .. } => Count::Slots(0),
    };
    let rules = parsed.rules.get(&key.service)?;
    let slots_to_place = slots_to_place.as_deref();
    Some(PlacementRequest { service: key, rules, count, slots_to_place, holders, requested_nodes })
}

/// A container as the holder of its slot. Among the containers of a slot, a working one ranks above one whose node was
/// unreachable and has not reported its containers since.
fn slot_holder(
    container: &ContainerRecord,
    service: &ServiceRecord,
    has_synced: bool,
) -> SlotHolder {
    let state_rank = match container.state {
        ContainerState::Pending if container.runtime_id.is_none() => 0,
        // Its node stops or has stopped it, although the service runs.
        _ if container.is_withdrawn() => 1,
        ContainerState::Pending | ContainerState::Stopped | ContainerState::Failed => 2,
        _ if !has_synced => 3,
        ContainerState::Unhealthy => 4,
        ContainerState::Running | ContainerState::Healthy => 5,
    };
    // Of two containers in the same state, the up-to-date one has the higher rank.
    let is_current = container.template_hash == service.template.hash;
    let rank = match state_rank {
        0 => 0,
        _ => 2 * state_rank + u8::from(is_current),
    };
    let is_current =
        is_current && container.is_made_from(&service.template) && container.runtime_id.is_some();
    SlotHolder {
        slot: container.slot,
        node: container.node,
        rank,
        is_current,
        created: container.created,
        id: container.id,
    }
}
