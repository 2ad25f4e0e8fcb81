//! Limits the forwarded DNS queries of each client, by a token bucket, and the pending ones of all clients together.

use std::{collections::BTreeMap, net::IpAddr};

use fizz_model::{Budget, Millis, MonotonicTime};

/// The rate at which queries of one client are forwarded, and the size of its burst.
pub(super) const FORWARDED_PER_SECOND_MAX: u64 = 100;

/// The number of pending queries of one client. It keeps one client from using up [`PENDING_MAX`].
pub(super) const PENDING_PER_CLIENT_MAX: usize = 64;

/// The number of pending queries of all clients together.
pub(super) const PENDING_MAX: usize = 512;

/// The number of clients with a token bucket: more than the containers that fit on a node.
const CLIENTS_MAX: usize = 4096;

/// The cost of a query, and the budget of a client.
const QUERY_COST: Millis = Millis(1_000 / FORWARDED_PER_SECOND_MAX);
const BURST: Millis = Millis::from_secs(1);

/// Why a query is not forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// This client has exceeded its rate, or has too many pending queries.
    ClientLimit,
    /// There are too many pending queries, or too many clients.
    TotalLimit,
}

/// The token buckets of the clients, and the number of pending queries.
#[derive(Debug, Default)]
pub(super) struct Limits {
    clients: BTreeMap<IpAddr, Client>,
    pending: usize,
}

#[derive(Debug, Default)]
struct Client {
    budget: Budget,
    pending: usize,
}

impl Limits {
    /// Counts one more pending query, until [`Limits::release`].
    pub(super) fn acquire(&mut self, client: IpAddr, now: MonotonicTime) -> Result<(), Refusal> {
        if self.pending >= PENDING_MAX {
            return Err(Refusal::TotalLimit);
        }
        if self.clients.len() >= CLIENTS_MAX && !self.clients.contains_key(&client) {
            self.clients.retain(|_, client| client.pending > 0 || !client.budget.is_full(now));
            if self.clients.len() >= CLIENTS_MAX {
                return Err(Refusal::TotalLimit);
            }
        }
        let client = self.clients.entry(client).or_default();
        if client.pending >= PENDING_PER_CLIENT_MAX || !client.budget.spend(QUERY_COST, BURST, now)
        {
            return Err(Refusal::ClientLimit);
        }
        client.pending += 1;
        self.pending += 1;
        Ok(())
    }

    /// Counts one pending query less.
    pub(super) fn release(&mut self, client: IpAddr) {
        self.pending = self.pending.saturating_sub(1);
        if let Some(client) = self.clients.get_mut(&client) {
            client.pending = client.pending.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 100, 0, 1));
    const OTHER_CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 100, 0, 2));

    fn is_admitted(limits: &mut Limits, client: IpAddr, now: u64) -> bool {
        let is_admitted = limits.acquire(client, MonotonicTime(now)).is_ok();
        if is_admitted {
            limits.release(client);
        }
        is_admitted
    }

    #[test]
    fn each_client_has_its_own_rate_limit() {
        let mut limits = Limits::default();
        let admitted_count = |limits: &mut Limits, now| {
            (0..500).filter(|_| is_admitted(limits, CLIENT, now)).count()
        };
        assert_eq!(admitted_count(&mut limits, 0), 100);
        assert!(is_admitted(&mut limits, OTHER_CLIENT, 0));
        assert_eq!(admitted_count(&mut limits, 9), 0);
        assert_eq!(admitted_count(&mut limits, 10), 1);
        assert_eq!(admitted_count(&mut limits, 510), 50);
        assert_eq!(admitted_count(&mut limits, 1_000_000), 100);
    }

    #[test]
    fn pending_queries_are_limited_per_client_and_in_total() {
        let mut limits = Limits::default();
        let mut pending = 0;
        for client in 0..100_u8 {
            let client = IpAddr::from([10, 100, 1, client]);
            let admitted =
                (0..100).filter(|_| limits.acquire(client, MonotonicTime(0)).is_ok()).count();
            assert!(admitted <= PENDING_PER_CLIENT_MAX);
            pending += admitted;
        }
        assert_eq!(pending, PENDING_MAX);
        assert_eq!(limits.acquire(CLIENT, MonotonicTime(0)), Err(Refusal::TotalLimit));
        limits.release(IpAddr::from([10, 100, 1, 0]));
        assert_eq!(limits.acquire(CLIENT, MonotonicTime(0)), Ok(()));
    }

    #[test]
    fn idle_clients_are_removed() {
        let mut limits = Limits::default();
        for number in 0..100_000_u32 {
            assert!(is_admitted(
                &mut limits,
                IpAddr::from(number.to_be_bytes()),
                u64::from(number)
            ));
        }
        assert!(limits.clients.len() <= CLIENTS_MAX);
    }
}
