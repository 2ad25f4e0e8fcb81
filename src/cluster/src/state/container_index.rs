//! Indexes of the containers, so that a question about a few of them does not read all. They follow from the records, and
//! are neither stored nor sent. Copies of the state share them.

use std::net::Ipv4Addr;

use fizz_model::{ContainerId, NodeId, ServiceKey};
use rpds::RedBlackTreeSetSync;

use super::{ContainerRecord, IpAllocation};

/// The ids of the containers by their properties.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ContainerIndex {
    pub(super) by_node: RedBlackTreeSetSync<(NodeId, ContainerId)>,
    pub(super) by_service: RedBlackTreeSetSync<(ServiceKey, ContainerId)>,
    pub(super) by_network: RedBlackTreeSetSync<(String, ContainerId)>,
    /// Those that pass their primary check.
    pub(super) primaries: RedBlackTreeSetSync<ContainerId>,
    /// Those with published ports.
    pub(super) publishers: RedBlackTreeSetSync<ContainerId>,
    /// The allocated IPv4 addresses.
    pub(super) addresses: RedBlackTreeSetSync<(ContainerId, Ipv4Addr)>,
}

impl ContainerIndex {
    /// Follows a change of a container's record.
    pub(super) fn update_record(
        &mut self,
        id: ContainerId,
        before: Option<&ContainerRecord>,
        after: Option<&ContainerRecord>,
    ) {
        let records = [before, after];
        update(&mut self.by_node, records, |it| vec![(it.node, id)]);
        update(&mut self.by_service, records, |it| vec![(it.service.clone(), id)]);
        update(&mut self.by_network, records, |it| {
            it.addresses.keys().map(|network| (network.clone(), id)).collect()
        });
        set_member(&mut self.primaries, id, after.is_some_and(ContainerRecord::is_primary));
        set_member(&mut self.publishers, id, after.is_some_and(|it| !it.ports.is_empty()));
    }

    /// Follows a change of an allocation.
    pub(super) fn update_allocation(&mut self, allocation: IpAllocation, is_allocated: bool) {
        if let Some(address) = allocation.v4() {
            set_member(&mut self.addresses, (allocation.container, address), is_allocated);
        }
    }
}

/// Replaces the entries of a container in an index, if they have changed.
fn update<T: Ord>(
    index: &mut RedBlackTreeSetSync<T>,
    records: [Option<&ContainerRecord>; 2],
    entries_of: impl Fn(&ContainerRecord) -> Vec<T>,
) {
    let [before, after] = records.map(|record| record.map(&entries_of).unwrap_or_default());
    if before == after {
        return;
    }
    for entry in before {
        index.remove_mut(&entry);
    }
    for entry in after {
        index.insert_mut(entry);
    }
}

fn set_member<T: Ord>(index: &mut RedBlackTreeSetSync<T>, entry: T, is_member: bool) {
    // Even a change without an effect copies nodes of the tree.
    if index.contains(&entry) == is_member {
        return;
    }
    if is_member {
        index.insert_mut(entry);
    } else {
        index.remove_mut(&entry);
    }
}
