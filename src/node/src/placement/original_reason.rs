//! Why a replica that stays where it is came to that node. No record has the reason, so it is inferred from today's state.

use std::collections::BTreeSet;

use fizz_model::{NodeId, ServiceKey, Slot};
use fizz_scheduler::{
    self as scheduler, Assignment, Count, PlacementGroup, PlacementReason, PlacementRequest,
};

use crate::store::Store;

/// The reasons for the replicas of a service.
pub(super) struct OriginalReasons<'a> {
    store: &'a Store,
    key: &'a ServiceKey,
    request: Option<PlacementRequest<'a>>,
    /// The nodes that may run the service.
    eligible: Vec<NodeId>,
    /// Where a first deployment would place the replicas.
    first_choices: BTreeSet<(Slot, NodeId)>,
}

impl<'a> OriginalReasons<'a> {
    pub(super) fn new(
        store: &'a Store,
        key: &'a ServiceKey,
        group: &PlacementGroup<'a>,
        eligible: Vec<NodeId>,
    ) -> Self {
        let requests =
            group.requests.iter().map(|request| PlacementRequest { containers: &[], ..*request });
        let empty = PlacementGroup { requests: requests.collect(), colocated: group.colocated };
        let placement =
            scheduler::place(&empty, store.node_cache.nodes(), store.containers.usage());
        let own = placement.assignments.iter().filter(|it| it.service == key.service);
        let request = group.requests.iter().copied().find(|request| request.service == key);
        Self {
            store,
            key,
            request,
            eligible,
            first_choices: own.map(|it| (it.slot, it.node)).collect(),
        }
    }

    pub(super) fn of(&self, kept: &Assignment) -> String {
        let mut data = self.store.state.all_data().filter(|(place, data)| {
            place.node == kept.node
                && data.project == self.key.project
                && data.services.contains(&self.key.service)
        });
        if self.request.is_some_and(|it| it.count == Count::OnePerNode) {
            "it runs on every eligible node".to_owned()
        } else if data.next().is_some() {
            "its data is there".to_owned()
        } else if self.request.is_some_and(|it| it.target_nodes.get(&kept.slot) == Some(&kept.node))
        {
            PlacementReason::Requested.to_string()
        } else if self.eligible == [kept.node] {
            "no other node is eligible".to_owned()
        } else if self.first_choices.contains(&(kept.slot, kept.node)) {
            PlacementReason::Chosen.to_string()
        } else {
            "it was the best eligible node at the time, and a running replica stays".to_owned()
        }
    }
}
