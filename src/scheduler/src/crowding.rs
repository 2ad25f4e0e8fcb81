//! Keeps the members of a group (`x-fizz.group`) on different nodes, and in different zones.

use fizz_model::NodeId;

use super::{
    node_info::{Disk, NodeTable, Schedulability},
    rules::PlacementRules,
};

/// The node label whose values name the zones.
const ZONE: &str = "zone";

/// How many other members would fail together with a member on some node. Less is better, and nodes count before zones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Crowding {
    /// The other members on the node.
    pub on_node: usize,
    /// The other members in its zone. 0 if it has none.
    pub in_zone: usize,
}

impl NodeTable {
    /// The zone of a node.
    #[must_use]
    #[doc(hidden)]
    pub fn zone_of(&self, node: NodeId) -> Option<&str> {
        self.get(node)?.labels.get(ZONE).map(String::as_str)
    }

    /// The crowding of a node. `others` has the node of each other member.
    #[must_use]
    #[doc(hidden)]
    pub fn crowding(&self, node: NodeId, others: &[NodeId]) -> Crowding {
        let zone = self.zone_of(node);
        Crowding {
            on_node: others.iter().filter(|other| **other == node).count(),
            in_zone: others
                .iter()
                .filter(|it| zone.is_some() && self.zone_of(**it) == zone)
                .count(),
        }
    }

    /// The nodes that accept new containers and meet a service's rules, regardless of what runs there.
    #[doc(hidden)]
    pub fn open_to<'a>(&'a self, rules: &'a PlacementRules) -> impl Iterator<Item = NodeId> + 'a {
        let open = self.entries().iter().filter(|node| {
            node.node_info.schedulability == Schedulability::Schedulable
                && node.disk == Disk::HasSpace
                && rules.allow(node, |_| false)
        });
        open.map(|node| node.node_info.id)
    }
}
