//! Checks before a deployment: whether nodes can run its services, and whether other containers or programs use the
//! ports and names that these need.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{ProjectName, ServiceKey, ServiceName, Slot};
use fizz_scheduler::{Placement, Rejection, TakenPortOrName, UnplacedSlot};

use super::{decision::ServiceDecision, planned_groups::planned_colocation_groups};
use crate::{
    DeployRequest, DeploymentPlan, FieldError, Now, PlannedAction,
    data::plan::layouts::layout_error,
    placement::services::{describe_unplaced, simulate_placement},
    projects::{definition, parsed_project::ParsedProject},
    store::Store,
};

/// Adds the services that no node can run to a plan. It is an error if another container or program uses a port or
/// a name that they need. Other reasons may resolve later, for example when a node joins or memory becomes free.
pub(super) fn check_placement(
    store: &Store,
    next: &ParsedProject,
    decisions: &[ServiceDecision],
    plan: &mut DeploymentPlan,
    now: Now,
) {
    plan.errors.extend(replica_name_conflicts(store, next, decisions));
    let mut node_table = store.node_cache.nodes().clone();
    let local_node = node_table.get(store.me).cloned();
    if store.host.advertised_inventory.has_runtime_report()
        && let Some(mut node) = local_node
    {
        // The node's record may be older than the last listing of its resources.
        let taken =
            store.host.advertised_inventory.conflicting_ports_and_names(next.rules.values());
        node.local_resources.retain(|resource| TakenPortOrName::parse(resource).is_none());
        node.local_resources.extend(taken);
        node_table.set(store.me, Some(node));
    }
    let project = &next.spec.name;
    let decided: BTreeMap<&ServiceName, &ServiceDecision> =
        decisions.iter().map(|decision| (&decision.plan.service, decision)).collect();
    let reported = plan.errors.iter().filter_map(|error| error.path.get(1).cloned());
    let reported: BTreeSet<String> = reported.collect();
    for group in planned_colocation_groups(store, next).iter() {
        let records = group.iter().filter_map(|service| {
            let key = ServiceKey { project: project.clone(), service: service.clone() };
            let record = decided.get(service).map(|decision| Arc::new(decision.record.clone()));
            let record = record.or_else(|| store.state.services().get(&key).cloned())?;
            Some((key, record))
        });
        let placement = simulate_placement(store, next, records.collect(), &node_table, now);
        for unplaced in permanently_unplaced(&placement, project) {
            let is_job = next
                .spec
                .services
                .get(&unplaced.service)
                .is_some_and(|service| service.deploy.mode.is_job());
            let action = decided.get(&unplaced.service).map(|decision| decision.plan.action);
            let is_reported = reported.contains(unplaced.service.as_str());
            if is_reported || !action.is_some_and(|action| needs_placement(action, is_job)) {
                continue;
            }
            let service = unplaced.service.as_str();
            let slot = unplaced.slot;
            let message = format!(
                "{service}-{slot} can't be placed: {}",
                describe_unplaced(store, project, unplaced)
            );
            let is_placed = placement
                .assignments
                .iter()
                .any(|assignment| assignment.service == unplaced.service);
            let key =
                unplaced.rejections.iter().find_map(|(_, rejection)| conflicting_key(rejection));
            if !is_placed && let Some(key) = key {
                plan.errors.push(FieldError::new(&["services", service, key], message));
            } else {
                plan.unplaced.push(FieldError::new(&["services", service], message));
            }
        }
    }
}

/// The [`layout_error`] of each service of a deployment.
pub(super) fn layout_errors(
    store: &Store,
    next: &ParsedProject,
    decisions: &[ServiceDecision],
    request: &DeployRequest,
) -> Vec<FieldError> {
    let exists = |name: &str| request.existing_volumes.contains_key(name);
    let errors = decisions.iter().filter_map(|ServiceDecision { plan, record }| {
        let key = ServiceKey { project: next.spec.name.clone(), service: plan.service.clone() };
        layout_error(store, next, &key, record, exists)
    });
    errors.collect()
}

/// Errors for replicas whose container names are taken by containers that Fizz does not manage, such as those that
/// `docker compose` created for the project. In a cluster there are none, as another node may run the replica.
fn replica_name_conflicts(
    store: &Store,
    next: &ParsedProject,
    decisions: &[ServiceDecision],
) -> Vec<FieldError> {
    if store.cluster.is_joined() || !store.host.advertised_inventory.has_runtime_report() {
        return vec![];
    }
    let project = &next.spec.name;
    let errors = decisions.iter().filter_map(|decision| {
        let service = &decision.plan.service;
        let spec =
            next.spec.services.get(service).filter(|service| service.container_name.is_none())?;
        let key = ServiceKey { project: project.clone(), service: service.clone() };
        let slots = (1..=decision.record.replicas).map(Slot);
        let mut names = slots.filter_map(|slot| definition::container_name(&key, slot, spec).ok());
        let name = names.find(|name| {
            store.host.advertised_inventory.is_taken(&TakenPortOrName::Name(name.clone()))
        })?;
        let message = format!(
            "the name `{name}` is taken by a container that Fizz does not manage; remove it, or choose another project \
             name with `-p`"
        );
        Some(FieldError::new(&["services", service.as_str()], message))
    });
    errors.collect()
}

/// The first unplaced replica of each service. Replicas are left out if the reason is temporary, or is a conflict
/// within the project, which this deployment may resolve.
fn permanently_unplaced<'a>(
    placement: &'a Placement,
    project: &ProjectName,
) -> Vec<&'a UnplacedSlot> {
    let any_has_own_rejection = placement.unplaced.iter().any(has_own_rejection);
    let unplaced =
        placement.unplaced.iter().filter(|slot| has_own_rejection(slot) || !any_has_own_rejection);
    let mut permanent: Vec<&UnplacedSlot> =
        unplaced.filter(|slot| is_permanent(project, slot)).collect();
    permanent.dedup_by(|a, b| a.service == b.service);
    permanent
}

fn is_permanent(project: &ProjectName, slot: &UnplacedSlot) -> bool {
    !slot
        .rejections
        .iter()
        .any(|(_, rejection)| rejection.is_temporary() || is_of_project(rejection, project))
}

/// Whether a replica is unplaced for a reason other than the services that it must share a node with.
fn has_own_rejection(slot: &UnplacedSlot) -> bool {
    let mut rejections = slot.rejections.iter().map(|(_, rejection)| rejection);
    slot.rejections.is_empty() || rejections.any(|it| !matches!(it, Rejection::Colocated(..)))
}

/// Whether the conflict is with another service of the project, which the same deployment may change.
fn is_of_project(rejection: &Rejection, project: &ProjectName) -> bool {
    match rejection {
        Rejection::Port { owner, .. } | Rejection::ContainerName { owner, .. } => {
            owner.project == *project
        }
        // Affinities and anti-affinities are for services of the same project.
        Rejection::Affinity(_) | Rejection::AntiAffinity(_) => true,
        Rejection::Colocated(_, reason) => is_of_project(reason, project),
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
        | Rejection::Cpus { .. }
        | Rejection::Memory { .. }
        | Rejection::Devices(_)
        | Rejection::External(_)
        | Rejection::FullDisk => false,
    }
}

/// The key of a service's definition whose port or name another container or program uses.
fn conflicting_key(rejection: &Rejection) -> Option<&'static str> {
    match rejection {
        Rejection::Port { .. } | Rejection::External(TakenPortOrName::Port { .. }) => Some("ports"),
        Rejection::ContainerName { .. } | Rejection::External(TakenPortOrName::Name(_)) => {
            Some("container_name")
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
        | Rejection::Cpus { .. }
        | Rejection::Memory { .. }
        | Rejection::Devices(_)
        | Rejection::Affinity(_)
        | Rejection::AntiAffinity(_)
        | Rejection::Colocated(..)
        | Rejection::FullDisk => None,
    }
}

/// Whether the replicas of a service need nodes after an action. A completed job does not need one again.
fn needs_placement(action: PlannedAction, is_job: bool) -> bool {
    match action {
        PlannedAction::Create | PlannedAction::Replace => true,
        PlannedAction::Update
        | PlannedAction::Scale
        | PlannedAction::Start
        | PlannedAction::Keep => !is_job,
        PlannedAction::Remove => false,
    }
}
