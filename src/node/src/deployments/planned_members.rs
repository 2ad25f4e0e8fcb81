//! Chooses the nodes of a deployment's new members of groups, and warns about what the groups can't have.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::MemberId;
use fizz_model::{GroupName, ProjectName, ServiceKey, ServiceName, spec::ProjectSpec};
use fizz_scheduler::{PlacedContainer, PlacementRules};

use super::{decision::ServiceDecision, planned_groups::planned_colocation_groups};
use crate::{
    FieldError, Now, PlannedAction, PlannedService,
    groups::{
        members::group_of,
        obstacles::describe_absence,
        scaling_down::lost_majority_warnings,
        separation::{Places, shared_fate},
    },
    placement::{inputs::NewReplicas, services::simulate_placement_on},
    projects::parsed_project::ParsedProject,
    store::Store,
};

/// Sets the target nodes of the new members of groups with several services. The nodes would place each service by
/// itself, before any of the others has a container.
pub(super) fn choose_nodes_for_members(
    store: &Store,
    parsed: &ParsedProject,
    decisions: &mut [ServiceDecision],
    now: Now,
) {
    for (name, places) in planned_places(store, parsed, decisions, now) {
        if !store.cluster.is_joined() || parsed.groups.get(&name).is_none_or(|it| it.len() < 2) {
            continue;
        }
        for (MemberId { service, slot }, node) in places {
            let key = ServiceKey { project: parsed.spec.name.clone(), service };
            let current = store.state.services().get(&key);
            let is_new = current.is_none_or(|it| !it.wants_containers() || it.replicas < slot.0);
            let decision = decisions.iter_mut().find(|it| it.plan.service == key.service);
            if is_new && let Some(decision) = decision {
                decision.record.target_nodes.entry(slot).or_insert(node);
            }
        }
    }
}

/// Warnings about members that will share a node or a zone, and about updates that will wait for a missing member.
pub(super) fn group_warnings(
    store: &Store,
    parsed: &ParsedProject,
    decisions: &[ServiceDecision],
    now: Now,
) -> Vec<FieldError> {
    let mut places = planned_places(store, parsed, decisions, now);
    let mut warnings = departure_warnings(store, &parsed.spec, decisions);
    for (name, services) in parsed.groups.iter() {
        let applied = || decisions.iter().filter(|it| services.contains(&it.plan.service));
        let Some(first) = applied().next() else { continue };
        let path = ["services", first.plan.service.as_str(), "x-fizz", "group"];
        if let Some(fate) = shared_fate(store, parsed, places.remove(name).unwrap_or_default()) {
            let message = format!("{}, so they would fail together; {}", fate.cause, fate.hint);
            warnings.push(FieldError::new(&path, message));
        }
        let group = group_of(store, &parsed.spec.name, name, now);
        let has_working_member = group.members.iter().any(|member| member.absence.is_none());
        // The deployment starts the members that are stopped.
        let wanted = group.members.iter().filter(|member| member.is_wanted);
        let missing = wanted.filter_map(|member| Some((member.absence?, &member.id))).max();
        if let Some((absence, member)) =
            missing.filter(|(it, _)| *it > fizz_reconcile::Absence::Starting)
            && has_working_member
            && applied().any(|it| it.plan.action == PlannedAction::Replace)
        {
            let awaited = describe_absence(store, member, absence);
            let message = format!(
                "the update of the other members waits for {awaited}, unless you use `--force`"
            );
            warnings.push(FieldError::new(&path, message));
        }
    }
    warnings
}

/// Warnings about groups that lose their majority as services are scaled down or removed.
pub(super) fn scaling_warnings(
    store: &Store,
    project: &ProjectName,
    services: &[PlannedService],
) -> Vec<FieldError> {
    let planned = services.iter().map(|it| (it.service.clone(), it.replicas_after));
    lost_majority_warnings(store, project, &planned.collect())
}

/// Warnings about members that are replaced by a version without a group, and so do not take turns.
pub(super) fn departure_warnings(
    store: &Store,
    next: &ProjectSpec,
    decisions: &[ServiceDecision],
) -> Vec<FieldError> {
    let replaced = decisions.iter().filter(|it| it.plan.action == PlannedAction::Replace);
    replaced.filter_map(|it| departure_warning(store, next, &it.plan.service)).collect()
}

fn departure_warning(
    store: &Store,
    next: &ProjectSpec,
    service: &ServiceName,
) -> Option<FieldError> {
    let key = ServiceKey { project: next.name.clone(), service: service.clone() };
    let group = store.projects.spec_of(&key)?.x_fizz.group.as_ref()?;
    let message = format!(
        "this version has no `x-fizz.group`, so the members of {group} may be replaced at the same time, and lose \
         their quorum"
    );
    let is_leaving = next.services.get(service)?.x_fizz.group.is_none();
    is_leaving.then(|| FieldError::new(&["services", service.as_str()], message))
}

/// The nodes of each group's members after a deployment, without those that wait for their data. Services that have
/// data are placed first, and each of the others avoids those before it.
fn planned_places(
    store: &Store,
    parsed: &ParsedProject,
    decisions: &[ServiceDecision],
    now: Now,
) -> BTreeMap<GroupName, Places> {
    let mut places: BTreeMap<GroupName, Places> = BTreeMap::new();
    if parsed.groups.is_empty() {
        return places;
    }
    let project = &parsed.spec.name;
    let key =
        |service: &ServiceName| ServiceKey { project: project.clone(), service: service.clone() };
    let group_name =
        |service: &ServiceName| parsed.spec.services.get(service)?.x_fizz.group.as_ref();
    let mut colocated = planned_colocation_groups(store, parsed).into_owned();
    colocated.retain(|services| services.iter().any(|service| group_name(service).is_some()));
    colocated.sort_by_key(|services| {
        let rules = services.iter().filter_map(|service| parsed.rules.get(service));
        let mut data = rules.flat_map(PlacementRules::local_volumes_and_paths);
        !data.any(|name| store.node_cache.nodes_with_data_or_image(name).next().is_some())
    });
    let mut usage = store.containers.usage().clone();
    for services in colocated {
        let records = services.iter().filter_map(|service| {
            let decided = decisions.iter().find(|decision| decision.plan.service == *service);
            let record = decided.map(|decision| Arc::new(decision.record.clone()));
            Some((
                key(service),
                record.or_else(|| store.state.services().get(&key(service)).cloned())?,
            ))
        });
        let cluster = (store.node_cache.nodes(), &usage);
        let placement = simulate_placement_on(
            store,
            parsed,
            records.collect(),
            cluster,
            NewReplicas::Separate,
            now,
        );
        for replica in placement.assignments {
            let slot = replica.slot;
            let unplaced =
                store.projects.placements(project).map(|it| it.unplaced(&replica.service));
            let waits = unplaced.into_iter().flatten().any(|it| it.slot == slot);
            if waits {
                continue;
            }
            let Some(name) = group_name(&replica.service) else { continue };
            let service = &key(&replica.service);
            let resource_claim = &Default::default();
            usage.add(
                replica.node,
                PlacedContainer { service, slot, created: now.wall, resource_claim },
            );
            let member = MemberId { service: replica.service, slot };
            places.entry(name.clone()).or_default().push((member, replica.node));
        }
    }
    for places in places.values_mut() {
        places.sort_unstable();
    }
    places
}
