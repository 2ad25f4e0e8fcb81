//! Limits the requests of each client to a route, by the generic cell rate algorithm (GCRA).

use std::{collections::BTreeMap, net::IpAddr, sync::Mutex, time::Duration};

use fizz_model::spec::RateLimit;
use fizz_subprocess::subscriber;
use tokio::time::Instant;

use super::error::Error;
use crate::{limits::RATE_LIMITED_CLIENTS_MAX, sync::lock};

/// The recent requests of a route's clients.
#[derive(Debug, Default)]
pub(super) struct RateLimiter(Mutex<Clients>);

#[derive(Debug, Default)]
struct Clients {
    /// When each client will have its whole burst again. `None` stands for all clients for which there was no room.
    restored_at: BTreeMap<Option<IpAddr>, Instant>,
    /// When the table was last searched for clients that can be forgotten.
    swept_at: Option<Instant>,
}

impl RateLimiter {
    /// Counts a request, unless it exceeds the limit.
    pub(super) fn admit(
        &self,
        limit: RateLimit,
        client: IpAddr,
        now: Instant,
    ) -> Result<(), Error> {
        let interval = Duration::from_millis(limit.period_ms) / limit.requests.max(1);
        let mut clients = lock(&self.0);
        let restored_at = clients.entry(subscriber(client), now);
        let debt = restored_at.saturating_duration_since(now);
        let tolerance = interval.saturating_mul(limit.burst.saturating_sub(1));
        if tolerance < debt {
            return Err(Error::RateLimited(debt - tolerance));
        }
        *restored_at = now + debt + interval;
        Ok(())
    }
}

impl Clients {
    fn entry(&mut self, client: IpAddr, now: Instant) -> &mut Instant {
        if self.swept_at.is_none_or(|time| time + Duration::from_secs(1) <= now) {
            self.restored_at.retain(|_, restored_at| now < *restored_at);
            self.swept_at = Some(now);
        }
        let has_room = self.restored_at.len() < RATE_LIMITED_CLIENTS_MAX
            || self.restored_at.contains_key(&Some(client));
        self.restored_at.entry(has_room.then_some(client)).or_insert(now)
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const LIMIT: RateLimit = RateLimit { requests: 2, period_ms: 1_000, burst: 3 };

    #[test]
    fn a_client_gets_its_burst_and_then_the_average() {
        let (limiter, start) = (RateLimiter::default(), Instant::now());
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
        let (limiter, now) = (RateLimiter::default(), Instant::now());
        let clients = (0..).map(|bits| IpAddr::from(Ipv4Addr::from_bits(bits)));
        let clients = clients.take(RATE_LIMITED_CLIENTS_MAX + 100);
        let admitted = clients.filter(|client| limiter.admit(LIMIT, *client, now).is_ok());
        assert_eq!(admitted.count(), RATE_LIMITED_CLIENTS_MAX + 3);
    }
}
