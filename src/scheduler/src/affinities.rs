//! Follows the affinities between the services of a project.

use std::collections::BTreeSet;

use fizz_model::{ServiceName, spec::ProjectSpec};

/// The services that a service must run on the same node with. In a cycle of affinities, all services follow the first
/// by name, as otherwise each would wait for the next.
pub(super) fn colocated_with(name: &ServiceName, project: &ProjectSpec) -> BTreeSet<ServiceName> {
    let affinities = affinities_of(name, project);
    if affinities.is_empty() {
        return affinities;
    }
    let reachable = reachable_from(name, project);
    let cycle: BTreeSet<ServiceName> = reachable
        .into_iter()
        .filter(|service| reachable_from(service, project).contains(name))
        .collect();
    let mut colocated: BTreeSet<_> =
        affinities.into_iter().filter(|service| !cycle.contains(service)).collect();
    colocated.extend(cycle.first().filter(|service| *service != name).cloned());
    colocated
}

/// The services that one or more affinities lead to.
fn reachable_from(start: &ServiceName, project: &ProjectSpec) -> BTreeSet<ServiceName> {
    let mut visited = BTreeSet::new();
    let mut stack = vec![start.clone()];
    while let Some(current) = stack.pop() {
        for service in affinities_of(&current, project) {
            if visited.insert(service.clone()) {
                stack.push(service);
            }
        }
    }
    visited
}

fn affinities_of(name: &ServiceName, project: &ProjectSpec) -> BTreeSet<ServiceName> {
    let spec = project.services.get(name);
    let affinities = spec.into_iter().flat_map(|service| &service.x_fizz.affinities);
    affinities
        .filter(|affinity| affinity.is_near)
        .map(|affinity| affinity.service.clone())
        .filter(|service| project.services.contains_key(service))
        .collect()
}
