//! The cache of forwarded answers. Each is kept for its TTL (RFC 1035, 7.4; RFC 2308, 5).

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    sync::Arc,
};

use fizz_cluster::topology::zone::{DnsName, Resolvers};
use fizz_model::{Millis, MonotonicTime};
use hickory_resolver::proto::rr::Record;

use super::message::{Request, Response};

/// The number of answers that are cached at most.
pub(super) const ANSWERS_MAX: usize = 10_000;

/// The largest TTLs of positive and negative answers, in seconds. Longer ones are shortened (RFC 2308, 5).
const TTL_SECONDS_MAX: u32 = 3600;
const NEGATIVE_TTL_SECONDS_MAX: u32 = 300;

/// The name and record type of a query, and the service's own resolvers, if it has any: their answers are not used for
/// other services.
type Key = (Arc<DnsName>, u16, Option<Arc<[IpAddr]>>);

/// The cached answers, by query and resolvers.
#[derive(Debug, Default)]
pub(super) struct Cache {
    entries: BTreeMap<Key, Entry>,
    /// The keys of all entries, by expiry.
    expiries: BTreeSet<(MonotonicTime, Key)>,
}

#[derive(Debug)]
struct Entry {
    response: Response,
    inserted_at: MonotonicTime,
    expires_at: MonotonicTime,
}

impl Cache {
    /// The cached answer, with its remaining TTL.
    pub(super) fn get(
        &self,
        request: &Request,
        resolvers: &Resolvers,
        now: MonotonicTime,
    ) -> Option<Response> {
        let entry =
            self.entries.get(&key(request, resolvers)).filter(|entry| now < entry.expires_at)?;
        let Millis(age_millis) = now - entry.inserted_at;
        let mut response = entry.response.clone();
        for record in records(&mut response) {
            let age = u32::try_from(age_millis / 1000).unwrap_or(u32::MAX);
            record.ttl = record.ttl.saturating_sub(age);
        }
        Some(response)
    }

    /// Caches an answer for the lowest TTL of its records. When the cache is full, the entry that expires first is removed.
    pub(super) fn insert(
        &mut self,
        request: &Request,
        resolvers: &Resolvers,
        mut response: Response,
        now: MonotonicTime,
    ) {
        let seconds_max =
            if response.answers.is_empty() { NEGATIVE_TTL_SECONDS_MAX } else { TTL_SECONDS_MAX };
        let Some(seconds) = records(&mut response).map(|record| record.ttl).min() else { return };
        let seconds = seconds.min(seconds_max);
        if seconds == 0 {
            return;
        }
        let key = key(request, resolvers);
        let expires_at = now + Millis::from_secs(seconds.into());
        if let Some(old) = self.entries.remove(&key) {
            self.expiries.remove(&(old.expires_at, key.clone()));
        }
        while self.entries.len() >= ANSWERS_MAX {
            let Some((_, first)) = self.expiries.pop_first() else { break };
            self.entries.remove(&first);
        }
        self.expiries.insert((expires_at, key.clone()));
        self.entries.insert(key, Entry { response, inserted_at: now, expires_at });
    }

    /// Removes all entries, as new upstream resolvers may give other answers.
    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

fn records(response: &mut Response) -> impl Iterator<Item = &mut Record> {
    response.answers.iter_mut().chain(&mut response.authorities).chain(&mut response.additional)
}

fn key(request: &Request, resolvers: &Resolvers) -> Key {
    let service_resolvers = match resolvers {
        Resolvers::Host => None,
        Resolvers::Service(addresses) => Some(Arc::clone(addresses)),
    };
    (Arc::new(request.question.name.clone()), request.query.query_type().into(), service_resolvers)
}

#[cfg(test)]
mod tests {
    use hickory_resolver::proto::{
        op::{Message, Query, ResponseCode},
        rr::{Name, RData, RecordType, rdata::A},
    };

    use super::*;
    use crate::dns::message::{DATAGRAM_BYTES_MAX, Parsed, parse};

    fn request(number: u32) -> Request {
        let mut message = Message::query();
        let name = Name::from_ascii(format!("n{number}.example.com.")).unwrap();
        message.add_query(Query::query(name, RecordType::A));
        match parse(&message.to_vec().unwrap(), DATAGRAM_BYTES_MAX) {
            Parsed::Request(request) => request,
            Parsed::Ignored | Parsed::Error(_) => panic!("the query is refused"),
        }
    }

    fn response(ttls: &[u32]) -> Response {
        let record =
            |ttl: &u32| Record::from_rdata(Name::root(), *ttl, RData::A(A::new(192, 0, 2, 1)));
        let answers = ttls.iter().map(record).collect();
        Response { answers, ..Response::empty(ResponseCode::NoError) }
    }

    fn cached_ttls(cache: &Cache, number: u32, seconds: u64) -> Option<Vec<u32>> {
        let response =
            cache.get(&request(number), &Resolvers::Host, MonotonicTime(seconds * 1000))?;
        Some(response.answers.iter().map(|record| record.ttl).collect())
    }

    impl Cache {
        fn insert_host_answer(&mut self, request: Request, response: Response, now: MonotonicTime) {
            self.insert(&request, &Resolvers::Host, response, now);
        }
    }

    #[test]
    fn answers_are_cached_per_upstream() {
        let mut cache = Cache::default();
        let service_resolvers = Resolvers::Service(["192.0.2.53".parse().unwrap()].into());
        cache.insert(&request(1), &service_resolvers, response(&[60]), MonotonicTime(0));
        assert!(cache.get(&request(1), &service_resolvers, MonotonicTime(0)).is_some());
        assert_eq!(cached_ttls(&cache, 1, 0), None);
    }

    #[test]
    fn an_answer_is_cached_for_its_lowest_ttl_and_returned_with_the_remaining_ttl() {
        let mut cache = Cache::default();
        cache.insert_host_answer(request(1), response(&[30, 60]), MonotonicTime(0));
        assert_eq!(cached_ttls(&cache, 1, 0), Some(vec![30, 60]));
        assert_eq!(cached_ttls(&cache, 1, 29), Some(vec![1, 31]));
        assert_eq!((cached_ttls(&cache, 1, 30), cached_ttls(&cache, 2, 0)), (None, None));
        cache.insert_host_answer(request(1), response(&[10]), MonotonicTime(40_000));
        assert_eq!(cached_ttls(&cache, 1, 45), Some(vec![5]));
        cache.insert_host_answer(request(2), response(&[0, 60]), MonotonicTime(0));
        cache.insert_host_answer(request(3), response(&[]), MonotonicTime(0));
        assert_eq!(
            (cached_ttls(&cache, 2, 0), cached_ttls(&cache, 3, 0)),
            (None, None),
            "a TTL of zero, and no record"
        );
        cache.insert_host_answer(request(4), response(&[1 << 30]), MonotonicTime(0));
        assert_eq!(cached_ttls(&cache, 4, 3600), None);
        cache.clear();
        assert_eq!(cached_ttls(&cache, 1, 45), None);
    }

    #[test]
    fn a_full_cache_evicts_the_entry_that_expires_first() {
        let mut cache = Cache::default();
        let answers_max = u32::try_from(ANSWERS_MAX).unwrap();
        for number in 0..answers_max + 50 {
            cache.insert_host_answer(
                request(number),
                response(&[1000 + number % 7]),
                MonotonicTime(0),
            );
        }
        assert_eq!((cache.entries.len(), cache.expiries.len()), (ANSWERS_MAX, ANSWERS_MAX));
        assert_eq!(cached_ttls(&cache, 0, 0), None);
        assert!(
            cached_ttls(&cache, 6, 0).is_some()
                && cached_ttls(&cache, answers_max + 49, 0).is_some()
        );
    }
}
