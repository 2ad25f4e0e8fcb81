//! The conditions of container records.

use fizz_model::ContainerState as S;

use super::*;
use crate::state::AppliedStarts;

#[test]
fn a_healthy_terminating_container_gets_no_new_connections() {
    let record = |state, handled_start_requests, has_health_check| ContainerRecord {
        state,
        handled_start_requests: AppliedStarts::from(handled_start_requests),
        has_health_check,
        ..container(ContainerId(1), 1)
    };
    let conditions = |record: ContainerRecord| {
        [record.may_receive_traffic(), record.is_healthy(), record.is_serving()]
    };
    assert_eq!(
        conditions(record(S::Running, 1, false)),
        [true, true, true],
        "it has no health check"
    );
    assert_eq!(
        conditions(record(S::Running, 1, true)),
        [true, false, false],
        "it has no result of a health check yet"
    );
    assert_eq!(conditions(record(S::Unhealthy, 1, true)), [true, false, false]);
    assert_eq!(conditions(record(S::Healthy, 0, true)), [false, true, false], "it is terminating");
    assert_eq!(conditions(record(S::Stopped, 1, true)), [false, false, false]);
}

#[test]
fn only_the_record_of_a_primary_needs_the_encoding_version_of_primary_checks() {
    let id = ContainerId(1);
    for (passes_primary_check, version) in [(false, 1), (true, 12)] {
        let record = ContainerRecord { passes_primary_check, ..container(id, 1) };
        let change = Change::Container(id, Some(Arc::new(record)));
        let update = ClusterState::new(WriterId(1)).write_change(change, WallTime(0));
        let write = &update.new_writes()[0];
        let bytes = crate::state::encode_write(write).unwrap();
        assert_eq!((bytes[0], &crate::state::decode_write(&bytes).unwrap()), (version, write));
    }
}
