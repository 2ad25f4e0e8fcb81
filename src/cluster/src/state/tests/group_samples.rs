//! Samples of the records of groups and of single replicas, whose bytes [`super::encodings`] checks.

use std::sync::Arc;

use fizz_model::{ContainerId, Millis, NodeId, ServiceKey, Slot};

use crate::state::{
    BootstrapRecord, Change, Disruption, Forced, GroupKey, MemberId, ReplicaRequests, Ticket,
    TurnKey, TurnRecord,
};

pub(super) fn changes() -> [Change; 2] {
    let service = ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() };
    let member = MemberId { service: service.service.clone(), slot: Slot(2) };
    let key =
        TurnKey { project: service.project.clone(), group: "g".parse().unwrap(), node: NodeId(1) };
    let turn = TurnRecord {
        seen: 4,
        ticket: Some(Ticket { number: 3, member: member.clone() }),
        waiting: [(ContainerId(5), Disruption::Pause)].into(),
    };
    let run = (ContainerId(5), 6);
    let runs = [(run, Disruption::Restart)].into();
    let requests = ReplicaRequests {
        restarts: [(run, true)].into(),
        stopped: [Slot(3)].into(),
        grace: Some(Millis(7)),
        forced: Some(Forced { version: 8, runs, excused: [member].into() }),
    };
    [Change::Turn(key, Some(Arc::new(turn))), Change::Replicas(service, Some(Arc::new(requests)))]
}

pub(super) fn bootstrap() -> Change {
    let key = GroupKey { project: "p".parse().unwrap(), group: "g".parse().unwrap() };
    Change::Bootstrap(key, Some(Arc::new(BootstrapRecord { targets: ["/d".to_owned()].into() })))
}
