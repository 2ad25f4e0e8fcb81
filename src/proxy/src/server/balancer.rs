//! Selects the backend of a request: by weighted round robin, or by weighted rendezvous hashing of the client's
//! address.

use std::{
    net::{IpAddr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use tokio::time::Instant;

use super::upstream::Upstream;

/// 2^64 divided by the golden ratio. Its multiples spread a backend's requests evenly for all weights.
const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;

#[derive(Debug)]
pub(super) struct Balancer {
    backends: Vec<WeightedBackend>,
    round_robin_counter: AtomicU64,
}

#[derive(Debug)]
pub(super) struct WeightedBackend {
    pub(super) upstream: Arc<Upstream>,
    pub(super) weight: u32,
}

/// A request goes to a backend of the first tier that has one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Active,
    /// Its weight is 0, so it gets requests only if no active backend can.
    Standby,
    Ejected,
    /// This request has failed there.
    Tried,
}

impl WeightedBackend {
    fn tier(&self, tried: Option<SocketAddr>, now: Instant) -> Tier {
        if tried == Some(self.upstream.endpoint.address) {
            Tier::Tried
        } else if self.upstream.is_ejected(now) {
            Tier::Ejected
        } else if self.weight == 0 {
            Tier::Standby
        } else {
            Tier::Active
        }
    }

    fn share(&self) -> u64 {
        self.weight.max(1).into()
    }

    /// The rendezvous score for a client; the lowest wins. Scores are exponentially distributed with the share as their
    /// rate, so a backend wins in proportion to its share. They are integers, so that all nodes agree.
    fn score(&self, client: IpAddr) -> u64 {
        let hash = hash_address(backend_id(self.upstream.endpoint.address), client);
        (negative_log2(hash) << 24) / self.share()
    }
}

impl Balancer {
    /// The round-robin counter `round_robin_counter` starts at the number of requests that the route has had, so that frequent changes
    /// do not favour the first backend.
    pub(super) fn new(backends: Vec<WeightedBackend>, round_robin_counter: u64) -> Self {
        Self { backends, round_robin_counter: AtomicU64::new(round_robin_counter) }
    }

    pub(super) fn contains(&self, address: SocketAddr) -> bool {
        self.backends.iter().any(|backend| backend.upstream.endpoint.address == address)
    }

    /// The backend with an id, unless it has just failed.
    pub(super) fn find(
        &self,
        id: u64,
        tried: Option<SocketAddr>,
        now: Instant,
    ) -> Option<&Arc<Upstream>> {
        let mut usable =
            self.backends.iter().filter(|backend| backend.tier(tried, now) < Tier::Ejected);
        let backend = usable.find(|backend| backend_id(backend.upstream.endpoint.address) == id)?;
        Some(&backend.upstream)
    }

    /// Returns `None` only if there is no backend at all.
    pub(super) fn select(
        &self,
        affinity: Option<IpAddr>,
        tried: Option<SocketAddr>,
        now: Instant,
    ) -> Option<&Arc<Upstream>> {
        let tier = self.backends.iter().map(|backend| backend.tier(tried, now)).min()?;
        let candidates = self.backends.iter().filter(|backend| backend.tier(tried, now) <= tier);
        let selected = match affinity {
            Some(client) => candidates.min_by_key(|backend| backend.score(client)),
            None => self.next_round_robin(candidates),
        };
        // Another worker may have ejected the candidates meanwhile.
        selected.or(self.backends.first()).map(|backend| &backend.upstream)
    }

    fn next_round_robin<'a>(
        &self,
        mut candidates: impl Iterator<Item = &'a WeightedBackend> + Clone,
    ) -> Option<&'a WeightedBackend> {
        let total: u64 = candidates.clone().map(WeightedBackend::share).sum();
        let fraction = self.round_robin_counter.fetch_add(1, Relaxed).wrapping_mul(GOLDEN_RATIO);
        let point = (u128::from(fraction) * u128::from(total)) >> 64;
        let mut end = 0;
        candidates.find(|backend| {
            end += u128::from(backend.share());
            point < end
        })
    }
}

/// A number for a backend that is the same on all nodes.
pub(super) fn backend_id(address: SocketAddr) -> u64 {
    hash_address(address.port().into(), address.ip())
}

fn hash_address(seed: u64, address: IpAddr) -> u64 {
    let bits = match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => address.to_bits(),
    };
    mix(mix(seed ^ (bits >> 64) as u64) ^ bits as u64)
}

/// The output function of SplitMix64.
fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(GOLDEN_RATIO);
    let value = (value ^ value >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ value >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ value >> 31
}

/// `-log2(value / 2^64)` with 24 binary places. Each squaring of the mantissa yields one of them.
fn negative_log2(value: u64) -> u64 {
    let zeros = (value | 1).leading_zeros();
    let mut mantissa = (value | 1) << zeros >> 32;
    let mut fraction = 0;
    for _ in 0..24 {
        mantissa = (mantissa * mantissa) >> 31;
        let carry = mantissa >> 32;
        mantissa >>= carry;
        fraction = fraction << 1 | carry;
    }
    (u64::from(zeros + 1) << 24) - fraction
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use fizz_model::spec::BackendProtocol;

    use super::*;
    use crate::{limits::EJECTION_TIME, server::connect::Endpoint};

    /// The port of each backend is its index.
    fn balancer(weights: &[u32]) -> Balancer {
        let backend = |(port, &weight)| {
            let address = (Ipv4Addr::LOCALHOST, port).into();
            let endpoint =
                Endpoint { address, protocol: BackendProtocol::Http, proxy_protocol: false };
            WeightedBackend { upstream: Arc::new(Upstream::new(endpoint, 1)), weight }
        };
        Balancer::new((0..).zip(weights).map(backend).collect(), 0)
    }

    fn select(balancer: &Balancer, client: Option<u32>) -> usize {
        let client = client.map(|bits| Ipv4Addr::from_bits(bits).into());
        balancer.select(client, None, Instant::now()).unwrap().endpoint.address.port().into()
    }

    #[test]
    fn requests_and_clients_are_divided_by_weight() {
        let balancer = balancer(&[100, 300, 0, 600]);
        for (has_affinity, tolerance) in [(false, 5), (true, 200)] {
            let mut counts = [0_u32; 4];
            for client in 0..10_000 {
                counts[select(&balancer, has_affinity.then_some(client))] += 1;
            }
            let errors = counts.iter().zip([1_000, 3_000, 0, 6_000]).map(|(a, b)| a.abs_diff(b));
            assert!(errors.max() < Some(tolerance) && counts[2] == 0, "{counts:?}");
        }
    }

    #[test]
    fn only_the_clients_of_a_removed_backend_move() {
        let before = balancer(&[1; 4]);
        let after = balancer(&[1; 3]);
        for client in (0..1_000).map(Some) {
            assert!([3, select(&after, client)].contains(&select(&before, client)));
        }
    }

    #[test]
    fn a_standby_comes_before_an_ejected_backend_and_that_before_the_one_that_was_tried() {
        let balancer = balancer(&[1, 0]);
        let now = Instant::now();
        let [active, standby] =
            [0, 1].map(|index| balancer.backends[index].upstream.endpoint.address);
        let select = |tried, now| balancer.select(None, tried, now).unwrap().endpoint.address;
        balancer.backends[0].upstream.eject(now);
        assert_eq!(select(None, now), standby);
        assert_eq!(select(Some(standby), now), active);
        assert_eq!(select(None, now + EJECTION_TIME), active);
    }
}
