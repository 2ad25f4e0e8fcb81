//! Tests that a restored state has everything that users made, and no observations of machines or containers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_certificates::challenge_certificate;
use fizz_cluster::{
    gossip::{Epoch, Key, Keyring},
    secrets::{LockKeys, Vault, WrappingKeys, rewrap},
    state::{
        Availability, BackupRepository, CertificateId, Change, ClusterState, Collection,
        DataCondition, DataKey, DataKind, DataLoss, DataRecord, DeploymentRecord, DesiredState,
        EncodingVersion, GrantRecord, IpAllocation, MountedSecret, NodeRecord, Removal,
        RevisionKey, RevisionRecord, Rollout, SecretPath, ServiceRecord, Stage, Template,
        VersionVector, VolumeRecord, WriterId, decode_row, encode_rows,
    },
};
use fizz_model::{
    AccessRole, ContainerId, ContentHash, ImageId, NodeId, NodeState, ScheduledTime, SecretScope,
    ServiceKey, Slot, TemplateHash, TokenId, WallTime,
};
use fizz_node::Outcome;
use fizz_wire::{Backup, JsonText, ServiceIntent};

use super::*;

const NOW: WallTime = WallTime(1_800_000_000_000);

fn template(revision: u128) -> Template {
    Template {
        definition: format!(r#"{{"image":"web:{revision}","cpus":0.30}}"#).into(),
        base_hash: TemplateHash(revision),
        hash: TemplateHash(revision + 100),
        image: Some(ImageId("web@sha256:1".into())),
        old_resource_definitions: Some(r#"{"volumes":{"data":{"name":"x"}}}"#.into()),
    }
}

fn service(desired_state: DesiredState) -> ServiceRecord {
    ServiceRecord {
        template: template(2),
        previous: Some(Arc::new(template(1))),
        rollout: Rollout { stage: Stage::Paused, last_failure: None },
        target_nodes: BTreeMap::from([(Slot(1), NodeId(1))]),
        cron_start_time: None,
        completed_job_slots: [Slot(1)].into(),
        replicas: 3,
        desired_state,
        restart_requests: 4,
        start_requests: 5,
        grace: None,
        renew_volumes: true,
    }
}

fn node(name: &str, writer: u64, label: &str) -> Arc<NodeRecord> {
    let mut node = NodeRecord::without_machine_facts(name.parse().unwrap(), NodeState::Alive, NOW);
    node.writer = WriterId(writer);
    node.version = EncodingVersion::NEWEST.advertised_version("0.3.0");
    node.settings.labels = [("disk".to_owned(), label.to_owned())].into();
    Arc::new(node)
}

fn grant() -> GrantRecord {
    GrantRecord {
        token: TokenId(7),
        verifier: [9; 32],
        role: AccessRole::Deploy,
        projects: "shop,shop-*".parse().unwrap(),
        trusted: true,
        created: WallTime(5),
        created_by: NodeId(2),
        expires: WallTime(300),
    }
}

fn revision(version: u64) -> Change {
    let key = RevisionKey {
        project: "shop".parse().unwrap(),
        version,
        content: ContentHash(version.into()),
    };
    let record = RevisionRecord {
        created: WallTime(version),
        created_by: NodeId(1 + u128::from(version % 2)),
        returns_to: (version == 3).then_some(1),
        model: r#"{"name":"shop"}"#.into(),
        services: [("web".parse().unwrap(), template(version.into()))].into(),
    };
    Change::Revision(key, Some(Arc::new(record)))
}

/// A cluster of two nodes, with a project of three versions and one that is being removed.
fn cluster(vault: &Vault) -> ClusterState {
    let shop = "shop".parse().unwrap();
    let old = "old".parse().unwrap();
    let deployment = DeploymentRecord {
        version: 3,
        model: r#"{"name":"shop","secrets":{"password":{}}}"#.into(),
        working_dir: "/srv".into(),
        files: vec!["/srv/compose.yaml".into()],
        updated: WallTime(7),
        overlay: true,
        removal: None,
    };
    let removed = DeploymentRecord { removal: Some(Removal::default()), ..deployment.clone() };
    let key = |name: &str| ServiceKey {
        project: "shop".parse().unwrap(),
        service: name.parse().unwrap(),
    };
    let scheduled =
        ServiceRecord { cron_start_time: Some(ScheduledTime(1)), ..service(DesiredState::Run) };
    let secret = |path: SecretPath, value: &[u8]| {
        let sealed = vault.seal(&path, value).unwrap();
        Change::Secret(path, Some(Arc::new(sealed)))
    };
    let external_secret = MountedSecret::External(SecretScope::Cluster, "smtp".parse().unwrap());
    let earlier = vault.seal(&external_secret.current_path(), b"battery").unwrap();
    // This value is wrapped by one of the cluster's keys.
    let keys = Keyring::new(Epoch(1), Key::new([1; 32]));
    let keys = WrappingKeys { cluster: &keys, locks: &LockKeys::default() };
    let earlier = rewrap(keys, None, earlier);
    let login = br#"{"registry":"https://index.docker.io/v1/","username":"me","password":"p","identity_token":""}"#;
    let host: fizz_model::HostName = "shop.example.com".parse().unwrap();
    let mut changes = vec![
        Change::Node(NodeId(1), Some(node("kitchen", 1, "ssd"))),
        Change::Node(NodeId(2), Some(node("cellar", 2, "hdd"))),
        Change::Deployment(old, Some(Arc::new(removed))),
        Change::Deployment(shop, Some(Arc::new(deployment))),
        Change::Service(key("web"), Some(Arc::new(service(DesiredState::Stop)))),
        Change::Service(key("report"), Some(Arc::new(scheduled))),
        Change::Service(
            key("gone"),
            Some(Arc::new(service(DesiredState::DeleteService { volumes: false }))),
        ),
        secret(
            SecretPath::Project("shop".parse().unwrap(), "password".into()),
            b"\xffcorrect horse",
        ),
        secret(SecretPath::Registry("docker.io".into()), login),
        secret(SecretPath::JoinToken(fizz_model::TokenId(1)), b"token"),
        secret(external_secret.current_path(), b"staple"),
        Change::Secret(
            SecretPath::PastVersion(external_secret, earlier.version()),
            Some(Arc::new(earlier)),
        ),
        Change::Grant("ci".parse().unwrap(), Some(Arc::new(grant()))),
        secret(SecretPath::AcmeAccount, b"{}"),
        secret(SecretPath::Channel("ops".parse().unwrap()), b"https://example.com/topic"),
        Change::Channel("ops".parse().unwrap(), Some(Arc::new(channel()))),
        Change::Floating([192, 0, 2, 50].into(), Some(Arc::new(floating()))),
        Change::DnsProvider(host.clone(), Some(Arc::new(dns_provider(&host)))),
        secret(SecretPath::DnsProvider(host.clone()), b"token"),
        secret(
            SecretPath::Certificate(CertificateId::managed(&host)),
            challenge_certificate(&host, &[0; 32]).unwrap().as_bytes(),
        ),
    ];
    changes.extend((1..=3).map(revision));
    changes.extend(super::sources::restore(&sources(false), vault).unwrap());
    let restorer = RestoringNode {
        id: NodeId(1),
        name: "kitchen".parse().unwrap(),
        writer: WriterId(1),
        now: NOW,
    };
    changes.extend(super::single_sign_on::restore(&single_sign_on(), vault, &restorer).unwrap());
    let mut state = ClusterState::new(WriterId(1));
    drop(state.write_changes(changes, NOW));
    state
}

fn floating() -> fizz_cluster::state::FloatingRecord {
    let job =
        fizz_model::ServiceKey { project: "p".parse().unwrap(), service: "s".parse().unwrap() };
    fizz_cluster::state::FloatingRecord {
        created: NOW,
        nodes: ["kitchen".parse().unwrap()].into(),
        on_move: Some(job),
        is_routed: true,
        requested_move: None,
    }
}

#[test]
fn a_restored_cluster_has_the_floating_addresses() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let restored = restore_state(&create_backup(&cluster(&vault), &vault), &vault, 50, "kitchen");
    assert_eq!(**restored.floating_addresses().get(&[192, 0, 2, 50].into()).unwrap(), floating());
}

fn dns_provider(zone: &fizz_model::HostName) -> fizz_cluster::state::DnsProviderRecord {
    let settings = fizz_wire::DnsSettings {
        kind: "rfc2136".to_owned(),
        server: Some("ns.example.com".to_owned()),
        targets: fizz_wire::DnsTargets::Fixed,
        addresses: vec!["192.0.2.50".to_owned()],
        exclude: vec![format!("mail.{zone}")],
    };
    fizz_api::dns_settings::parse_provider(zone, &settings, "original".to_owned(), NOW).unwrap()
}

#[test]
fn a_restored_cluster_has_the_dns_providers_but_does_not_own_their_records() {
    use fizz_api::dns_settings::settings_of;
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let restored = restore_state(&create_backup(&cluster(&vault), &vault), &vault, 50, "kitchen");
    let (zone, provider) = restored.dns_providers().iter().next().unwrap();
    assert_eq!(settings_of(provider), settings_of(&dns_provider(zone)));
    assert_ne!(provider.owner, "original");
    let path = SecretPath::DnsProvider(zone.clone());
    assert_eq!(*vault.open(&path, restored.secrets().get(&path).unwrap()).unwrap(), b"token");
}

fn sources(paused: bool) -> fizz_wire::SavedSources {
    let keys = serde_json::json!({"deploy_key": "d", "host_keys": ["h"], "age_recipient": "a", "credentials": "e30="});
    serde_json::from_value(serde_json::json!({
        "projects": {
            "p": {"url": "git@h:r", "tags": "v*", "files": ["c"], "folder": "/f", "trusted": true, "paused": paused},
            "q": {"folder": "/q", "allow": ["build", "data"], "paused": paused},
        },
        "without_prereleases": ["p"],
        "token_rights": {"ci": ["data"]},
        "files": {"q": "e30="},
        "repositories": {"git@h:r": keys},
        "variables": {"p": {"A": "e30="}},
    }))
    .unwrap()
}

#[test]
fn a_restored_cluster_has_the_sources_paused() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let mut backup = create_backup(&cluster(&vault), &vault);
    backup.sources = sources(false);
    let restored = restore_state(&backup, &vault, 50, "kitchen");
    assert_eq!(create_backup(&restored, &vault).sources, sources(true));
}

fn single_sign_on() -> fizz_wire::SavedSingleSignOn {
    serde_json::from_value(serde_json::json!({
        "provider": {
            "issuer": "https://id.test/", "client_id": "fizz", "client_secret": "open sesame", "name": "Staff",
            "scopes": ["email"], "groups_claim": "roles", "roots": "pem", "ttl_ms": 1000,
        },
        "mappings": {
            "ada@shop.test": {"role": "read", "projects": ["*"]},
            "group:/shop": {"role": "deploy", "projects": ["shop"], "allow": ["build"]},
        },
    }))
    .unwrap()
}

#[test]
fn a_restored_cluster_has_the_identity_provider_and_its_mappings() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let restored = restore_state(&create_backup(&cluster(&vault), &vault), &vault, 50, "kitchen");
    assert_eq!(create_backup(&restored, &vault).sources.single_sign_on, single_sign_on());
}

fn channel() -> fizz_cluster::state::ChannelRecord {
    fizz_cluster::state::ChannelRecord {
        kind: "ntfy".to_owned(),
        host: "example.com".to_owned(),
        created: NOW,
        last_delivery: None,
        failure: None,
    }
}

#[test]
fn a_restored_cluster_has_the_channels_with_their_urls() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let restored = restore_state(&create_backup(&cluster(&vault), &vault), &vault, 50, "kitchen");
    let name = "ops".parse().unwrap();
    assert_eq!(**restored.channels().get(&name).unwrap(), channel());
    let path = SecretPath::Channel(name);
    let url = vault.open(&path, restored.secrets().get(&path).unwrap()).unwrap();
    assert_eq!(*url, b"https://example.com/topic");
}

fn create_backup(state: &ClusterState, vault: &Vault) -> Backup {
    create_backup_with(state, &BTreeMap::new(), vault)
}

fn create_backup_with(
    state: &ClusterState,
    outcomes: &BTreeMap<ServiceKey, Outcome>,
    vault: &Vault,
) -> Backup {
    let origin = Origin { cluster: "home".into(), now: NOW };
    let keys = Keyring::new(Epoch(1), Key::new([1; 32]));
    let keys = WrappingKeys { cluster: &keys, locks: &LockKeys::default() };
    let json =
        serde_json::to_vec_pretty(&collect(state, outcomes, keys, vault, origin).unwrap()).unwrap();
    Backup::read(&json).unwrap()
}

/// The state of a new cluster from a backup, as the restoring node loads it.
fn restore_state(backup: &Backup, vault: &Vault, id: u128, name: &str) -> ClusterState {
    let restorer = RestoringNode {
        id: NodeId(id),
        name: name.parse().unwrap(),
        writer: WriterId(9),
        now: NOW,
    };
    // The database has the last row of each key.
    let mut rows = BTreeMap::new();
    for update in restore(backup, vault, &restorer).unwrap() {
        rows.extend(encode_rows(&update).unwrap().into_iter().map(|row| (row.key, row.value)));
    }
    let mut state = ClusterState::new(WriterId(9));
    for (key, value) in rows {
        if let Some(value) = value {
            decode_row(&mut state, &key, &value).unwrap();
        }
    }
    state
}

#[test]
fn a_restored_cluster_has_the_same_projects_secrets_and_versions() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let original = cluster(&vault);
    let backup = create_backup(&original, &vault);
    let restored = restore_state(&backup, &vault, 50, "kitchen");
    let project = "shop".parse().unwrap();
    assert_eq!(restored.deployments().get(&project), original.deployments().get(&project));
    assert_eq!(
        restored.deployments().iter().count(),
        1,
        "a project that is being removed is not restored"
    );
    let path = SecretPath::Project(project.clone(), "password".into());
    let original_secret = original.secrets().get(&path).unwrap();
    let restored_secret = restored.secrets().get(&path).unwrap();
    assert_eq!(*vault.open(&path, restored_secret).unwrap(), b"\xffcorrect horse");
    assert_eq!(
        restored_secret.fingerprint, original_secret.fingerprint,
        "otherwise `fizz up` would treat it as changed"
    );
    assert_eq!(restored.secrets().iter().count(), 12, "tokens are not restored");
    let (_, certificate) = restored.certificates().iter().next().unwrap();
    assert_eq!(certificate.issued.as_ref().unwrap().names[0].as_str(), "shop.example.com");
    let earlier =
        restored.secrets().iter().find(|(path, _)| matches!(path, SecretPath::PastVersion(..)));
    let (path, sealed) = earlier.unwrap();
    assert!(
        original.secrets().get(path).is_some(),
        "versions of projects refer to it by this path"
    );
    assert_eq!(*vault.open(path, sealed).unwrap(), b"battery");
    let ci = restored.grants().get(&"ci".parse().unwrap());
    assert_eq!(ci.map(AsRef::as_ref), Some(&grant()), "machines keep their access");
    let history = |state: &ClusterState| -> Vec<_> {
        state
            .revisions_of(&project)
            .map(|(key, record)| (key.clone(), record.services.clone()))
            .collect()
    };
    assert_eq!(history(&restored), history(&original));
    // The restoring node's earlier id is its new one.
    let author_ids: Vec<u128> =
        restored.revisions_of(&project).map(|(_, record)| record.created_by.0).collect();
    assert_eq!(author_ids, [2, 50, 2]);
    // A backup of the restored cluster is the same, except that its schedule is suspended.
    let mut second_backup = create_backup(&restored, &vault);
    let report =
        second_backup.projects.get_mut("shop").unwrap().services.get_mut("report").unwrap();
    assert_eq!(report.intent, ServiceIntent::Stop);
    report.intent = ServiceIntent::Run;
    let text = |backup: &Backup| serde_json::to_string(&backup.projects["shop"].services).unwrap();
    assert_eq!(text(&second_backup), text(&backup));
}

#[test]
fn a_backup_restores_exactly_the_kinds_of_records_that_are_declared_as_in_backups() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let mut state = cluster(&vault);
    let mut data = DataRecord::new("shop".parse().unwrap(), DataKind::Volume, NOW);
    data.is_used = true;
    let allocation = IpAllocation::new([10, 100, 0, 2].into(), ContainerId(1));
    let changes = vec![
        Change::Data(DataKey { name: "v".into(), node: NodeId(1) }, Some(Arc::new(data))),
        Change::Volume("v".into(), Some(Arc::new(VolumeRecord::new(NodeId(1), NOW)))),
        Change::IpAllocation(allocation, Some(Arc::new(()))),
    ];
    drop(state.write_changes(changes, NOW));
    let restored = restore_state(&create_backup(&state, &vault), &vault, 50, "kitchen");
    let nothing = VersionVector::default();
    let found: BTreeSet<_> =
        restored.writes_since(&nothing).map(|write| write.change.key().collection()).collect();
    let declared = Collection::ALL.iter().copied().filter(|collection| collection.is_in_backups());
    assert_eq!(
        found,
        declared.collect(),
        "a new kind needs `collect`, `restore` and a sample here"
    );
}

#[test]
fn restored_services_start_without_containers_and_rollout_history() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let restored = restore_state(&create_backup(&cluster(&vault), &vault), &vault, 50, "attic");
    let services: Vec<_> = restored.services().iter().collect();
    let [(_, report), (_, web)] = services.as_slice() else { panic!("{services:?}") };
    let new_service = ServiceRecord {
        previous: None,
        rollout: Rollout { stage: Stage::Progressing, last_failure: None },
        target_nodes: BTreeMap::new(),
        completed_job_slots: <_>::default(),
        restart_requests: 0,
        start_requests: 1,
        renew_volumes: false,
        ..service(DesiredState::Stop)
    };
    assert_eq!(***web, new_service);
    assert_eq!(
        (report.cron_start_time, report.rollout.stage),
        (Some(ScheduledTime::from_time(NOW)), Stage::Done)
    );
    assert_eq!(restored.containers().count(), 0);
}

#[test]
fn what_has_completed_or_failed_does_not_run_in_a_restored_cluster() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let key = ServiceKey { project: "shop".parse().unwrap(), service: "seed".parse().unwrap() };
    let mut state = cluster(&vault);
    let seed = Change::Service(key.clone(), Some(Arc::new(service(DesiredState::Run))));
    drop(state.write_changes(vec![seed], NOW));

    for (has_failed, desired_state) in [(false, DesiredState::Run), (true, DesiredState::Stop)] {
        let outcome = Outcome { completed: [Slot(2)].into(), has_failed };
        let backup = create_backup_with(&state, &[(key.clone(), outcome)].into(), &vault);
        let restored = restore_state(&backup, &vault, 50, "kitchen");
        let seed = restored.services().get(&key).unwrap();
        assert_eq!(seed.completed_job_slots, [Slot(2)].into());
        assert_eq!(seed.desired_state, desired_state);
    }
}

#[test]
fn the_founder_keeps_its_labels_and_the_other_nodes_may_join() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let backup = create_backup(&cluster(&vault), &vault);
    // The restoring node is recognised by its name on another machine, and by its id under another name.
    for (id, name, label) in [(50, "kitchen", "ssd"), (2, "attic", "hdd")] {
        let restored = restore_state(&backup, &vault, id, name);
        let restorer = restored.nodes().get(&NodeId(id)).unwrap();
        assert_eq!(
            (restorer.name.as_str(), restorer.settings.labels["disk"].as_str()),
            (name, label)
        );
        assert!(restorer.is_member() && !restorer.is_placeholder_from_backup());
        let others = restored.nodes().iter().filter(|(_, node)| node.is_placeholder_from_backup());
        let others: Vec<_> = others
            .map(|(id, node)| (*id, restored.has_left(*id), node.settings.availability))
            .collect();
        let other_id = if id == 2 { 1 } else { 2 };
        assert_eq!(others, [(NodeId(other_id), true, Availability::Schedulable)]);
    }
}

#[test]
fn an_invalid_value_is_named_in_the_error() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let mut backup = create_backup(&cluster(&vault), &vault);
    backup.projects.get_mut("shop").unwrap().history[0].content = "x".into();
    let restorer =
        RestoringNode { id: NodeId(1), name: "a".parse().unwrap(), writer: WriterId(9), now: NOW };
    let error = restore(&backup, &vault, &restorer).unwrap_err();
    assert!(error.starts_with("history: `x` can't be a revision"), "{error}");
}

#[test]
fn all_used_data_is_lost_in_a_restored_cluster() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let mut state = cluster(&vault);
    let mut used = DataRecord::new("shop".parse().unwrap(), DataKind::Volume, NOW);
    let unused = used.clone();
    used.is_used = true;
    used.backup.repository = Some(BackupRepository { location: "/r".into(), id: "1".into() });
    let released = DataRecord { condition: DataCondition::Released, ..used.clone() };
    // Node 3 has been removed.
    let records =
        [("a", 1, &used), ("b", 2, &used), ("c", 3, &used), ("d", 1, &unused), ("e", 1, &released)];
    let changes = records.map(|(name, node, record)| {
        Change::Data(
            DataKey { name: name.into(), node: NodeId(node) },
            Some(Arc::new(record.clone())),
        )
    });
    drop(state.write_changes(changes.into(), NOW));
    let backup = create_backup(&state, &vault);
    // On another machine with the name of node 1, and on node 1 itself.
    for (id, loss) in [(50, DataLoss::NodeRemoved), (1, DataLoss::Missing)] {
        let restored = restore_state(&backup, &vault, id, "kitchen");
        let losses: Vec<_> = restored
            .all_data()
            .map(|(key, _)| (key.name.as_str(), restored.data_loss(key)))
            .collect();
        let removed = Some(DataLoss::NodeRemoved);
        assert_eq!(losses, [("a", Some(loss)), ("b", removed), ("c", removed)]);
        assert_eq!(restored.node_name(NodeId(1)), "kitchen");
        assert_eq!(restored.data("b", NodeId(2)).unwrap().backup, used.backup);
    }
}

#[test]
fn a_backup_of_version_3_holds_the_data_that_has_backups() {
    let vault = Vault::new(&Vault::new_identity(), "home").unwrap();
    let mut backup = create_backup(&cluster(&vault), &vault);
    backup.fizz_backup = 3;
    backup.data = None;
    let shop = backup.projects.get_mut("shop").unwrap();
    let model = r#"{"volumes": {"data": {"name": "shop_data", "x-fizz": {"backup": {}}}, "tmp": {"name": "t"}}}"#;
    let mounts = r#"{"volumes": [{"type": "volume", "source": "data"}, {"type": "volume", "source": "tmp"},
        {"type": "bind", "source": "/srv//files", "x-fizz": {"backup": {}}}, {"type": "bind", "source": "/etc"}]}"#;
    shop.model = JsonText(model.into());
    shop.services.get_mut("web").unwrap().template.definition = JsonText(mounts.into());
    let json = serde_json::to_value(&backup).unwrap();
    assert!(json.get("data").is_none());
    let restored =
        restore_state(&Backup::read(json.to_string().as_bytes()).unwrap(), &vault, 50, "attic");
    let lost = restored.all_data().filter(|(key, _)| restored.data_loss(key).is_some());
    assert_eq!(
        lost.map(|(key, _)| key.name.as_str()).collect::<Vec<_>>(),
        ["/srv/files", "shop_data"]
    );
}
