//! Partitions of a virtual network, whose nodes are numbered from zero.

use std::collections::BTreeSet;

/// The blocked directions between nodes, as sender and receiver.
#[derive(Clone, Debug, Default)]
pub struct Partitions(BTreeSet<(usize, usize)>);

impl Partitions {
    /// Blocks one direction.
    pub fn block(&mut self, from: usize, to: usize) {
        self.0.insert((from, to));
    }

    /// Blocks both directions between the selected nodes and all others. Earlier partitions stay.
    pub fn split(&mut self, node_count: usize, is_selected: impl Fn(usize) -> bool) {
        let pairs = (0..node_count).flat_map(|from| (0..node_count).map(move |to| (from, to)));
        self.0.extend(pairs.filter(|(from, to)| is_selected(*from) != is_selected(*to)));
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.0.clear();
    }

    /// Whether datagrams from one node reach another.
    pub fn reaches(&self, from: usize, to: usize) -> bool {
        !self.0.contains(&(from, to))
    }

    /// Whether streams between two nodes work. They need both directions.
    pub fn connects(&self, a: usize, b: usize) -> bool {
        self.reaches(a, b) && self.reaches(b, a)
    }
}
