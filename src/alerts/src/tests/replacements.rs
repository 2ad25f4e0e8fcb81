//! How long a new container may wait for the one that it replaces.

use std::sync::Arc;

use fizz_cluster::state::{Change, ContainerRecord};
use fizz_model::{ContainerId, ContainerState, Millis, RuntimeId};

use super::outside_stops::{START, view_with};
use crate::{LocalFacts, condition::STEP_TIME_MAX, conditions};

#[test]
fn a_container_that_waits_for_its_predecessor_is_not_a_slow_start() {
    for is_terminating in [true, false] {
        let mut view = view_with(1, |old| {
            if is_terminating {
                old.withdraw();
            }
        });
        let old = ContainerRecord::clone(view.state.containers().next().unwrap());
        let new = ContainerRecord {
            id: ContainerId(2_000),
            state: ContainerState::Pending,
            runtime_id: Some(RuntimeId("new".into())),
            ..old
        };
        let change = Change::Container(new.id, Some(Arc::new(new)));
        drop(Arc::make_mut(&mut view.state).write_changes(vec![change], START));
        let now = START + STEP_TIME_MAX + Millis::from_secs(1);
        let problems = conditions(&view, &[], &LocalFacts::default(), now);
        let is_slow = problems.iter().any(|it| it.alert.cause.starts_with("for more than"));
        assert_eq!(is_slow, !is_terminating);
    }
}
