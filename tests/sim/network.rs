//! The simulated network: datagrams are delayed, lost, duplicated, corrupted, or blocked by a partition.

use fizz_model::Random;
use fizz_testing::{MILLI, Micros, Partitions, latency};

use crate::counters::Counters;

/// The faults of the network. Probabilities are in thousandths.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    pub(crate) lost: usize,
    pub(crate) duplicated: usize,
    pub(crate) corrupted: usize,
    pub(crate) delayed: usize,
    /// Streams that break.
    pub(crate) broken_streams: usize,
    pub(crate) partitions: Partitions,
}

/// A copy of a datagram that arrives.
pub(crate) struct DatagramCopy {
    pub(crate) delay: Micros,
    pub(crate) datagram: Vec<u8>,
    pub(crate) is_corrupted: bool,
}

impl Network {
    /// The copies of a datagram that arrive.
    pub(crate) fn transmit(
        &self,
        from: usize,
        to: usize,
        datagram: Vec<u8>,
        random: &mut Random,
        counters: &mut Counters,
    ) -> Vec<DatagramCopy> {
        if !self.partitions.reaches(from, to) {
            counters.count("datagrams lost to a partition");
            return vec![];
        }
        if random.below(1000) < self.lost {
            counters.count("datagrams lost");
            return vec![];
        }
        let mut copies = vec![];
        if random.below(1000) < self.duplicated {
            counters.count("datagrams duplicated");
            copies.push(self.copy(datagram.clone(), random, counters));
        }
        copies.push(self.copy(datagram, random, counters));
        copies
    }

    fn copy(
        &self,
        mut datagram: Vec<u8>,
        random: &mut Random,
        counters: &mut Counters,
    ) -> DatagramCopy {
        let mut delay = latency(random);
        if random.below(1000) < self.delayed {
            counters.count("datagrams delayed");
            delay += random.below(2_000) as Micros * MILLI;
        }
        let is_corrupted = random.below(1000) < self.corrupted;
        if is_corrupted {
            counters.count("datagrams corrupted");
            corrupt(&mut datagram, random);
        }
        DatagramCopy { delay, datagram, is_corrupted }
    }
}

/// Corrupts a datagram at a random position.
pub(crate) fn corrupt(datagram: &mut Vec<u8>, random: &mut Random) {
    let position = random.below(datagram.len());
    match random.below(4) {
        0 => datagram.truncate(position),
        1 => datagram.push(random.next_u64() as u8),
        _ => datagram[position] ^= 1 << random.below(8),
    }
}
