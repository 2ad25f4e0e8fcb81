//! Samples of the records of DNS zones and of reboots, whose bytes [`super::encodings`] checks.

use std::sync::Arc;

use fizz_model::{ContentHash, DnsProviderKind, HostName, Millis, NodeId, WallTime};

use crate::state::{
    Availability, Change, DnsConflict, DnsFailure, DnsProviderRecord, DnsStatusRecord, DnsTargets,
    NodeRebootRecord, RebootRecord, RebootStage, SecretPath,
};

pub(super) fn changes() -> [Change; 5] {
    let host = |text: &str| text.parse::<HostName>().unwrap();
    let address = [192, 0, 2, 1].into();
    let provider = DnsProviderRecord {
        kind: DnsProviderKind::Rfc2136,
        server: Some("s".to_owned()),
        owner: "o".to_owned(),
        targets: DnsTargets::Fixed([address].into()),
        excluded: [host("e")].into(),
        adopted: [host("a")].into(),
        created: WallTime(1),
        revision: 2,
    };
    let failure = DnsFailure { revision: 5, count: 6, retry_at: WallTime(7), reason: "no".into() };
    let status = DnsStatusRecord {
        writer: NodeId(1),
        revision: 2,
        hosts: ContentHash(3),
        addresses: [address].into(),
        last_removal: WallTime(4),
        conflicts: [(host("c"), DnsConflict::Delegated)].into(),
        failure: Some(failure),
    };
    let reboot = RebootRecord {
        started: WallTime(1),
        nodes: vec![NodeId(2)],
        timeout: Millis(3),
        known_alerts: ["k".to_owned()].into(),
        is_aborted: true,
    };
    let progress = NodeRebootRecord {
        reboot: WallTime(1),
        stage: RebootStage::Failed,
        since: WallTime(2),
        detail: "no".to_owned(),
        availability: Availability::Cordoned,
        boot: "b".to_owned(),
    };
    [
        Change::DnsProvider(host("z"), Some(Arc::new(provider))),
        Change::Secret(SecretPath::DnsProvider(host("z")), None),
        Change::DnsStatus(host("z"), Some(Arc::new(status))),
        Change::Reboot(Some(Arc::new(reboot))),
        Change::NodeReboot(NodeId(2), Some(Arc::new(progress))),
    ]
}
