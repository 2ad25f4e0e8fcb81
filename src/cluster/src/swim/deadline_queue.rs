//! A map whose items have deadlines, with an index by deadline.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::MonotonicTime;

/// An item with a deadline.
pub(super) trait HasDeadline {
    /// When it is due; `None` for never.
    fn due(&self) -> Option<MonotonicTime>;
}

/// Items by key, and by their deadlines.
#[derive(Clone, Debug)]
pub(super) struct DeadlineQueue<K, T> {
    items: BTreeMap<K, T>,
    /// The keys of the items with a deadline, the earliest deadline first.
    deadlines: BTreeSet<(MonotonicTime, K)>,
}

impl<K, T> Default for DeadlineQueue<K, T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), deadlines: BTreeSet::new() }
    }
}

impl<K: Ord + Copy, T: HasDeadline> DeadlineQueue<K, T> {
    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) fn contains(&self, key: K) -> bool {
        self.items.contains_key(&key)
    }

    pub(super) fn get(&self, key: K) -> Option<&T> {
        self.items.get(&key)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (K, &T)> {
        self.items.iter().map(|(key, item)| (*key, item))
    }

    /// Inserts an item, in place of one with the same key.
    pub(super) fn insert(&mut self, key: K, item: T) {
        self.remove(key);
        self.deadlines.extend(item.due().map(|deadline| (deadline, key)));
        self.items.insert(key, item);
    }

    pub(super) fn remove(&mut self, key: K) -> Option<T> {
        let item = self.items.remove(&key)?;
        if let Some(deadline) = item.due() {
            self.deadlines.remove(&(deadline, key));
        }
        Some(item)
    }

    /// Changes an item, and updates its deadline.
    pub(super) fn change<R>(&mut self, key: K, change: impl FnOnce(&mut T) -> R) -> Option<R> {
        let item = self.items.get_mut(&key)?;
        let before = item.due();
        let result = change(item);
        let after = item.due();
        if before != after {
            if let Some(deadline) = before {
                self.deadlines.remove(&(deadline, key));
            }
            self.deadlines.extend(after.map(|deadline| (deadline, key)));
        }
        Some(result)
    }

    /// Changes all items, and updates their deadlines.
    pub(super) fn change_all(&mut self, change: impl Fn(&mut T)) {
        let keys: Vec<K> = self.items.keys().copied().collect();
        for key in keys {
            self.change(key, &change);
        }
    }

    pub(super) fn clear(&mut self) {
        self.items.clear();
        self.deadlines.clear();
    }

    /// The keys of all due items, ordered by key, not by deadline.
    pub(super) fn due(&self, now: MonotonicTime) -> Vec<K> {
        let mut due: Vec<K> = self
            .deadlines
            .iter()
            .take_while(|(deadline, _)| *deadline <= now)
            .map(|(_, key)| *key)
            .collect();
        due.sort_unstable();
        due
    }

    /// When the next item is due.
    pub(super) fn next(&self) -> Option<MonotonicTime> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    impl HasDeadline for Option<u64> {
        fn due(&self) -> Option<MonotonicTime> {
            self.map(MonotonicTime)
        }
    }

    proptest! {
        #[test]
        fn the_queue_returns_exactly_the_due_items(
            operations in proptest::collection::vec((0..4_u8, 0..8_u8, proptest::option::of(0..9_u64)), 0..60),
        ) {
            let mut queue: DeadlineQueue<u8, Option<u64>> = DeadlineQueue::default();
            for (operation, key, due) in operations {
                match operation {
                    0 => queue.insert(key, due),
                    1 => drop(queue.remove(key)),
                    2 => {
                        queue.change(key, |value| *value = due);
                    }
                    _ => queue.change_all(|value| *value = value.map(|millis| millis + 1)),
                }
                let expected: Vec<u8> =
                    queue.iter().filter(|(_, value)| value.is_some_and(|millis| millis <= 5)).map(|item| item.0).collect();
                prop_assert_eq!(queue.due(MonotonicTime(5)), expected);
                let next = queue.iter().filter_map(|(_, value)| *value).min();
                prop_assert_eq!(queue.next(), next.map(MonotonicTime));
            }
        }
    }
}
