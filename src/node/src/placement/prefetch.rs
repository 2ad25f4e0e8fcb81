//! Has images pulled ahead of a failover. While a node is unreachable, this node finds the replicas that it would take
//! over if that node died. Nothing else happens before it is dead, so a false suspicion only costs a pull.

use std::collections::BTreeSet;

use fizz_model::{NodeId, ProjectName, ServiceKey};
use fizz_scheduler::{NodeInfo, NodeTable, Schedulability};

use super::services::{colocation_groups, simulate_placement};
use crate::{Effect, Now, store::Store};

/// The number of colocation groups that are placed in one step. The images of the others are pulled when their replicas
/// are assigned.
const GROUPS_MAX: usize = 256;

/// Remembers the unreachable nodes whose replicas were looked at.
#[derive(Debug, Default)]
pub(crate) struct ImagePrefetcher {
    unreachable: BTreeSet<NodeId>,
}

impl ImagePrefetcher {
    /// Asks for the images that this node needs if the nodes die that have become unreachable since the last call.
    pub(crate) fn prefetch_images(&mut self, store: &mut Store, now: Now) {
        let nodes = store.node_cache.nodes().iter();
        let unreachable = nodes.filter(|node| node.schedulability == Schedulability::Unreachable);
        let before =
            std::mem::replace(&mut self.unreachable, unreachable.map(|node| node.id).collect());
        if self.unreachable.is_subset(&before) || is_in_minority(store) {
            return;
        }
        let at_risk = store.state.containers().filter(|container| {
            self.unreachable.contains(&container.node) && !before.contains(&container.node)
        });
        let at_risk: BTreeSet<&ServiceKey> = at_risk.map(|container| &container.service).collect();
        let services = taken_over(store, &at_risk, now);
        store.pending_output.extend(services.into_iter().map(Effect::PrefetchImage));
    }
}

/// Whether this node reaches less than half of the nodes. Then it may be the one that is cut off, and would pull the images
/// of the whole cluster.
fn is_in_minority(store: &Store) -> bool {
    let nodes = || store.node_cache.nodes().iter();
    let lost = nodes().filter(|node| {
        matches!(node.schedulability, Schedulability::Unreachable | Schedulability::Dead)
    });
    nodes().count() < 2 * lost.count()
}

/// Those of the services that would get their first replica on this node if all unreachable nodes died.
fn taken_over(store: &Store, at_risk: &BTreeSet<&ServiceKey>, now: Now) -> BTreeSet<ServiceKey> {
    let nodes =
        NodeTable::new(store.node_cache.nodes().iter().map(|node| match node.schedulability {
            Schedulability::Unreachable => {
                NodeInfo { schedulability: Schedulability::Dead, ..node.clone() }
            }
            Schedulability::Schedulable
            | Schedulability::Cordoned
            | Schedulability::Draining
            | Schedulability::Dead => node.clone(),
        }));
    let projects: BTreeSet<&ProjectName> = at_risk.iter().map(|key| &key.project).collect();
    let mut services = BTreeSet::new();
    let mut budget = GROUPS_MAX;
    for project in projects {
        let Some(parsed) = store.projects.get(project) else { continue };
        let key_of = |service| ServiceKey { project: project.clone(), service };
        for group in colocation_groups(store, project, parsed).iter() {
            let keys = group.iter().cloned().map(key_of);
            if budget == 0 || !keys.clone().any(|key| at_risk.contains(&key)) {
                continue;
            }
            budget -= 1;
            let records = keys
                .filter_map(|key| Some((key.clone(), store.state.services().get(&key)?.clone())));
            let assignments =
                simulate_placement(store, parsed, records.collect(), &nodes, now).assignments;
            let own = assignments.into_iter().filter(|assignment| assignment.node == store.me);
            services.extend(own.map(|assignment| key_of(assignment.service)));
        }
    }
    services.retain(|key| {
        let is_job = store.projects.spec_of(key).is_some_and(|spec| spec.deploy.mode.is_job());
        store.is_meant_to_run(key)
            && !is_job
            && store.containers.of_service(key).all(|it| it.node != store.me)
    });
    services
}
