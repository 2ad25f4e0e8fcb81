//! Assigns the replicas of services to nodes, from this node's view of the cluster, and explains the result. Also
//! chooses a project's coordinator (the node that writes its cluster-wide results), and the node for a container of
//! `fizz run`.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::ServiceRecord;
use fizz_model::{NodeId, ProjectName, ServiceKey, ServiceName, Slot};
use fizz_reconcile::{Assignment, Unplaced};
use fizz_scheduler::{
    self as scheduler, NodeTable, Placement, PlacementGroup, PlacementRules, Rejection,
    RuntimeAvailability, UnplacedSlot, Usage,
};

use super::{
    data_waits::{nodes_for, take_waiting, used_anonymous_volumes},
    inputs::{NewReplicas, PlacementInput, existing_containers, placement_group, placement_inputs},
    original_reason::OriginalReasons,
};
use crate::{
    Now, PlacementExplanation, Placements, Refusal, Response,
    data::{
        anonymous::{AnonymousVolume, anonymous_volumes, explain_tie},
        replica_volumes::volumes_of_replica,
    },
    host::container_runtime::availability_of,
    nature::Nature,
    projects::parsed_project::ParsedProject,
    store::Store,
};

/// The reasons that `explain` gives for the node of a replica that has ended.
const COMPLETED: &str = "it completed there";
const ENDED: &str = "it last ran there";

/// The reason that `explain` gives for the node of a replica with data in an anonymous volume.
const HAS_ANONYMOUS_DATA: &str = "it has data there in an anonymous volume, which cannot be moved";

/// The size above which a colocation group is placed only once in a reconcile pass of its project.
const GROUP_MAX: usize = 64;

/// Computes the placements of a project.
pub(crate) fn place(store: &Store, project: &ProjectName, now: Now) -> Placements {
    let Some(parsed) = store.projects.get(project) else { return Placements::default() };
    let mut placements = Placements::default();
    for group in colocation_groups(store, project, parsed).iter() {
        place_group(store, project, parsed, group, &mut placements, now);
    }
    placements
}

/// Places the replicas of `services` again, and those of `others` that have no placement yet. Returns whether any
/// placement has changed. `is_first`: whether this is the first placement of these services since the last event. Large
/// groups are placed only then.
pub(crate) fn place_services(
    store: &Store,
    project: &ProjectName,
    services: &BTreeSet<ServiceName>,
    is_first: bool,
    others: &BTreeSet<ServiceName>,
    placements: &mut Placements,
    now: Now,
) -> bool {
    let Some(parsed) = store.projects.get(project) else { return false };
    let groups = colocation_groups(store, project, parsed);
    let mut has_changed = false;
    for group in groups.iter() {
        let is_requested = match group.first() {
            Some(first) if group.len() > GROUP_MAX => is_first && services.contains(first),
            Some(_) | None => group.iter().any(|service| services.contains(service)),
        };
        let needs_placement = is_requested
            || (group.iter().any(|service| others.contains(service) || services.contains(service))
                && !group.iter().any(|service| placements.is_computed(service)));
        if !needs_placement {
            continue;
        }
        let previous = placements.remove(group);
        place_group(store, project, parsed, group, placements, now);
        has_changed |= !placements.is_same_for(&previous, group);
    }
    has_changed
}

/// The groups of a project's services that must share a node. Services that mount the same path are colocated if a
/// node advertises local data at this path; paths on network file systems are never advertised. Services that
/// already run on different nodes are not colocated, as each has its own data at the path.
pub(crate) fn colocation_groups<'a>(
    store: &Store,
    project: &ProjectName,
    parsed: &'a ParsedProject,
) -> Cow<'a, [Vec<ServiceName>]> {
    parsed.colocation_groups(|path, services| {
        store.node_cache.nodes_with_data_or_image(path).next().is_some()
            && store.containers.are_on_one_node(project, services)
    })
}

/// The services that must share a node with this one, including this one.
pub(crate) fn colocation_group_of(
    store: &Store,
    key: &ServiceKey,
    parsed: &ParsedProject,
) -> Vec<ServiceName> {
    let groups = colocation_groups(store, &key.project, parsed);
    groups.iter().find(|group| group.contains(&key.service)).cloned().unwrap_or_default()
}

fn place_group(
    store: &Store,
    project: &ProjectName,
    parsed: &ParsedProject,
    group: &[ServiceName],
    placements: &mut Placements,
    now: Now,
) {
    let inputs = placement_inputs(store, project, group, now);
    let request_group = placement_group(parsed, &inputs, group.len() > 1);
    let mut placement = schedule(store, parsed, &inputs, &request_group);
    for (service, unplaced) in take_waiting(store, &inputs, &mut placement) {
        placements.add_unplaced(service, unplaced);
    }
    for assignment in placement.assignments {
        let replica = Assignment { slot: assignment.slot, node: assignment.node };
        placements.assign(assignment.service, replica);
    }
    // The replicas of a service mostly have the same reason.
    let mut last_reason: Arc<str> = Arc::default();
    for unplaced_slot in placement.unplaced {
        let is_temporary =
            unplaced_slot.rejections.iter().any(|(_, rejection)| rejection.is_temporary());
        let reason = describe_unplaced(store, project, &unplaced_slot);
        if *last_reason != reason {
            last_reason = reason.into();
        }
        let reason = Arc::clone(&last_reason);
        let slot = unplaced_slot.slot;
        let node = unplaced_slot.node;
        let unplaced = Unplaced { slot, node, reason, is_temporary };
        placements.set_rejections(unplaced_slot.service.clone(), unplaced_slot.rejections);
        placements.add_unplaced(unplaced_slot.service, unplaced);
    }
    for input in &inputs {
        for replica in input.finished_replicas() {
            placements.assign(input.key.service.clone(), *replica);
        }
    }
}

/// Why no node can take a replica, as text for users.
pub(crate) fn describe_unplaced(
    store: &Store,
    project: &ProjectName,
    slot: &UnplacedSlot,
) -> String {
    let reasons = store.node_cache.describe_rejections(&slot.rejections);
    let key = ServiceKey { project: project.clone(), service: slot.service.clone() };
    let is_missed = |volume: &AnonymousVolume<'_>| {
        volume.slot == slot.slot
            && slot.rejections.iter().any(|(_, it)| misses(it, &volume.key.name))
    };
    if let Some(volume) = anonymous_volumes(store, &key).find(is_missed) {
        let own = slot.rejections.iter().filter(|(node, _)| *node == volume.key.node);
        let own: Vec<_> = own.cloned().collect();
        let tie = explain_tie(store, &key, &volume);
        return format!("{}; {tie}", store.node_cache.describe_rejections(&own));
    }

    let needs_directory = slot
        .rejections
        .iter()
        .any(|(_, rejection)| matches!(rejection, Rejection::OtherReplicasData { .. }));
    if !needs_directory {
        return reasons;
    }
    let replicas = store.state.services().get(&key).map_or(0, |service| service.replicas);
    format!(
        "{reasons}. Add a node, or let it share a directory with `fizz -p {project} scale {}={}`",
        slot.service,
        replicas.max(slot.slot.0)
    )
}

/// Whether a node was rejected because it lacks this data.
fn misses(rejection: &Rejection, name: &str) -> bool {
    matches!(rejection, Rejection::MissingResource { resource, .. } if resource == name)
}

/// The scheduler's placement of these services. Replicas of a job that have completed or are not needed are neither
/// assigned nor unplaced.
fn schedule(
    store: &Store,
    parsed: &ParsedProject,
    inputs: &[PlacementInput],
    request_group: &PlacementGroup<'_>,
) -> Placement {
    let mut placement =
        scheduler::place(request_group, &nodes_for(store, inputs), store.containers.usage());
    let finished_inputs = inputs.iter().filter(|input| {
        !input.finished_replicas().is_empty() || !input.nodes_with_init_done.is_empty()
    });
    let finished_inputs: BTreeMap<&ServiceName, &PlacementInput> =
        finished_inputs.map(|input| (&input.key.service, input)).collect();
    if finished_inputs.is_empty() {
        return placement;
    }
    placement.assignments.retain(|assignment| {
        !is_finished(
            parsed,
            &finished_inputs,
            &assignment.service,
            assignment.slot,
            Some(assignment.node),
        )
    });
    placement
        .unplaced
        .retain(|slot| !is_finished(parsed, &finished_inputs, &slot.service, slot.slot, slot.node));
    placement
}

/// Whether a replica has nothing left to run.
fn is_finished(
    parsed: &ParsedProject,
    finished_inputs: &BTreeMap<&ServiceName, &PlacementInput>,
    service: &ServiceName,
    slot: Slot,
    node: Option<NodeId>,
) -> bool {
    let spec = parsed.spec.services.get(service);
    let is_global = spec.is_some_and(|service| service.deploy.mode.is_global());
    finished_inputs.get(service).is_some_and(|input| {
        let has_finished = input.finished_replicas().iter().any(|assignment| {
            if is_global { Some(assignment.node) == node } else { assignment.slot == slot }
        });
        has_finished || node.is_some_and(|node| input.nodes_with_init_done.contains(&node))
    })
}

/// The placement of a colocation group, or of one service, as it will be after a planned deployment.
pub(crate) fn simulate_placement(
    store: &Store,
    next: &ParsedProject,
    services: Vec<(ServiceKey, Arc<ServiceRecord>)>,
    node_table: &NodeTable,
    now: Now,
) -> Placement {
    simulate_placement_with(store, next, services, node_table, NewReplicas::Separate, now)
}

/// The same, with a choice of where the replicas without data may be placed.
pub(crate) fn simulate_placement_with(
    store: &Store,
    next: &ParsedProject,
    services: Vec<(ServiceKey, Arc<ServiceRecord>)>,
    node_table: &NodeTable,
    new: NewReplicas,
    now: Now,
) -> Placement {
    simulate_placement_on(store, next, services, (node_table, store.containers.usage()), new, now)
}

/// The same, with other resources in use than there are now.
pub(crate) fn simulate_placement_on(
    store: &Store,
    next: &ParsedProject,
    services: Vec<(ServiceKey, Arc<ServiceRecord>)>,
    (node_table, usage): (&NodeTable, &Usage),
    new: NewReplicas,
    now: Now,
) -> Placement {
    let is_colocated = services.len() > 1;
    let exclusive_resources = |rules: &PlacementRules| {
        (rules.resource_claim().ports.clone(), rules.resource_claim().name.clone())
    };
    let inputs = services.into_iter().map(|(key, record)| {
        let mut containers = existing_containers(store, &key, &record, now);
        let rules_before = store.projects.rules_of(&key);
        let rules_after = next.rules.get(&key.service);
        if rules_before.map(exclusive_resources) != rules_after.map(exclusive_resources) {
            // An older container has precedence for ports and names, but not for those that are new to it.
            for existing in &mut containers {
                existing.created = now.wall;
            }
        }
        PlacementInput::planned(key, record, containers).with_bindings(
            store,
            next,
            is_colocated,
            new,
        )
    });
    let inputs: Vec<PlacementInput> = inputs.collect();
    scheduler::place(&placement_group(next, &inputs, inputs.len() > 1), node_table, usage)
}

/// Explains why a service's replicas are assigned to their nodes.
pub(crate) fn explain(store: &Store, key: &ServiceKey, now: Now) -> Result<Response, Refusal> {
    let not_found = || Refusal::NotFound { what: "service", name: key.to_string() };
    let parsed = store.projects.get(&key.project).ok_or_else(not_found)?;
    store.state.services().get(key).ok_or_else(not_found)?;
    let group = colocation_group_of(store, key, parsed);
    let inputs = placement_inputs(store, &key.project, &group, now);
    let request_group = placement_group(parsed, &inputs, group.len() > 1);
    let mut placement = schedule(store, parsed, &inputs, &request_group);
    let waiting = take_waiting(store, &inputs, &mut placement);
    let finished = inputs
        .iter()
        .find(|input| input.key == *key)
        .map_or(&[][..], PlacementInput::finished_replicas);
    let mut response = PlacementExplanation::default();
    let assignments =
        placement.assignments.iter().filter(|assignment| assignment.service == key.service);
    let explanations = scheduler::explain(
        &request_group,
        &key.service,
        store.node_cache.nodes(),
        store.containers.usage(),
    );
    let eligible: Vec<NodeId> =
        explanations.iter().filter(|it| it.rejections.is_empty()).map(|it| it.node).collect();
    let origins = OriginalReasons::new(store, key, &request_group, eligible);
    let pinned: Vec<(Slot, NodeId)> = used_anonymous_volumes(store, key).collect();
    let explained = assignments.map(|replica| {
        let reason = if pinned.contains(&(replica.slot, replica.node)) {
            HAS_ANONYMOUS_DATA.to_owned()
        } else if replica.reason == scheduler::PlacementReason::Kept {
            origins.of(replica)
        } else {
            replica.reason.to_string()
        };
        (replica.slot, replica.node, reason)
    });
    response.assignments = explained.collect();
    let completed = store.containers.of_service(key).filter(|it| it.has_completed());
    let completed: BTreeSet<(Slot, NodeId)> = completed.map(|it| (it.slot, it.node)).collect();
    for &Assignment { slot, node } in finished {
        let reason = if completed.contains(&(slot, node)) { COMPLETED } else { ENDED };
        response.assignments.push((slot, node, reason.to_owned()));
    }
    let unplaced = placement.unplaced.iter().filter(|slot| slot.service == key.service);
    response.unplaced =
        unplaced.map(|slot| (slot.slot, describe_unplaced(store, &key.project, slot))).collect();
    for (_, replica) in waiting.iter().filter(|(service, _)| *service == key.service) {
        response.unplaced.push((replica.slot, replica.reason.to_string()));
        response.waits_for_data = Some(replica.reason.to_string());
    }
    response.nodes = explanations
        .iter()
        .map(|explanation| {
            let rejections = explanation.rejections.iter().map(|it| it.describe_for(key));
            (explanation.node, rejections.collect())
        })
        .collect();
    response.nature = Nature::of(store, key).map(Nature::describe).unwrap_or_default();
    response.colocated_with =
        group.iter().filter(|service| **service != key.service).cloned().collect();
    Ok(Response::Explained(Box::new(response)))
}

/// Whether this node is the project's coordinator: the only node that writes results for the whole cluster, such as the
/// end of a rollout. Every node computes it from the project's name and the nodes that are not dead. A node whose
/// runtime does not answer is chosen only if none of them has a working runtime.
pub(crate) fn is_coordinator(store: &Store, project: &ProjectName) -> bool {
    let living_nodes = || {
        let nodes = store.state.nodes().iter();
        let living = nodes.filter(|(id, _)| **id == store.me || store.cluster.is_alive(**id));
        living.filter(|(id, _)| !store.state.has_left(**id))
    };
    let with_runtime = living_nodes().filter(|(_, node)| {
        node.runtime.is_some() && availability_of(node) == RuntimeAvailability::Available
    });
    let coordinator = scheduler::coordinator(project, with_runtime.map(|(id, _)| *id));
    let coordinator =
        coordinator.or_else(|| scheduler::coordinator(project, living_nodes().map(|(id, _)| *id)));
    coordinator.is_none_or(|node| node == store.me)
}

/// The node for a one-off container (`fizz run`): the node of the services that it must be colocated with, or of a
/// replica if it needs devices, or else this node if it has a runtime.
pub(crate) fn place_one_off(store: &Store, key: &ServiceKey, now: Now) -> Option<NodeId> {
    let parsed = store.projects.get(&key.project)?;
    let group = colocation_group_of(store, key, parsed);
    // A project that was decoded since the last reconcile pass has no placements yet.
    let placements = store.projects.placements(&key.project);
    let placements = match placements
        .filter(|placements| group.iter().any(|service| placements.is_computed(service)))
    {
        Some(placements) => Cow::Borrowed(placements),
        None => Cow::Owned(place(store, &key.project, now)),
    };
    let assignments = || group.iter().flat_map(|service| placements.assignments(service));
    // It mounts the volumes of the first replica.
    let own_volumes = volumes_of_replica(store, key, Slot(1));
    let mut holders =
        own_volumes.iter().flat_map(|name| store.node_cache.nodes_with_data_or_image(name));
    let first_replica = placements.assignments(&key.service).iter().find(|it| it.slot == Slot(1));
    if !own_volumes.is_empty()
        && let Some(node) = holders.next().or(first_replica.map(|it| it.node))
    {
        return Some(node);
    }
    // A node that has data or an image that these services need and this node lacks.
    let group_rules = group.iter().filter_map(|service| parsed.rules.get(service));
    let mut resources = group_rules.flat_map(|rules| {
        rules.local_volumes_and_paths().chain(rules.plugin_volumes()).chain(rules.image())
    });
    let data_node = resources.find_map(|resource| {
        let nodes = || store.node_cache.nodes_with_data_or_image(resource);
        if nodes().any(|node| node == store.me) { None } else { nodes().next() }
    });
    if data_node.is_some() {
        return assignments().next().map(|assignment| assignment.node).or(data_node);
    }
    let rules = parsed.rules.get(&key.service);
    let needs_devices = rules.is_some_and(PlacementRules::needs_devices);
    let own_node = store.node_cache.nodes().get(store.me);
    let lacks_files = rules.zip(own_node).is_some_and(|(rules, node)| rules.lacks_files_on(node));
    if assignments().any(|assignment| assignment.node == store.me)
        || (group.len() < 2
            && !needs_devices
            && !lacks_files
            && store.node_cache.has_runtime(store.me))
    {
        return Some(store.me);
    }
    assignments().next().map(|assignment| assignment.node).or(Some(store.me))
}
