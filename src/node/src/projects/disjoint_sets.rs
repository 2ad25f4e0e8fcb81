//! Merges services into groups that must share a node.

use std::collections::BTreeMap;

use fizz_model::ServiceName;

/// Disjoint sets of indices (union-find). Each entry is the index's parent in its set; a root is its own parent.
pub(super) struct DisjointSets(Vec<usize>);

impl DisjointSets {
    pub(super) fn new(count: usize) -> Self {
        Self((0..count).collect())
    }

    /// The root of the set that an index is in.
    fn find(&mut self, mut index: usize) -> usize {
        while self.0[index] != index {
            self.0[index] = self.0[self.0[index]];
            index = self.0[index];
        }
        index
    }

    /// Merges the sets of two indices.
    pub(super) fn union(&mut self, a: usize, b: usize) {
        let a = self.find(a);
        let b = self.find(b);
        self.0[a.max(b)] = a.min(b);
    }

    /// Whether an index shares its set with others.
    pub(super) fn has_others(&mut self, index: usize) -> bool {
        let root = self.find(index);
        (0..self.0.len()).any(|other| other != index && self.find(other) == root)
    }

    /// The services of each set, sorted. `services` has the services of each index.
    pub(super) fn into_groups<'a>(
        mut self,
        services: impl Iterator<Item = &'a [ServiceName]>,
    ) -> Vec<Vec<ServiceName>> {
        let mut by_root: BTreeMap<usize, Vec<ServiceName>> = BTreeMap::new();
        for (index, services) in services.enumerate() {
            by_root.entry(self.find(index)).or_default().extend_from_slice(services);
        }
        let mut groups: Vec<Vec<ServiceName>> = by_root.into_values().collect();
        for services in &mut groups {
            services.sort();
        }
        groups.sort();
        groups
    }
}
