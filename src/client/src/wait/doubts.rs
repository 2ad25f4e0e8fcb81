//! Decides how long a wait lasts while the daemon has [doubts](fizz_wire::Doubt) about a service.

use std::time::Duration;

use fizz_wire::{OperationKind, Service};
use tokio::time::Instant;

use super::readiness::{ServiceFilter, Snapshot};
use crate::containers::{is_running, operation};

/// Measures for how long the doubts have lasted without any progress of the project.
#[derive(Debug, Default)]
pub(super) struct DoubtTimer {
    since: Option<Instant>,
    doubted_count: usize,
}

impl DoubtTimer {
    /// Whether each doubt with a limit has had its time. The time begins again while a service starts, and when one has recovered, as
    /// the others may only have been failing for lack of it. A job that still runs gives them no time, as it may be waiting for
    /// one of them.
    pub(super) fn is_overdue(
        &mut self,
        snapshot: &Snapshot,
        filter: &ServiceFilter,
        now: Instant,
    ) -> bool {
        let doubts = snapshot.services(filter).filter_map(|service| service.doubt.as_ref());
        let waits: Vec<u64> = doubts.filter_map(|doubt| doubt.wait_ms).collect();
        let has_one_recovered = waits.len() < self.doubted_count;
        self.doubted_count = waits.len();

        let longest = waits.into_iter().max();
        let is_any_starting = || snapshot.services(filter).any(|it| is_starting(snapshot, it));
        match longest {
            Some(longest) if !has_one_recovered && !is_any_starting() => {
                now - *self.since.get_or_insert(now) >= Duration::from_millis(longest)
            }
            Some(_) | None => {
                self.since = None;
                false
            }
        }
    }
}

/// Whether a service is getting new containers, or has some that run and have not been judged yet.
fn is_starting(snapshot: &Snapshot, service: &Service) -> bool {
    !service.ready
        && snapshot.containers_of(&service.name).any(|container| {
            let is_being_replaced = operation::from_container(container).is_some_and(|it| {
                matches!(
                    it.kind,
                    OperationKind::Pulling | OperationKind::Creating | OperationKind::Stopping
                )
            });
            is_being_replaced || (service.doubt.is_none() && is_running(container))
        })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::test_documents::{container, service};

    /// The second at which a wait gives up, in which `web` crashes all the time, and `db` has these fields at each second.
    fn second_of_failure(db_at: impl Fn(u64) -> Value) -> Option<u64> {
        let (mut timer, start) = (DoubtTimer::default(), Instant::now());
        (0..1_000).find(|second| {
            let web = json!({"doubt": {"cause": "it crashes", "wait_ms": 30_000}});
            let snapshot = Snapshot {
                services: vec![service("web", web), service("db", db_at(*second))],
                containers: vec![container("db", 1, "running", json!({}))],
                ..Snapshot::default()
            };
            timer.is_overdue(&snapshot, &ServiceFilter::new(), start + Duration::from_secs(*second))
        })
    }

    #[test]
    fn a_service_gets_its_time_after_the_others_have_become_ready() {
        let ready = || json!({"ready": true});
        let unhealthy = || json!({"doubt": {"cause": "it is unhealthy", "wait_ms": 120_000}});

        assert_eq!(second_of_failure(|_| ready()), Some(30));
        assert_eq!(second_of_failure(|it| if it < 200 { json!({}) } else { ready() }), Some(230));
        assert_eq!(second_of_failure(|it| if it < 99 { unhealthy() } else { ready() }), Some(130));
        assert_eq!(second_of_failure(|_| unhealthy()), Some(120));
        assert_eq!(
            second_of_failure(|_| json!({"doubt": {"cause": "it has not ended"}})),
            Some(30)
        );
    }
}
