//! When a container that another tool or a reboot has stopped is a problem.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ClusterState, ContainerRecord, EncodingVersion, NodeRecord, WriterId,
};
use fizz_model::{
    ContainerId, ContainerState, Millis, MonotonicTime, NodeId, NodeState, Now, ServiceKey, Slot,
    WallTime,
};
use fizz_node::{DeployRequest, Event, Node, NodeView, Request, RequestId};
use fizz_wire::{Alert, AlertKind, AlertSeverity};
use serde_json::json;

use crate::{LocalFacts, conditions};

const ME: NodeId = NodeId(1);
pub(super) const START: WallTime = WallTime(1_800_000_000_000);
const NOW: Now = Now { monotonic: MonotonicTime(1_000), wall: START };

/// A view in which `shop/db` has running replicas, of which the first was stopped at [`START`] for this reason.
fn view_after_stop(replicas: u32, reason: &str) -> NodeView {
    view_with(replicas, |container| {
        container.state = ContainerState::Stopped;
        container.exit_code = Some(0);
        container.stopped_on_request = true;
        container.reason = Some(reason.into());
    })
}

pub(super) fn view_with(replicas: u32, edit_first: impl Fn(&mut ContainerRecord)) -> NodeView {
    let record = NodeRecord {
        writer: WriterId(1),
        version: EncodingVersion::NEWEST.advertised_version("0"),
        ..NodeRecord::without_machine_facts("a".parse().unwrap(), NodeState::Alive, START)
    };
    let mut node = Node::new(ME, record, ClusterState::new(WriterId(1)), 1);
    drop(node.handle(Event::RuntimeFound("docker 1".into()), NOW));
    drop(node.handle(Event::ContainersListed(vec![], BTreeMap::new()), NOW));
    let db = json!({"image": "db", "network_mode": "none", "restart": "always", "deploy": {"replicas": replicas}});
    let model = json!({"name": "shop", "services": {"db": db}});
    let request = Request::Deploy(Box::new(DeployRequest { model, ..DeployRequest::default() }));
    drop(node.handle(Event::Requested(RequestId(1), request), NOW));

    let mut view = node.view();
    let key = ServiceKey { project: "shop".parse().unwrap(), service: "db".parse().unwrap() };
    let service = view.state.services().get(&key).cloned().unwrap();
    // No runtime has started the containers that the node has recorded, so these records replace them.
    let mut changes: Vec<Change> =
        view.state.containers().map(|it| Change::Container(it.id, None)).collect();
    for number in 1..=replicas {
        let id = ContainerId(u128::from(number) + 1_000);
        let mut container = ContainerRecord {
            slot: Slot(number),
            name: format!("shop-db-{number}").parse().unwrap(),
            state: ContainerState::Running,
            handled_restart_requests: service.restart_requests,
            handled_start_requests: service.start_requests.into(),
            ..ContainerRecord::pending(id, ME, key.clone(), service.template.hash, START)
        };
        if number == 1 {
            edit_first(&mut container);
        }
        changes.push(Change::Container(id, Some(Arc::new(container))));
    }
    drop(Arc::make_mut(&mut view.state).write_changes(changes, START));
    view
}

fn alert_after(view: &NodeView, seconds: u64) -> Option<Alert> {
    let now = START + Millis::from_secs(seconds);
    let problems = conditions(view, &[], &LocalFacts::default(), now);
    problems.into_iter().map(|condition| condition.alert).find(|alert| alert.subject == "shop/db")
}

#[test]
fn a_service_is_down_once_its_only_container_has_been_stopped_for_more_than_an_hour() {
    let view = view_after_stop(1, ContainerRecord::STOPPED_OUTSIDE);
    assert_eq!(alert_after(&view, 3_600), None);
    let alert = alert_after(&view, 3_601).unwrap();
    assert_eq!(alert.kind, AlertKind::ServiceDown);
    assert_eq!(alert.severity, AlertSeverity::Critical);
    assert_eq!(
        alert.cause,
        "shop-db-1 on a was stopped outside Fizz more than an hour ago, as with `docker stop`"
    );
    assert_eq!(
        alert.hint,
        "run `fizz -p shop start db`, or `fizz -p shop stop db` if it should stay stopped"
    );
}

#[test]
fn a_service_with_another_working_replica_is_only_degraded() {
    let view = view_after_stop(2, ContainerRecord::STOPPED_OUTSIDE);
    assert_eq!(alert_after(&view, 3_600), None);
    let alert = alert_after(&view, 3_601).unwrap();
    assert_eq!(alert.kind, AlertKind::ServiceDegraded);
    assert_eq!(alert.severity, AlertSeverity::Warning);
}

#[test]
fn a_container_that_a_user_has_stopped_through_fizz_is_no_problem() {
    assert_eq!(alert_after(&view_after_stop(1, "it was killed"), 3_601), None);
}

#[test]
fn a_container_that_works_again_is_a_problem_after_a_crash_but_not_after_a_reboot() {
    for (state, reason, expected) in [
        (ContainerState::Healthy, "exited with status 1", Some(AlertKind::ServiceRestarting)),
        (ContainerState::Healthy, ContainerRecord::MACHINE_WENT_DOWN, None),
        (ContainerState::Failed, ContainerRecord::MACHINE_WENT_DOWN, Some(AlertKind::ServiceDown)),
    ] {
        let view = view_with(1, |container| {
            container.state = state;
            container.restart_count = 1;
            container.consecutive_restarts = 1;
            container.reason = Some(reason.into());
        });
        assert_eq!(alert_after(&view, 1).map(|alert| alert.kind), expected, "{state:?}: {reason}");
    }
}
