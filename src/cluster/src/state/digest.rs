//! Digests of version vectors: sixteen bytes by which two nodes find out whether they have seen the same writes.
//!
//! A digest is the sum, modulo 2^128, of a hash of every entry (Bellare, Micciancio, 1997, "AdHASH"). So it does not
//! depend on the order of the entries, and the change of an entry is applied in constant time. The sum does not resist
//! an attacker who searches for collisions, but nodes are authenticated.

use sha2::{Digest as _, Sha256};

use super::clock::{Dot, WriterId};

/// The number of buckets that writers are divided into, by their ids.
pub const BUCKETS: usize = 64;

/// The digest of a version vector, or of its entries in one bucket.
pub type Digest = [u8; 16];

/// The digests of all buckets of a version vector.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BucketDigests([u128; BUCKETS]);

impl Default for BucketDigests {
    fn default() -> Self {
        Self([0; BUCKETS])
    }
}

impl BucketDigests {
    /// Updates the entry of a writer from one sequence number to another. 0 is no entry.
    pub(super) fn replace(&mut self, writer: WriterId, old: u64, new: u64) {
        let sum = &mut self.0[bucket_of(writer)];
        if old != 0 {
            *sum = sum.wrapping_sub(hash(Dot { writer, sequence: old }));
        }
        *sum = sum.wrapping_add(hash(Dot { writer, sequence: new }));
    }

    /// The digest of the whole vector.
    pub(super) fn total(&self) -> Digest {
        self.0.iter().fold(0u128, |sum, bucket| sum.wrapping_add(*bucket)).to_be_bytes()
    }

    pub(super) fn to_array(&self) -> [Digest; BUCKETS] {
        self.0.map(u128::to_be_bytes)
    }
}

/// A set of buckets, with one bit for each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BucketSet(pub u64);

impl BucketSet {
    /// Whether the set has a bucket.
    #[must_use]
    pub fn contains(self, bucket: usize) -> bool {
        self.0 >> (bucket % BUCKETS) & 1 == 1
    }

    /// The set with one more bucket.
    #[must_use]
    pub fn with(self, bucket: usize) -> Self {
        Self(self.0 | 1 << (bucket % BUCKETS))
    }
}

impl FromIterator<usize> for BucketSet {
    fn from_iter<I: IntoIterator<Item = usize>>(buckets: I) -> Self {
        buckets.into_iter().fold(Self::default(), Self::with)
    }
}

/// The bucket of a writer: the leading bits of its id, which is random.
#[must_use]
pub fn bucket_of(writer: WriterId) -> usize {
    usize::try_from(writer.0 >> (u64::BITS - BUCKETS.ilog2())).unwrap_or(0)
}

fn hash(dot: Dot) -> u128 {
    let hash = Sha256::new()
        .chain_update(dot.writer.0.to_be_bytes())
        .chain_update(dot.sequence.to_be_bytes())
        .finalize();
    hash.iter().take(16).fold(0, |number, &byte| (number << 8) | u128::from(byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_does_not_depend_on_the_order_of_entries() {
        let low = WriterId(7);
        let high = WriterId(u64::MAX);
        let mut a = BucketDigests::default();
        let mut b = BucketDigests::default();
        a.replace(low, 0, 1);
        a.replace(high, 0, 4);
        a.replace(low, 1, 2);
        b.replace(low, 0, 2);
        b.replace(high, 0, 4);
        assert_eq!(a, b);
        assert_eq!((bucket_of(low), bucket_of(high)), (0, BUCKETS - 1));
        assert_ne!(a.total(), BucketDigests::default().total());
    }

    #[test]
    fn a_digest_is_the_same_in_every_release() {
        let mut digests = BucketDigests::default();
        digests.replace(WriterId(1), 0, 2);
        assert_eq!(
            u128::from_be_bytes(digests.total()),
            hash(Dot { writer: WriterId(1), sequence: 2 })
        );
        assert_eq!(
            format!("{:032x}", u128::from_be_bytes(digests.total())),
            "8c7654ecfd7b0b623b803e2f4e02ad1c"
        );
    }
}
