//! Whether data still needs the record of its owner, which keeps all its replicas on one node.
//!
//! Data gets that record when it moves, and when it is copied to standby nodes, also if only along with another volume.
//! The second reason can end: the setting is removed, or the project moves to the mesh and its services no longer share
//! a node. Data that has never left its node is then like any other again.

use fizz_cluster::state::{NodeRecord, VolumeRecord};
use fizz_model::NodeId;

use super::records::data_key;
use crate::{projects::parsed_project::ParsedProject, store::Store};

/// Whether the record of a volume or path is still needed. `parsed` is the project that uses the data, as it is
/// deployed or as it is planned.
pub(crate) fn needs_owner(
    store: &Store,
    parsed: &ParsedProject,
    name: &str,
    record: &VolumeRecord,
) -> bool {
    has_history(record) || may_be_copied(store, parsed, name) || is_in_doubt(store, name, record)
}

/// Whether the data has had another owner, or may have had one: a later term overrules a takeover that no node has seen.
fn has_history(record: &VolumeRecord) -> bool {
    record.previous_owner.is_some() || record.last_move.is_some() || record.term.number > 0
}

/// Whether the data may get standby copies. Only data whose services are all singletons does.
fn may_be_copied(store: &Store, parsed: &ParsedProject, name: &str) -> bool {
    let is_copied_in = |parsed: &ParsedProject| {
        parsed.spec.volume_named(name).is_some_and(|volume| volume.x_fizz.standby.is_some())
            || parsed.users_of(name).any(|service| parsed.is_singleton(service))
    };
    let others = store.projects.with_singletons().iter().filter(|it| **it != parsed.spec.name);
    is_copied_in(parsed) || others.filter_map(|it| store.projects.get(it)).any(is_copied_in)
}

/// Whether another copy of the data may yet take its place, or has yet to be set aside. A dead node may have taken over
/// unseen, and an owner without a runtime cannot tell whether it still has the data.
fn is_in_doubt(store: &Store, name: &str, record: &VolumeRecord) -> bool {
    let is_unsettled = |name: &String| {
        store.state.data_loss(&data_key(name, record.owner)).is_some()
            || store.state.reverts().get(name).is_some_and(|revert| revert.is_in_progress())
    };
    let has_doubt = |(id, node): (NodeId, &NodeRecord)| {
        !store.is_alive(id) || (id != record.owner && node.local_resources.contains(name))
    };
    store.state.joined_node(record.owner).is_none_or(|owner| owner.runtime.is_none())
        || record.group.iter().any(is_unsettled)
        || store.state.members().any(has_doubt)
}
