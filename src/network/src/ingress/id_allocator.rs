//! Allocates the indexes of backends and pools in the load balancer's eBPF maps. The id of a key does not change while
//! the key exists, and is reused as late as possible.

use std::collections::{BTreeMap, VecDeque};

use super::IngressError;

/// Allocates an id for each key.
#[derive(Clone, Debug)]
pub(super) struct IdAllocator<K> {
    items: &'static str,
    max: usize,
    allocated: BTreeMap<K, u32>,
    /// The released ids, the oldest first.
    released: VecDeque<u32>,
    /// The lowest id that was never allocated.
    next: u32,
}

impl<K: Ord + Copy> IdAllocator<K> {
    /// An allocator of ids below `max`, of which some are `allocated` already. `items`: what they identify, for errors.
    pub(super) fn new(items: &'static str, max: usize, allocated: BTreeMap<K, u32>) -> Self {
        let next = allocated.values().max().map_or(0, |id| id + 1);
        let mut is_allocated = vec![false; next as usize];
        allocated.values().for_each(|id| is_allocated[*id as usize] = true);
        let released = (0..next).filter(|id| !is_allocated[*id as usize]).collect();
        Self { items, max, allocated, released, next }
    }

    pub(super) fn get(&self, key: &K) -> Option<u32> {
        self.allocated.get(key).copied()
    }

    /// Returns the id of a key, and allocates one if it has none. No other key gets it until it is
    /// [released](Self::release).
    pub(super) fn allocate(&mut self, key: K) -> Result<u32, IngressError> {
        if let Some(id) = self.get(&key) {
            return Ok(id);
        }
        // An id that was never used can't be mistaken for that of a former key.
        let has_unused = (self.next as usize) < self.max;
        let id = if has_unused { Some(self.take_next()) } else { self.released.pop_front() };
        let Some(id) = id else {
            let items = self.items;
            let max = self.max;
            return Err(IngressError::Full { items, max, needed: self.allocated.len() + 1 });
        };
        self.allocated.insert(key, id);
        Ok(id)
    }

    fn take_next(&mut self) -> u32 {
        self.next += 1;
        self.next - 1
    }

    /// Releases the ids of removed keys.
    pub(super) fn release(&mut self, keys: impl IntoIterator<Item = K>) {
        let allocated = &mut self.allocated;
        self.released.extend(keys.into_iter().filter_map(|key| allocated.remove(&key)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_reused_last_and_the_oldest_first() {
        let mut allocator = IdAllocator::new("letters", 4, BTreeMap::from([('a', 0), ('c', 2)]));
        assert_eq!([allocator.allocate('a').unwrap(), allocator.allocate('d').unwrap()], [0, 3]);
        allocator.release(['c', 'd']);
        assert_eq!(allocator.get(&'d'), None);
        assert_eq!([allocator.allocate('e').unwrap(), allocator.allocate('f').unwrap()], [1, 2]);
        assert_eq!(allocator.allocate('g').unwrap(), 3);
        let error = allocator.allocate('h').unwrap_err().to_string();
        assert_eq!(error, "too many letters: the limit is 4, and 5 are needed");
        assert_eq!(allocator.get(&'a'), Some(0));
    }
}
