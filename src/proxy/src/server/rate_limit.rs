//! Limits the requests of each client to a route, by a token bucket.

use std::{collections::BTreeMap, net::IpAddr, sync::Mutex, time::Duration};

use fizz_io::lock;
use fizz_model::{Budget, MonotonicTime, spec::RateLimit};
use fizz_subprocess::subscriber;
use tokio::time::Instant;

use super::error::Error;
use crate::limits::RATE_LIMITED_CLIENTS_MAX;

/// The recent requests of a route's clients.
#[derive(Debug, Default)]
pub(super) struct RateLimiter(Mutex<Clients>);

#[derive(Debug, Default)]
struct Clients {
    /// `None` stands for all clients for which there was no room.
    budgets: BTreeMap<Option<IpAddr>, Budget>,
    /// The time of the first request, from which the budgets count.
    start: Option<Instant>,
    /// When the table was last searched for clients that can be forgotten, in seconds since the start.
    swept_at: u64,
}

impl RateLimiter {
    /// Counts a request, unless it exceeds the limit.
    pub(super) fn admit(
        &self,
        limit: RateLimit,
        client: IpAddr,
        now: Instant,
    ) -> Result<(), Error> {
        let cost = Duration::from_millis(limit.period_ms) / limit.requests.max(1);
        let burst = cost.saturating_mul(limit.burst.max(1));
        let mut clients = lock(&self.0);
        let now = now.saturating_duration_since(*clients.start.get_or_insert(now));
        let budget = clients.entry(subscriber(client), now);
        budget.spend_precisely(cost, burst, now).map_err(Error::RateLimited)
    }
}

impl Clients {
    fn entry(&mut self, client: IpAddr, now: Duration) -> &mut Budget {
        if self.swept_at < now.as_secs() {
            self.swept_at = now.as_secs();
            let now = MonotonicTime(u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
            self.budgets.retain(|_, budget| !budget.is_full(now));
        }
        let has_room = self.budgets.len() < RATE_LIMITED_CLIENTS_MAX
            || self.budgets.contains_key(&Some(client));
        self.budgets.entry(has_room.then_some(client)).or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const LIMIT: RateLimit = RateLimit { requests: 2, period_ms: 1_000, burst: 3 };

    #[test]
    fn a_client_gets_its_burst_and_then_the_average() {
        let limiter = RateLimiter::default();
        let start = Instant::now();
        let admitted = |client: &str, after_ms| {
            let now = start + Duration::from_millis(after_ms);
            (0..9).filter(|_| limiter.admit(LIMIT, client.parse().unwrap(), now).is_ok()).count()
        };
        let counts = [0, 499, 500, 1_500, 60_000].map(|ms| admitted("2001:db8::1", ms));
        assert_eq!(counts, [3, 0, 1, 2, 3]);
        assert_eq!(admitted("2001:db8::2", 60_000), 0, "it is in the same network");
        assert_eq!(admitted("2001:db8:1::1", 60_000), 3);
    }

    #[test]
    fn clients_beyond_the_size_of_the_table_share_one_limit() {
        let limiter = RateLimiter::default();
        let now = Instant::now();
        let clients = (0..).map(|bits| IpAddr::from(Ipv4Addr::from_bits(bits)));
        let clients = clients.take(RATE_LIMITED_CLIENTS_MAX + 100);
        let admitted = clients.filter(|client| limiter.admit(LIMIT, *client, now).is_ok());
        assert_eq!(admitted.count(), RATE_LIMITED_CLIENTS_MAX + 3);
    }
}
