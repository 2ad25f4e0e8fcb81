//! Places the replicas that replace containers of Docker Compose on the node that has those containers' data.

use std::sync::Arc;

use fizz_model::ServiceKey;

use super::{decision::ServiceDecision, planned_groups::planned_colocation_groups};
use crate::{
    DeployRequest, FieldError, Now, placement::services::simulate_placement,
    projects::parsed_project::ParsedProject, store::Store,
};

/// Makes this node the target node of the adopted replicas. Returns an error for each that would not run here.
pub(super) fn place_adopted_replicas(
    store: &Store,
    parsed: &ParsedProject,
    decisions: &mut [ServiceDecision],
    request: &DeployRequest,
    now: Now,
) -> Vec<FieldError> {
    if request.adopted_replicas.is_empty() || !store.cluster.is_joined() {
        return vec![];
    }
    let mut adopted = vec![];
    for (service, slot) in &request.adopted_replicas {
        let decision = decisions.iter_mut().find(|decision| decision.plan.service == *service);
        // A service with a cron schedule has a new slot for each run.
        if let Some(decision) = decision.filter(|found| found.record.cron_start_time.is_none()) {
            decision.record.target_nodes.insert(*slot, store.me);
            adopted.push((service, *slot));
        }
    }
    let mut errors = vec![];
    for group in planned_colocation_groups(store, parsed).iter() {
        let records = group.iter().filter_map(|service| {
            let decision = decisions.iter().find(|decision| decision.plan.service == *service)?;
            let key = ServiceKey { project: parsed.spec.name.clone(), service: service.clone() };
            Some((key, Arc::new(decision.record.clone())))
        });
        let records = records.collect();
        let placement = simulate_placement(store, parsed, records, store.node_cache.nodes(), now);
        for (service, slot) in adopted.iter().filter(|(service, _)| group.contains(service)) {
            let is_here = placement.assignments.iter().any(|assigned| {
                (&assigned.service, assigned.slot, assigned.node) == (*service, *slot, store.me)
            });
            if is_here {
                continue;
            }
            let unplaced = placement.unplaced.iter().find(|other| other.service == **service);
            let why = unplaced.map_or_else(
                || "it would be placed on another node".to_owned(),
                |unplaced| store.node_cache.describe_rejections(&unplaced.rejections),
            );
            let message = format!(
                "{service}-{slot} must run on this node, which has its data, but cannot ({why}); change its placement \
                 rules or uncordon the node, and move the data after the adoption"
            );
            errors.push(FieldError::new(&["services", service.as_str()], message));
        }
    }
    errors
}
