//! Whether a node has reported its containers since its last start or failure. Until then, the records of its
//! containers in the replicated state may still say that they run.

use std::collections::BTreeSet;

use fizz_model::{Millis, MonotonicTime, NodeId, ProjectName};

use crate::{Now, store::Store};

/// The time between two checks whether a node has reported its containers.
const CHECK_INTERVAL: Millis = Millis(1_000);

/// Whether a node has reported its containers since its last start or failure, and this node has received the
/// report.
pub(crate) fn has_synced(store: &Store, id: NodeId, now: MonotonicTime) -> bool {
    if id == store.me || !store.cluster.is_joined() {
        return true;
    }
    let nodes = store.state.nodes();
    let has_reported = nodes.get(&id).is_some_and(|node| node.runtime.is_some());
    let is_received =
        nodes.dot(&id).is_some_and(|last_write| store.state.version_vector().contains(last_write));
    has_reported && is_received && !store.cluster.awaits_state_of(id, now)
}

/// When to reconcile a project again because some of its containers' nodes have yet to report them.
pub(crate) fn next_node_report_deadline(
    store: &Store,
    project: &ProjectName,
    now: Now,
) -> Option<MonotonicTime> {
    let mut seen = BTreeSet::new();
    for container in store.containers.of_project(project) {
        let node = container.node;
        if seen.insert(node)
            && store.cluster.is_alive(node)
            && !has_synced(store, node, now.monotonic)
        {
            return Some(now.monotonic + CHECK_INTERVAL);
        }
    }
    None
}
