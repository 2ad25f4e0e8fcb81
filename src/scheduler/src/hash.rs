//! Scores of weighted rendezvous hashing, in whole numbers.
//!
//! Each pair of a key and a node has a hash `h` in (0, 1), and the node with the highest
//! `-weight / log(h)` gets the key (Thaler, Ravishankar: "Using name-based mappings to increase hit
//! rates", 1998; the weighted form: Schindelhauer, Schomaker: "Weighted distributed hash tables", 2005).
//! Each node gets a share of the keys in proportion to its weight. When a weight changes, only the keys that this node
//! gains or loses move.
//!
//! Nothing here may ever change: nodes with different Fizz releases must agree. So logarithms come from a table that is
//! computed with integers only, and scores are compared as fractions, without rounding.

use std::cmp::Ordering;

use fizz_model::{NodeId, ServiceKey, Slot, mix};

/// Fractional bits of a logarithm, which is a fixed-point number.
const FRACTION_BITS: u32 = 32;
/// Bits of an index into the table. Between two entries the logarithm is interpolated linearly.
const TABLE_BITS: u32 = 8;
const TABLE_LENGTH: usize = (1 << TABLE_BITS) + 1;
/// `log2(1 + i / 256)`.
const LOGARITHMS: [u64; TABLE_LENGTH] = logarithms();

/// The greatest weight: with it, two products of a weight and a logarithm still fit in 64 bits.
pub(super) const WEIGHT_MAX: u64 = (1 << 25) - 1;

/// A node's score for a key. The node with the highest score gets the key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Score {
    weight: u64,
    /// `-log2(h)`, never zero.
    distance: u64,
}

impl Score {
    /// The score of a node for a key, from the seeds of both.
    pub(super) fn new(key_seed: u64, node_seed: u64, weight: u64) -> Self {
        Self { weight, distance: distance(mix(key_seed ^ node_seed)) }
    }

    /// How much higher this score is than another.
    pub(super) fn gain_over(self, other: Self) -> Gain {
        Gain { numerator: self.weight * other.distance, denominator: other.weight * self.distance }
    }
}

/// How much higher one score is than another, as a fraction.
#[derive(Clone, Copy, Debug)]
pub(super) struct Gain {
    numerator: u64,
    denominator: u64,
}

impl Ord for Gain {
    fn cmp(&self, other: &Self) -> Ordering {
        let product = |a: u64, b: u64| u128::from(a) * u128::from(b);
        product(self.numerator, other.denominator).cmp(&product(other.numerator, self.denominator))
    }
}

impl PartialOrd for Gain {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Gain {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Gain {}

impl Ord for Score {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.weight * other.distance).cmp(&(other.weight * self.distance))
    }
}

impl PartialOrd for Score {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Score {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Score {}

/// The seed of a service, from which the seeds of its slots are derived: the FNV-1a hash (Fowler, Noll, Vo) of its
/// name.
pub(super) fn service_seed(key: &ServiceKey) -> u64 {
    let name_parts = [key.project.as_str(), "/", key.service.as_str()];
    name_parts.iter().flat_map(|part| part.bytes()).fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The seed of a service's slot. Slot 0 belongs to no replica: it stands for the service as a whole.
pub(super) fn slot_seed(service_seed: u64, slot: Slot) -> u64 {
    mix(service_seed.wrapping_add(u64::from(slot.0).wrapping_mul(0x9e37_79b9_7f4a_7c15)))
}

/// The seed of a node.
pub(super) fn node_seed(node: NodeId) -> u64 {
    mix(mix((node.0 >> 64) as u64) ^ node.0 as u64)
}

/// `-log2(h)` of a hash as a fraction of 2^64.
fn distance(hash: u64) -> u64 {
    let hash = hash | 1;
    let leading_zeros = hash.leading_zeros();
    let mantissa = hash << leading_zeros << 1;
    let entry = (mantissa >> (64 - TABLE_BITS)) as usize;
    let remainder = mantissa << TABLE_BITS >> 32;
    let low = LOGARITHMS[entry];
    let high = LOGARITHMS[entry + 1];
    let fraction = low + (((high - low) * remainder) >> 32);
    (u64::from(leading_zeros + 1) << FRACTION_BITS) - fraction
}

const fn logarithms() -> [u64; TABLE_LENGTH] {
    let mut table = [0; TABLE_LENGTH];
    let mut entry = 0;
    while entry < TABLE_LENGTH {
        table[entry] = logarithm(entry as u128);
        entry += 1;
    }
    table
}

/// `log2(1 + entry / 256)`, a bit at a time: the square of a number has twice its logarithm.
const fn logarithm(entry: u128) -> u64 {
    const ONE: u128 = 1 << 62;
    if entry == TABLE_LENGTH as u128 - 1 {
        return 1 << FRACTION_BITS;
    }
    let mut number = ONE + (entry << (62 - TABLE_BITS));
    let mut result = 0;
    let mut bit = 0;
    while bit < FRACTION_BITS {
        number = (number * number) >> 62;
        result <<= 1;
        if number >= 2 * ONE {
            number >>= 1;
            result |= 1;
        }
        bit += 1;
    }
    result
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_and_logarithms_are_unchanged() {
        let key = ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() };
        let seed = service_seed(&key);
        assert_eq!(seed, 0x1b2c_e43c_8d2a_78c4);
        assert_eq!(slot_seed(seed, Slot(1)), 0xc966_d974_01a8_c9b5);
        assert_eq!(node_seed(NodeId(1 << 100 | 7)), 0x5519_f4eb_36ab_3d28);
        let samples = [0, 1, 128, 255, 256].map(|index| LOGARITHMS[index]);
        assert_eq!(samples, [0, 24_157_254, 2_512_394_809, 4_282_853_258, 1 << 32]);
        assert_eq!(LOGARITHMS.iter().sum::<u64>(), 614_909_757_760);
        let distances = [0, 1 << 62, 1 << 63, 3 << 62, u64::MAX].map(distance);
        assert_eq!(distances, [64 << 32, 2 << 32, 1 << 32, 1_782_572_487, 1]);
    }

    #[test]
    fn a_logarithm_is_accurate_to_five_digits() {
        for step in 1..1000_u64 {
            let hash = step * (u64::MAX / 1000);
            let expected = -(hash as f64 / 2_f64.powi(64)).log2();
            let actual = distance(hash) as f64 / 2_f64.powi(32);
            assert!((expected - actual).abs() < 1e-5, "{step}: {expected} {actual}");
        }
    }

    #[test]
    fn a_node_gets_slots_in_proportion_to_its_weight() {
        let nodes = [(1, 1000), (2, 2000), (3, 4000), (4, 1000)];
        let mut counts = [0; 5];
        for seed in 0..80_000 {
            let score = |(id, weight): &(u128, u64)| {
                Score::new(slot_seed(seed, Slot(1)), node_seed(NodeId(*id)), *weight)
            };
            let best = nodes.iter().max_by_key(|node| score(node)).unwrap();
            counts[best.0 as usize] += 1;
        }
        for (id, weight) in nodes {
            let expected = i64::try_from(weight * 10).unwrap();
            let count: i64 = counts[id as usize];
            assert!((count - expected).abs() * 100 < expected * 4, "{counts:?}");
        }
    }
}
