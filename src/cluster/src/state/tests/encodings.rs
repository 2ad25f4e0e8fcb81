//! The bytes of rows and messages, and the errors for invalid ones.

use std::assert_matches;

use fizz_model::{
    AccessRole, BlobDigest, ContentHash, Millis, NodeState, PublicKey, ScheduledTime, SecretScope,
    SecretVersion, TokenId,
};

use super::*;
use crate::state::{
    Admission, Availability, CertificateId, CertificateInfo, CertificateRecord, CodecError,
    DeploymentRecord, DesiredState, EncodingVersion, GrantRecord, MeshRecord, MountedSecret,
    NodeRecord, NodeSettings, NodeUpgrade, OrderAttempt, OrderFailure, OrderProblem, Removal,
    RevisionKey, RevisionRecord, Rollout, ServiceRecord, Stage, Template, UpgradeRecord,
    UpgradeStage, WRITE_BYTES_MAX, codec_error::VERSION, decode_dot,
};

fn hex(bytes: &[u8]) -> String {
    hex::encode(bytes)
}

fn write(change: Change) -> Write {
    let writer = WriterId(0x0102);
    let dot = Dot { writer, sequence: 3 };
    let stamp = super::super::Stamp { wall: WallTime(1_000), count: 1, writer };
    let past = [Dot { writer: WriterId(9), sequence: 4 }].into_iter().collect();
    Write { dot, stamp, past, change }
}

fn node() -> NodeRecord {
    NodeRecord {
        name: "one".parse().unwrap(),
        state: NodeState::Alive,
        state_since: WallTime(5),
        address: Some(([10, 0, 0, 1], 7780).into()),
        writer: WriterId(0x0102),
        incarnation: 300,
        admission: Some(Admission {
            admitted_by: NodeId(8),
            admitted_at: WallTime(4),
            token: Some((TokenId(9), 2)),
        }),
        age_recipient: "age1".to_owned(),
        key_epoch: 1,
        version: "0.1.0".to_owned(),
        labels: BTreeMap::from([("zone".to_owned(), "b".to_owned())]),
        settings: NodeSettings { labels: BTreeMap::new(), availability: Availability::Cordoned },
        local_resources: ["shop_data".to_owned()].into(),
        cpus: 2,
        memory_bytes: 1 << 30,
        architecture: "x86_64".to_owned(),
        kernel: "6".to_owned(),
        runtime: None,
        mesh: Some(MeshRecord {
            key: PublicKey([7; 32]),
            endpoints: vec![([10, 0, 0, 1], 7781).into()],
            observed_endpoints: BTreeMap::from([(NodeId(8), ([192, 0, 2, 8], 7781).into())]),
            peers_without_direct_path: [NodeId(9)].into(),
            degraded: true,
            ingress_degraded: Some("EPERM".to_owned()),
            claims: BTreeMap::from([("10.100.4.0/24".parse().unwrap(), WallTime(6))]),
        }),
    }
}

fn service() -> ServiceRecord {
    ServiceRecord {
        template: template(2),
        previous: Some(Arc::new(template(1))),
        rollout: Rollout {
            stage: Stage::Paused,
            last_failure: Some((TemplateHash(2), "no".into())),
        },
        target_nodes: BTreeMap::from([(fizz_model::Slot(2), NodeId(1))]),
        cron_start_time: Some(ScheduledTime(8)),
        completed_job_slots: [fizz_model::Slot(1)].into(),
        replicas: 3,
        desired_state: DesiredState::RemoveContainers { volumes: true },
        restart_requests: 1,
        start_requests: 2,
        grace: Some(Millis(7)),
        renew_volumes: false,
    }
}

fn template(hash: u128) -> Template {
    Template {
        definition: "{}".into(),
        base_hash: TemplateHash(1),
        hash: TemplateHash(hash),
        image: None,
        old_resource_definitions: None,
    }
}

fn revision() -> Change {
    let key = RevisionKey { project: "shop".parse().unwrap(), version: 4, content: ContentHash(6) };
    let services = BTreeMap::from([("web".parse().unwrap(), template(2))]);
    let record = RevisionRecord {
        created: WallTime(7),
        created_by: NodeId(3),
        returns_to: Some(2),
        model: "{}".into(),
        services,
    };
    Change::Revision(key, Some(Arc::new(record)))
}

fn deployment() -> DeploymentRecord {
    let removal = Removal { volumes: true, images: vec!["web".to_owned()], grace: None };
    DeploymentRecord {
        version: 1,
        model: "{}".into(),
        working_dir: "/srv".to_owned(),
        files: vec!["compose.yaml".to_owned()],
        updated: WallTime(8),
        overlay: true,
        removal: Some(removal),
    }
}

fn upgrade() -> UpgradeRecord {
    UpgradeRecord {
        started: WallTime(5),
        binary: BlobDigest([7; 32]),
        bytes: 300,
        version: "0.3.0".to_owned(),
        signature: Some("s".to_owned()),
        stage: UpgradeStage::Paused,
        nodes: vec![
            (NodeId(1), NodeUpgrade::Failed("no".into())),
            (NodeId(2), NodeUpgrade::Upgrading),
        ],
    }
}

fn grant() -> GrantRecord {
    GrantRecord {
        token: TokenId(7),
        verifier: [9; 32],
        role: AccessRole::Deploy,
        projects: "shop-*".parse().unwrap(),
        trusted: true,
        created: WallTime(5),
        created_by: NodeId(3),
        expires: WallTime(300),
    }
}

fn certificate() -> CertificateRecord {
    let issued = CertificateInfo {
        names: vec!["a.b".parse().unwrap()],
        issuer: "ca".to_owned(),
        not_before: WallTime(1),
        not_after: WallTime(9),
        renew_at: WallTime(6),
    };
    let attempt = OrderAttempt { node: NodeId(3), started: WallTime(7), tls_alpn: None };
    let problem = OrderProblem::PortClosed;
    let detail = "no".to_owned();
    let failure = OrderFailure { problem, detail, count: 2, retry_at: WallTime(8) };
    CertificateRecord { issued: Some(issued), attempt: Some(attempt), failure: Some(failure) }
}

fn volume() -> crate::state::VolumeRecord {
    let last_move = crate::state::VolumeMove {
        from: NodeId(1),
        to: NodeId(2),
        started: WallTime(3),
        stopped: Some(WallTime(4)),
        phase: crate::state::MovePhase::Failed("no".into()),
        progress: crate::state::CopyProgress { pass: 5, sent_bytes: 6, total_bytes: 7 },
        services: vec![ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() }],
    };
    crate::state::VolumeRecord {
        group: vec!["v".to_owned()],
        last_move: Some(last_move),
        standby: [(NodeId(3), Some(WallTime(8)))].into(),
        ..crate::state::VolumeRecord::new(NodeId(1), WallTime(9))
    }
}

fn data() -> Change {
    use crate::state::{
        BackupRepository, BackupStatus, DataCondition, DataIdentity, DataKey, DataKind, DataLoss,
        DataRecord,
    };
    let record = DataRecord {
        project: "p".parse().unwrap(),
        services: ["s".parse().unwrap()].into(),
        kind: DataKind::AnonymousVolume { slot: fizz_model::Slot(2), target: "/d".to_owned() },
        identity: Some(DataIdentity::MountPoint("/".to_owned())),
        is_used: true,
        condition: DataCondition::Lost(DataLoss::Replaced),
        since: WallTime(9),
        backup: BackupStatus {
            repository: Some(BackupRepository { location: "/r".to_owned(), id: "1".to_owned() }),
            last_success: Some(WallTime(3)),
            last_verified: None,
            failure: Some((WallTime(4), "no".into())),
        },
        places: [].into(),
    };
    Change::Data(DataKey { name: "v".to_owned(), node: NodeId(1) }, Some(Arc::new(record)))
}

/// Writes of all collections, with all kinds of keys, and removals.
fn sample_writes() -> Vec<Write> {
    let key = ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() };
    let registry = SecretPath::Registry("docker.io".to_owned());
    let sealed = Arc::new(SealedSecret { ciphertext: vec![1, 2], fingerprint: [9; 16] });
    let named = SecretPath::External(SecretScope::Service(key.clone()), "db".parse().unwrap());
    let project_secret = MountedSecret::Project("shop".parse().unwrap(), "key".to_owned());
    let managed = CertificateId::managed(&"a.b".parse().unwrap());
    [
        Change::Node(NodeId(1), Some(Arc::new(node()))),
        Change::Service(key, Some(Arc::new(service()))),
        Change::Deployment("shop".parse().unwrap(), Some(Arc::new(deployment()))),
        Change::Secret(registry, Some(sealed.clone())),
        change(Key::Container(2), Some(4)),
        change(Key::Address(2), Some(1)),
        change(Key::Secret(1), None),
        revision(),
        Change::Upgrade(Some(Arc::new(upgrade()))),
        Change::Secret(named, Some(sealed)),
        Change::Secret(SecretPath::PastVersion(project_secret, SecretVersion(7)), None),
        Change::Grant("ci".parse().unwrap(), Some(Arc::new(grant()))),
        Change::Certificate(managed.clone(), Some(Arc::new(certificate()))),
        Change::Secret(SecretPath::Certificate(managed), None),
        Change::Secret(SecretPath::AcmeAccount, None),
        Change::Volume("v".to_owned(), Some(Arc::new(volume()))),
        data(),
    ]
    .into_iter()
    .chain(notifications())
    .chain(console())
    .chain(federation())
    .chain(notices())
    .chain(standby_and_undo())
    .chain([binding()])
    .chain(super::group_samples::changes())
    .chain(floating())
    .chain(super::dns_and_reboot_samples::changes())
    .chain(super::source_samples::changes())
    .chain([super::group_samples::bootstrap()])
    .chain(super::backup_samples::changes())
    .chain(notices_of_services())
    .chain(super::source_samples::releases())
    .chain([super::source_samples::with_rights(), super::source_samples::watch()])
    .chain(super::source_samples::previews())
    .chain(super::single_sign_on_samples::changes())
    .chain([former_address()])
    .map(write)
    .collect()
}

fn floating() -> [Change; 2] {
    use crate::state::{
        ClaimKey, ClaimProblem, ClaimRecord, ClaimStage, FloatingRecord, HardwareAddress,
    };
    let address = [192, 0, 2, 50].into();
    let record = FloatingRecord {
        created: WallTime(1),
        nodes: ["n".parse().unwrap()].into(),
        on_move: Some(ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() }),
        is_routed: true,
        requested_move: Some((NodeId(2), 3)),
    };
    let claim = ClaimRecord {
        stage: ClaimStage::Released,
        term: 4,
        job_term: 5,
        hardware: vec![HardwareAddress([6; 6])],
        problem: Some(ClaimProblem::Unable("no".to_owned())),
    };
    [
        Change::Floating(address, Some(Arc::new(record))),
        Change::Claim(ClaimKey { address, node: NodeId(2) }, Some(Arc::new(claim))),
    ]
}

fn former_address() -> Change {
    let record = crate::state::FormerAddressRecord {
        service: ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() },
        slot: fizz_model::Slot(2),
        node: NodeId(3),
    };
    Change::FormerAddress([10, 100, 0, 2].into(), Some(Arc::new(record)))
}

fn binding() -> Change {
    use crate::state::{BindingKey, BindingRecord, DataKey};
    let key = BindingKey {
        data: DataKey { name: "v".to_owned(), node: NodeId(1) },
        slot: fizz_model::Slot(2),
        service: ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() },
    };
    Change::Binding(key, Some(Arc::new(BindingRecord { rank: 3 })))
}

fn federation() -> [Change; 4] {
    use fizz_model::{
        LinkId,
        federation::{ChosenSource, ImportSource, Roster, ServiceHealth},
    };

    use crate::state::{
        GatewayRecord, ImportEndpoint, InvitationRecord, LinkSide, NeighbourRecord, PairingKey,
        PairingRecord,
    };
    let name = || "n".parse().unwrap();
    let link = LinkId(1);
    let neighbour = |side| {
        Change::Neighbour(
            name(),
            Some(Arc::new(NeighbourRecord { link, created: WallTime(2), side })),
        )
    };
    let invitation = InvitationRecord {
        host_key: [7; 32],
        guest: NodeId(3),
        expires: WallTime(4),
        advertises: true,
    };
    let roster = Roster {
        epoch: 2,
        changed_ms: 3,
        nodes: [NodeId(4)].into(),
        addresses: [[192, 0, 2, 1].into()].into(),
    };
    let source = Some(ChosenSource {
        source: ImportSource::Neighbour(name()),
        health: ServiceHealth::Updating,
    });
    let key = ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() };
    let imports = [(key, ImportEndpoint { address: [10, 100, 0, 9].into(), source })].into();
    [
        neighbour(LinkSide::Host(invitation)),
        neighbour(LinkSide::Guest(vec!["h:1".to_owned()])),
        Change::Pairing(
            PairingKey { neighbour: name(), first_node: NodeId(4) },
            Some(Arc::new(PairingRecord { link, roster })),
        ),
        Change::Gateway(
            NodeId(5),
            Some(Arc::new(GatewayRecord { connected: [name()].into(), imports })),
        ),
    ]
}

fn notices() -> [Change; 2] {
    use crate::state::{NoticeKind, NoticeRecord};
    let kinds = [
        NoticeKind::WritesLost { copy: WallTime(3), kept: vec!["v".to_owned()] },
        NoticeKind::StartedEmpty { service: "s".parse().unwrap(), target: "/".to_owned() },
    ];
    kinds.map(|kind| {
        let notice = NoticeRecord {
            project: "p".parse().unwrap(),
            data: "v".to_owned(),
            node: NodeId(1),
            at: WallTime(2),
            kind,
            is_acknowledged: true,
        };
        Change::Notice("n".to_owned(), Some(Arc::new(notice)))
    })
}

fn notices_of_services() -> [Change; 4] {
    use crate::state::{NoticeKind, NoticeRecord};
    let kinds = [
        NoticeKind::HookFailed { service: "s".parse().unwrap(), cause: "no".to_owned() },
        NoticeKind::FilesKept { paths: vec!["f".to_owned()], count: 2 },
        NoticeKind::MigrationFailed {
            service: "s".parse().unwrap(),
            version: 3,
            cause: "no".into(),
        },
        NoticeKind::EngineWarning { service: "s".parse().unwrap(), text: "no".into() },
    ];
    kinds.map(|kind| {
        let notice = NoticeRecord {
            project: "p".parse().unwrap(),
            data: String::new(),
            node: NodeId(1),
            at: WallTime(2),
            kind,
            is_acknowledged: false,
        };
        Change::Notice("n".to_owned(), Some(Arc::new(notice)))
    })
}

fn standby_and_undo() -> [Change; 4] {
    use crate::state::{
        DataKey, RevertRecord, RevertStage, RevisionKey, SnapshotKey, SnapshotRecord,
        SnapshotStage, StandbyRecord,
    };
    let data = DataKey { name: "v".to_owned(), node: NodeId(1) };
    let service =
        fizz_model::ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() };
    let unready = [(NodeId(3), "no".to_owned())].into();
    let standby = StandbyRecord {
        cutoff: WallTime(2),
        is_idle: true,
        unready,
        owned_since: WallTime(4),
        is_handed_over: true,
    };
    let snapshot = |stage| {
        let content = fizz_model::ContentHash(4);
        let revision = RevisionKey { project: service.project.clone(), version: 3, content };
        let record = SnapshotRecord { revision, was_working: true, stage };
        Change::Snapshot(
            SnapshotKey { data: data.clone(), time: WallTime(2) },
            Some(Arc::new(record)),
        )
    };
    let revert = RevertRecord {
        node: NodeId(1),
        suffix: Some(".".to_owned()),
        group: vec!["v".to_owned()],
        time: WallTime(2),
        services: vec![service.clone()],
        rollback: Some((service.project.clone(), 3)),
        stage: RevertStage::Failing("no".to_owned()),
    };
    let waiting = vec![service.service.clone()];
    [
        Change::Standby(data.clone(), Some(Arc::new(standby))),
        snapshot(SnapshotStage::Pending { waiting, failure: Some("no".to_owned()) }),
        snapshot(SnapshotStage::Kept { node: NodeId(5), taken: WallTime(6) }),
        Change::Revert("v".to_owned(), Some(Arc::new(revert))),
    ]
}

fn console() -> [Change; 2] {
    use crate::state::{ConsoleRecord, LoginRecord};
    let console = ConsoleRecord { host: "a.b".parse().unwrap(), allows_deploy: true };
    let login = LoginRecord { grant: grant(), approver: Some(fizz_model::TokenId(2)) };
    [
        Change::Console(Some(Arc::new(console))),
        Change::Login("ci".parse().unwrap(), Some(Arc::new(login))),
    ]
}

fn notifications() -> [Change; 4] {
    use crate::state::{
        AlertNews, ChannelFailure, ChannelRecord, DeliveryKey, DeliveryRecord, SilenceRecord,
    };
    let name = || "o".parse().unwrap();
    let channel = ChannelRecord {
        kind: "k".to_owned(),
        host: "h".to_owned(),
        created: WallTime(1),
        last_delivery: Some(WallTime(2)),
        failure: Some(ChannelFailure { reason: "no".to_owned(), retry_at: Some(WallTime(3)) }),
    };
    let delivery = DeliveryRecord {
        at: WallTime(1),
        news: AlertNews::Resolved,
        kind: "k".to_owned(),
        subject: "s".to_owned(),
        title: "t".to_owned(),
        since: WallTime(3),
        was_critical: true,
        observer: Some(NodeId(4)),
    };
    let silence = SilenceRecord { expires: WallTime(5), comment: "c".to_owned() };
    [
        Change::Channel(name(), Some(Arc::new(channel))),
        Change::Secret(SecretPath::Channel(name()), None),
        Change::Delivery(
            DeliveryKey { channel: name(), alert: "a".to_owned() },
            Some(Arc::new(delivery)),
        ),
        Change::Silence("s".to_owned(), Some(Arc::new(silence))),
    ]
}

#[test]
fn every_kind_of_record_has_a_sample_with_fixed_bytes() {
    let sampled: BTreeSet<_> =
        sample_writes().iter().map(|write| write.change.key().collection()).collect();
    assert_eq!(Vec::from_iter(sampled), crate::state::Collection::ALL);
}

#[test]
fn a_write_has_the_same_bytes_in_every_release() {
    let golden = [
        "010001820203e8070101090401036f6e65010501000a000001e43c8202ac02010804010902046167\
         65310105302e312e3001047a6f6e6501620001010973686f705f6461746102808080800406783836\
         5f363401360001070707070707070707070707070707070707070707070707070707070707070701\
         000a000001e53c010800c0000208e53c0109010105455045524d010a6404001806",
        "01010473686f7003776562820203e8070101090401027b7d0102000001027b7d0101000003010202\
         6e6f010201010801010302010102010700",
        "01020473686f70820203e807010109040101027b7d042f737276010c636f6d706f73652e79616d6c\
         08010101010377656200",
        "010409646f636b65722e696f820203e8070101090401020102090909090909090909090909090909\
         09",
        "010502820203e8070101090401070473686f7003776562040a73686f702d7765622d310300000005\
         736c6565700001040201076265636175736501010100000000000001037463705000903f01\
         01036e65740831302e302e302e32",
        "0106000a64000202820203e8070101090401",
        "01030473686f70046b657931820203e8070101090400",
        "01090473686f700406820203e807010109040107030102027b7d0103776562027b7d01020000",
        "02010a820203e8070101090401050707070707070707070707070707070707070707070707070707\
         070707070707ac0205302e332e300101730102010302\
         6e6f0201",
        "030e0b020473686f7003776562026462820203e8070101090401020102090909090909090909090909\
         09090909",
        "030c0c000473686f70036b657907820203e8070101090400",
        "03040d026369820203e8070101090401070909090909090909090909090909090909090909090909\
         090909090909090909010106\
         73686f702d2a0503ac0201",
        "05060f0003612e62820203e8070101090401010103612e6202636101090601030700010202\
         6e6f0208",
        "0506100003612e62820203e8070101090400",
        "050111820203e8070101090400",
        "0603120176820203e80701010904010100090009000101760100010102030104040\
         26e6f0506070101700173010301080000",
        "070413017601820203e807010109040101700101730302022f640101012f01050901022f72013101\
         03000104026e6f",
        "080314016f820203e8070101090401016b016801010201026e6f0103",
        "080315016f820203e8070101090400",
        "080516016f0161820203e80701010904010102016b0173017403010104",
        "0803170173820203e8070101090401050163",
        "090118820203e807010109040103612e6201",
        "090419026369820203e8070101090401070909090909090909090909090909090909090909090909\
         090909090909090909010106\
         73686f702d2a0503ac02010102",
        "0a031a016e820203e807010109040101020007070707070707070707070707070707070707070707\
         07070707070707070707030401",
        "0a031a016e820203e80701010904010102010103683a31",
        "0a041b016e04820203e807010109040101020301040100c0000201",
        "0a021c05820203e807010109040101016e01017001730a64000901016e01",
        "0b031d016e820203e8070101090401017001760102000301017601",
        "0b031d016e820203e8070101090401017001760102010173012f01",
        "0b041e017601820203e807010109040102010103026e6f0401",
        "0b051f01760102820203e807010109040101700304010001017301026e6f",
        "0b051f01760102820203e80701010904010170030401010506",
        "0b03200176820203e807010109040101012e0101760201017001730101700301026e6f",
        "0b09210176010201700173820203e807010109040103",
        "0c06220170016701820203e8070101090401040103017302010504",
        "0c052301700173820203e8070101090401010506010103010701080105060101017302",
        "0c062400c0000232820203e80701010904010101016e010170017301010203",
        "0c072500c000023202820203e8070101090401030405010606060606060102026e6f",
        "0d0326017a820203e80701010904010772666332313336010173016f020100c00002010101650101610102",
        "0d0327017a820203e8070101090400",
        "0d0328017a820203e80701010904010102030100c0000201040101630301050607026e6f",
        "0d0129820203e80701010904010101020301016b01",
        "0d022a02820203e8070101090401010602026e6f010162",
        "0e032b0170820203e807010109040101056740683a720202762a010163010164022f66010002010103",
        "0e032c0170820203e8070101090401010203010163017302010203026e6f010405",
        "0e072d056740683a72820203e80701010904010101640101680161",
        "0e072e056740683a72820203e807010109040102000101630101620001010203026e6f",
        "0e032f0170820203e80701010904010103017301720102",
        "0e03300169820203e80701010904010101017401640201010203026e6f03",
        "0e0731056740683a72820203e8070101090400",
        "0e03320170820203e8070101090400",
        "0e053301700156820203e8070101090400",
        "0f053401700167820203e807010109040101022f64",
        "0f031d016e820203e807010109040101700176010203026e6f00",
        "0f031d016e820203e8070101090401017001760102040131026e6f00",
        "0f031d016e820203e807010109040101700176010205026f6b00",
        "0f031d016e820203e80701010904010170000102020173026e6f00",
        "0f031d016e820203e80701010904010170000102060101660200",
        "10031d016e820203e8070101090401017000010207017303026e6f00",
        "10031d016e820203e80701010904010170000102080173026e6f00",
        "0f032b0170820203e807010109040101056740683a720302762a010163010164022f66010002010103",
        "0f072e056740683a72820203e8070101090401010302762a0000",
        "0f032b0170820203e807010109040101056740683a720202762a010163010164022f66060002010103",
        "10053501700406820203e807010109040107010001017308026e6f",
        "10032b0170820203e807010109040102056740683a720202762a012a016401030401016f01010163010164022f66010002010103",
        "10032b0170820203e807010109040103056740683a720202762a0171016800010105010163010164022f66010002010103",
        "1003360170820203e807010109040101016201630601",
        "10053801700156820203e8070101090400",
        "100337016c820203e8070101090401016e07",
        "10043d01700b820203e807010109040108016f01010173017401090a",
        "100139820203e807010109040101016e01690163010173016701017202",
        "10013a820203e8070101090400",
        "10093b0767726f75703a67820203e8070101090401030101017006",
        "10033c016c820203e807010109040104050505050505050505050505050505050505050505050505050505050505050501010170060708060361406201010767726f75703a6703",
        "11053e0a640002820203e8070101090401017001730203",
    ];
    let bytes: Vec<String> =
        sample_writes().iter().map(|write| hex(&encode_write(write).unwrap())).collect();
    assert_eq!(bytes, golden);
}

#[test]
fn rows_vectors_and_inventories_have_the_same_bytes_in_every_release() {
    let mut state = ClusterState::new(WriterId(1));
    let mut updates = vec![state.write_change(change(Key::Address(1), Some(1)), WallTime(300))];
    let peer_write = write(change(Key::Address(1), None));
    let peer_vector = [peer_write.dot].into_iter().collect();
    updates.extend(state.apply_write(peer_write, WallTime(300)).update());
    assert_eq!(
        hex(&state.content_hash().unwrap()),
        "0c4f04bafdf4756638502abe520e07caf26eabbff8bfe125a6abee2bbf3dabb1"
    );
    updates.push(state.write_change(change(Key::Address(1), None), WallTime(301)));
    updates.push(state.join(&peer_vector));
    updates.push(state.join(&[Dot { writer: WriterId(9), sequence: 4 }].into_iter().collect()));
    updates.push(state.collect_tombstones(&BTreeMap::new()));
    updates.push(state.take_new_writer_id(WriterId(2)));
    let rows = updates.iter().flat_map(|update| encode_rows(update).unwrap());
    let to_line = |row: super::super::Row| {
        format!("{} {}", hex(&row.key), row.value.map_or("-".to_owned(), |value| hex(&value)))
    };
    let lines: Vec<String> = rows.map(to_line).collect();
    let golden = [
        "0101 01ac0200",
        "010506000a640001010101 01ac02000001",
        "010201 0101",
        "010506000a64000101820203 01e8070101090400",
        "0101 01ad0200",
        "010506000a640001010102 01ad020002090482020300",
        "010506000a640001010101 -",
        "010506000a64000101820203 -",
        "010201 0102",
        "0103820203 01",
        "01028202 0103",
        "0103820203 -",
        "010209 0104",
        "010506000a640001010102 -",
        "01040501 0102",
        "01040509 0104",
        "0104058202 0103",
        "0100 0102",
    ];
    assert_eq!(lines, golden);
    assert_eq!(hex(&encode_vector(state.version_vector()).unwrap()), "010301020904820203");
    let _ = state.write_change(change(Key::Address(1), Some(1)), WallTime(400));
    assert_eq!(
        hex(&encode_inventory(&state.inventory()).unwrap()),
        "01040102020109048202030102010101050301020904820203"
    );
}

#[test]
fn sent_writes_round_trip() {
    for write in sample_writes() {
        assert_eq!(decode_write(&encode_write(&write).unwrap()), Ok(write));
    }
}

#[test]
fn a_newer_format_is_refused_with_a_hint() {
    let error = decode_row(&mut ClusterState::default(), &[9, 0], &[VERSION]).unwrap_err();
    assert!(error.to_string().contains("upgrade fizz"), "{error}");
    let newer = EncodingVersion::NEWEST.0 + 1;
    assert_eq!(decode_write(&[newer, 0]), Err(CodecError::Version(newer)));
}

#[test]
fn too_long_writes_are_neither_decoded_nor_sent() {
    let too_long = vec![VERSION; WRITE_BYTES_MAX + 1];
    assert_matches!(decode_write(&too_long), Err(CodecError::TooLong { .. }));
    let sealed = SealedSecret { ciphertext: too_long, fingerprint: [0; 16] };
    let too_long_write = write(Change::Secret(path(0), Some(Arc::new(sealed))));
    assert_matches!(encode_write(&too_long_write), Err(CodecError::TooLong { .. }));
}

#[test]
fn writes_with_invalid_dots_or_pasts_are_refused() {
    let valid = write(change(Key::Secret(1), None));
    let past_with_writer = [Dot { sequence: 1, ..valid.dot }].into_iter().collect();
    let too_low = Dot { sequence: 0, ..valid.dot };
    let too_high = Dot { sequence: u64::MAX, ..valid.dot };
    for invalid in [
        Write { past: past_with_writer, ..valid.clone() },
        Write { dot: too_low, ..valid.clone() },
        Write { dot: too_high, ..valid.clone() },
    ] {
        assert_matches!(
            decode_write(&encode_write(&invalid).unwrap()),
            Err(CodecError::Damaged(_))
        );
    }
    let mut with_extra_byte = encode_write(&valid).unwrap();
    with_extra_byte.push(0);
    assert!(decode_write(&with_extra_byte).is_err());
    assert!(decode_vector(&[VERSION, 2, 5, 1, 4, 1]).is_err(), "it is not sorted");
    assert!(decode_vector(&[VERSION, 2, 4, 1, 4, 1]).is_err(), "a writer has two entries");
}

proptest! {
    #[test]
    fn damaged_rows_are_refused_and_never_panic(
        key in prop::collection::vec(any::<u8>(), 0..40),
        value in prop::collection::vec(any::<u8>(), 0..80),
    ) {
        let key: Vec<u8> = [VERSION].into_iter().chain(key).collect();
        let value: Vec<u8> = [VERSION].into_iter().chain(value).collect();
        let mut state = ClusterState::default();
        if decode_row(&mut state, &key, &value).is_err() {
            prop_assert_eq!(state, ClusterState::default());
        }
    }

    #[test]
    fn arbitrary_bytes_are_refused_or_round_trip(
        bytes in prop::collection::vec(any::<u8>(), 0..120),
        changed_bytes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
        length in any::<prop::sample::Index>(),
    ) {
        let random: Vec<u8> = [VERSION].into_iter().chain(bytes).collect();
        let mut messages = vec![random];
        for write in sample_writes() {
            let mut message = encode_write(&write).unwrap();
            for (index, byte) in &changed_bytes {
                let index = index.index(message.len());
                message[index] = *byte;
            }
            messages.push(message[..=length.index(message.len())].to_vec());
            messages.push(message);
        }
        for message in messages {
            let _ = (decode_vector(&message), decode_inventory(&message), decode_dot(&message));
            if let Ok(write) = decode_write(&message) {
                let encoded = encode_write(&write).unwrap();
                prop_assert_eq!(decode_write(&encoded), Ok(write.clone()));
                let mut state = ClusterState::new(WriterId(1));
                let _ = state.apply_write(write, WallTime(1));
                let _ = state.write_change(change(Key::Secret(0), None), WallTime(1));
            }
        }
    }
}
