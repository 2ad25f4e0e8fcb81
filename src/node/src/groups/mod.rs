//! Groups (`x-fizz.group`): replicas of which at most one is taken away at a time.
//!
//! [`fizz_reconcile::Group`] has the rule, [`members`] its input, and `agent::group_gate` applies it. What concerns
//! the data of the members is in [`crate::data::members`].

pub(crate) mod force;
pub(crate) mod members;
pub(crate) mod obstacles;
pub(crate) mod scaling_down;
pub(crate) mod separation;
pub(crate) mod status;

use std::collections::BTreeSet;

use fizz_cluster::state::{Change, EncodingVersion, Feature, GroupKey, TurnKey};
use fizz_model::{ServiceName, spec::ProjectSpec};

use crate::{FieldError, Now, store::Store};

/// Older releases refuse a project with `x-fizz.group`.
pub(crate) const GROUPS: Feature =
    Feature { name: "groups", encoding_version: EncodingVersion(12), first_release: "0.5" };

/// Errors for the members of a deployment, if some nodes run releases without groups.
pub(crate) fn group_errors(
    store: &Store,
    project: &ProjectSpec,
    selected: &BTreeSet<ServiceName>,
) -> Vec<FieldError> {
    let Err(error) = store.state.supports(GROUPS) else { return vec![] };
    let specs = selected.iter().filter_map(|service| project.services.get(service));
    let errors = specs.filter(|spec| spec.x_fizz.group.is_some()).map(|spec| {
        FieldError::new(&["services", spec.name.as_str(), "x-fizz", "group"], error.to_string())
    });
    errors.collect()
}

/// Removes the records of groups and services that no longer exist. Each node removes its own turns, and one node the
/// other records.
pub(crate) fn remove_obsolete_records(store: &mut Store, now: Now) {
    let is_first = !store.cluster.is_joined() || store.cluster.has_lowest_live_id();
    let turns = store
        .state
        .turns()
        .iter()
        .map(|(key, _)| key)
        .filter(|key| is_obsolete_turn(store, is_first, key));
    let requests = store.state.replica_requests().iter().map(|(key, _)| key);
    let requests = requests.filter(|key| is_first && store.state.services().get(key).is_none());
    let removals = turns.map(|key| Change::Turn(key.clone(), None));
    let removals = removals.chain(requests.map(|key| Change::Replicas(key.clone(), None)));
    let bootstraps = store.state.bootstraps().iter().map(|(key, _)| key);
    let bootstraps = bootstraps.filter(|key| is_first && is_bootstrap_obsolete(store, key));
    let removals = removals.chain(bootstraps.map(|key| Change::Bootstrap(key.clone(), None)));
    store.write_batch(removals.collect(), now);
}

/// Whether this node deletes a turn's record. `is_first`: whether it also cleans up after nodes that have left.
fn is_obsolete_turn(store: &Store, is_first: bool, key: &TurnKey) -> bool {
    if key.node == store.me {
        match store.projects.get(&key.project) {
            Some(parsed) => !parsed.groups.contains_key(&key.group),
            None => store.state.deployments().get(&key.project).is_none(),
        }
    } else {
        is_first && store.state.has_left(key.node)
    }
}

/// A group that has never been healthy is still new after `fizz down`, as long as its project has data.
fn is_bootstrap_obsolete(store: &Store, key: &GroupKey) -> bool {
    if let Some(parsed) = store.projects.get(&key.project) {
        return !parsed.groups.contains_key(&key.group);
    }
    let mut data = store.state.all_data().map(|(_, record)| record);
    store.state.deployments().get(&key.project).is_none()
        && !data.any(|record| record.project == key.project && record.is_needed())
}
