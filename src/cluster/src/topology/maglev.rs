//! The lookup table that selects the replica for a connection. Every node computes the same table.
//!
//! Maglev (Eisenbud et al., "Maglev: A Fast and Reliable Software Network Load Balancer", NSDI 2016, section 3.4):
//! each replica has its own permutation of the table's slots. In round-robin order, each replica takes the first free
//! slot of its permutation. So the numbers of their slots differ by one at most, and an added or removed replica
//! changes few slots of the others. A replica with half of the largest weight takes a slot in every second round.

use fizz_model::mix;

/// The number of slots: a prime, so that each permutation has all of them. With ten replicas, their shares differ by 1%.
pub const MAGLEV_TABLE_SIZE: usize = 983;

/// A replica with its weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WeightedBackend {
    /// A hash of the replica that is the same on all nodes.
    pub(super) hash: u64,
    /// Its share of the connections, relative to the other replicas.
    pub(super) weight: u32,
}

/// The index of each slot's backend in `backends`. Without backends the table is empty. Backends with weight 0 get no
/// slot, unless all have it. The order of the backends does not change which of them gets a slot.
#[must_use]
pub(super) fn table(backends: &[WeightedBackend]) -> Vec<usize> {
    let weight_max = backends.iter().map(|backend| backend.weight).max().unwrap_or(0);
    let mut permutations: Vec<BackendPermutation> = backends
        .iter()
        .enumerate()
        .filter(|(_, backend)| weight_max == 0 || backend.weight > 0)
        .map(|(index, backend)| BackendPermutation::new(index, *backend))
        .collect();
    permutations.sort_unstable_by_key(|permutation| (permutation.backend.hash, permutation.index));
    let mut slots = vec![usize::MAX; MAGLEV_TABLE_SIZE];
    let mut free_count = if permutations.is_empty() { 0 } else { MAGLEV_TABLE_SIZE };
    while free_count > 0 {
        for permutation in &mut permutations {
            permutation.credit += permutation.backend.weight.max(u32::from(weight_max == 0));
            if permutation.credit < weight_max.max(1) || free_count == 0 {
                continue;
            }
            permutation.credit -= weight_max.max(1);
            permutation.claim_slot(&mut slots);
            free_count -= 1;
        }
    }
    if permutations.is_empty() { Vec::new() } else { slots }
}

/// A backend's permutation of the slots, and its state while the table is filled.
struct BackendPermutation {
    index: usize,
    backend: WeightedBackend,
    /// The next slot of the permutation, and the distance to the one after it.
    next: usize,
    step: usize,
    /// Grows by the weight in each round. A slot costs the largest weight.
    credit: u32,
}

impl BackendPermutation {
    fn new(index: usize, backend: WeightedBackend) -> Self {
        let hash_below = |bound: usize, salt: u64| {
            let bound = u64::try_from(bound).unwrap_or(u64::MAX);
            usize::try_from(mix(backend.hash ^ salt) % bound).unwrap_or(0)
        };
        let next = hash_below(MAGLEV_TABLE_SIZE, 1);
        let step = 1 + hash_below(MAGLEV_TABLE_SIZE - 1, 2);
        Self { index, backend, next, step, credit: 0 }
    }

    /// Claims the first free slot of the permutation. There must be one.
    fn claim_slot(&mut self, slots: &mut [usize]) {
        loop {
            let slot = self.next;
            self.next = (self.next + self.step) % MAGLEV_TABLE_SIZE;
            if slots[slot] == usize::MAX {
                slots[slot] = self.index;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn backends(weights: &[u32]) -> Vec<WeightedBackend> {
        let backend = |(index, weight): (usize, &u32)| WeightedBackend {
            hash: 1000 + index as u64,
            weight: *weight,
        };
        weights.iter().enumerate().map(backend).collect()
    }

    fn slot_counts(table: &[usize], backends: usize) -> Vec<usize> {
        let mut counts = vec![0; backends];
        table.iter().for_each(|index| counts[*index] += 1);
        counts
    }

    #[test]
    fn a_table_is_empty_without_backends_and_a_single_backend_fills_it() {
        assert_eq!(table(&[]), [0; 0]);
        assert_eq!(table(&backends(&[1])), vec![0; MAGLEV_TABLE_SIZE]);
        assert_eq!(table(&backends(&[0])), vec![0; MAGLEV_TABLE_SIZE], "there is no other backend");
    }

    #[test]
    fn backends_get_slots_in_proportion_to_their_weight() {
        let counts = slot_counts(&table(&backends(&[100, 100, 10, 0])), 4);
        assert_eq!(counts, [469, 468, 46, 0]);
    }

    #[test]
    fn the_table_is_unchanged() {
        let table = table(&backends(&[1, 1, 1]));
        let first_slots: String = table[..40].iter().map(ToString::to_string).collect();
        assert_eq!(first_slots, "1211010102121220002120101221010122011220");
    }

    #[test]
    fn a_removed_backend_moves_few_other_slots() {
        let before = backends(&[1; 10]);
        let after: Vec<WeightedBackend> =
            before.iter().filter(|backend| backend.hash != 1004).copied().collect();
        let old = table(&before);
        let new = table(&after);
        let moved = old.iter().zip(&new).filter(|(old, new)| {
            let old = before[**old].hash;
            let new = after[**new].hash;
            old != 1004 && old != new
        });
        let moved = moved.count();
        assert!(
            moved < MAGLEV_TABLE_SIZE / 10,
            "{moved} of {MAGLEV_TABLE_SIZE} moved without need"
        );
    }

    proptest! {
        #[test]
        fn slots_are_balanced_and_do_not_depend_on_the_order_of_backends(
            hashes in proptest::collection::btree_set(any::<u64>(), 1..40),
            rotation in any::<proptest::sample::Index>(),
        ) {
            let backends: Vec<WeightedBackend> = hashes.iter().map(|hash| WeightedBackend { hash: *hash, weight: 1 }).collect();
            let slots = table(&backends);
            prop_assert_eq!(slots.len(), MAGLEV_TABLE_SIZE);
            let counts = slot_counts(&slots, backends.len());
            let most = counts.iter().max();
            let least = counts.iter().min();
            prop_assert!(most.zip(least).is_some_and(|(most, least)| most - least <= 1));
            let mut rotated = backends.clone();
            rotated.rotate_left(rotation.index(backends.len()));
            let is_same = slots.iter().zip(table(&rotated)).all(|(a, b)| backends[*a] == rotated[b]);
            prop_assert!(is_same);
        }
    }
}
