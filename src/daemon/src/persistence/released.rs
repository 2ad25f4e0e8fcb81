//! Tests that this release reads everything that earlier releases have stored and sent. `tests/released/README.md` says
//! how the files were created.

use std::{assert_matches, collections::BTreeSet, path::Path};

use fizz_cluster::{
    gossip::{
        AuthorizedSender, Epoch, Fetched, JoinRequest, JoinResponse, Packet, PacketOpener,
        SyncRequest, SyncResponse, SyncStep,
    },
    secrets::{LockKeys, StoredVault, WrappingKeys, unwrap_secret},
    state::{
        ApplyOutcome, ClusterState, EncodingVersion, GroupKey, NoticeKind, PreviewCopyStage,
        SecretPath, SourceRole, WriterId, decode_write,
    },
};
use fizz_compose::{
    decode::{DecodeMode, extended_project},
    json::to_tree,
    problem::Problems,
};
use fizz_history::{History, SIZE_MIN, Selection};
use fizz_model::{
    ContainerState, Millis, MonotonicTime, Now, ProjectName, ProjectRights, SecretScope, WallTime,
    git::GitRef,
};
use fizz_registry as registry;
use fizz_wire::{Backup, ProjectRight};
use miniz_oxide::inflate::decompress_to_vec;
use serde::de::DeserializeOwned;

use super::disk::tests::Scratch;
use crate::{identity, store::Store, stream::read_message, timekeeping};

fn released_file(file: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released");
    std::fs::read(folder.join(file)).unwrap()
}

fn inflated_file(file: &str) -> Vec<u8> {
    decompress_to_vec(&released_file(file)).unwrap()
}

/// Opens a copy of the data directory in `folder`.
fn open(scratch: &Scratch, folder: &str) -> (Store, ClusterState) {
    for key in ["node.key", "secrets.key", "member.key", "mesh.key"] {
        std::fs::write(scratch.0.join(key), released_file(&format!("{folder}/{key}"))).unwrap();
    }
    let database = inflated_file(&format!("{folder}/state.redb.deflate"));
    std::fs::write(scratch.0.join("state.redb"), database).unwrap();
    Store::open(&scratch.0, None).unwrap()
}

/// Checks that the state has every record of the first release.
fn check_records(state: &ClusterState) {
    let shop: ProjectName = "shop".parse().unwrap();
    let nodes: Vec<_> = state.nodes().iter().map(|(_, node)| node.clone()).collect();
    let names: BTreeSet<&str> = nodes.iter().map(|node| node.name.as_str()).collect();
    assert_eq!(names, BTreeSet::from(["a", "b"]));
    assert!(nodes.iter().all(|node| node.version == "0.1.0"));
    assert!(nodes.iter().any(|node| node.local_resources.contains("shop_data")));
    let deployment = state.deployments().get(&shop).unwrap();
    assert_eq!(deployment.version, 2);
    assert!(deployment.model.contains("Open from 9 to 5"), "its config");
    let services: Vec<&str> =
        state.services().iter().map(|(key, _)| key.service.as_str()).collect();
    assert_eq!(services, ["db", "web"]);
    let versions: Vec<u64> = state.revisions().iter().map(|(key, _)| key.version).collect();
    assert_eq!(versions, [1, 2]);
    assert_eq!(state.secrets().iter().count(), 2, "a token, and what the project has");
    assert_eq!(state.containers().filter(|container| container.is_healthy()).count(), 3);
    assert_eq!(state.ip_allocations().count(), 3);
}

#[test]
fn a_data_directory_of_the_first_release_opens_with_all_its_records_and_secrets() {
    let scratch = Scratch::new();
    let (store, state) = open(&scratch, "a");
    check_records(&state);
    let me = identity::load_or_create_identity(&scratch.0).unwrap().id();
    assert_eq!(state.nodes().get(&me).unwrap().name.as_str(), "a");
    let vault = identity::load_or_create_vault(&scratch.0, &store.cluster_name().unwrap()).unwrap();
    let StoredVault::Open(vault) = vault else { panic!("it is locked") };
    let path = SecretPath::Project("shop".parse().unwrap(), "password".to_owned());
    let password = vault.open(&path, state.secrets().get(&path).unwrap()).unwrap();
    assert_eq!(password.as_slice(), b"swordfish");
}

#[test]
fn datagrams_of_the_first_release_open_and_are_read() {
    let scratch = Scratch::new();
    let (store, state) = open(&scratch, "a");
    let me = identity::load_or_create_identity(&scratch.0).unwrap().id();
    let keys = store.credentials().unwrap().unwrap().keys;
    let nodes = state.nodes().iter();
    let peers: Vec<AuthorizedSender> = nodes
        .map(|(id, node)| AuthorizedSender { id: *id, epoch: Epoch(node.key_epoch) })
        .collect();
    let mut opener = PacketOpener::new(me);
    let mut kinds = BTreeSet::new();
    let bytes = inflated_file("datagrams.deflate");
    let mut rest = bytes.as_slice();
    while let Some((length, tail)) = rest.split_first_chunk::<2>() {
        let (datagram, tail) = tail.split_at(usize::from(u16::from_be_bytes(*length)));
        let (_, packet) = opener.open(datagram, &peers, &keys).unwrap();
        kinds.insert(match Packet::decode(&packet).unwrap() {
            Packet::Swim(..) => "membership",
            Packet::Broadcast(_, payload) => {
                assert!(payload.writes.iter().all(|write| decode_write(write).is_ok()));
                "broadcast"
            }
            Packet::Compare { .. } => "compare",
            Packet::CompareReply { .. } => "differ",
            Packet::Writes { .. } => "writes",
            Packet::UseStream { .. } => "use stream",
            Packet::Time { .. } => "time",
        });
        rest = tail;
    }
    assert_eq!(kinds, BTreeSet::from(["broadcast", "differ", "membership"]));
}

async fn next_message<Message: DeserializeOwned>(stream: &mut &[u8]) -> Message {
    read_message(stream, 1 << 20).await.unwrap()
}

#[tokio::test]
async fn messages_of_the_first_release_bring_a_new_node_all_that_it_has() {
    let bytes = inflated_file("messages.deflate");
    let mut stream = bytes.as_slice();
    assert_eq!(next_message::<JoinRequest>(&mut stream).await.name, "c");
    let JoinResponse::Welcome(welcome) = next_message::<JoinResponse>(&mut stream).await else {
        panic!("it was refused")
    };
    assert!(welcome.keys().is_some());
    let seen = next_message::<SyncRequest>(&mut stream).await.version_vector().unwrap();
    let mut state = ClusterState::new(WriterId(7));
    for _ in 0..2 {
        let chunk = next_message::<SyncResponse>(&mut stream).await.decode().unwrap();
        let SyncStep::Writes(writes, ..) = chunk else { panic!("some writes are missing") };
        for write in writes {
            assert_matches!(state.apply_write(write, WallTime(1)), ApplyOutcome::Applied(_));
        }
    }
    let end = next_message::<SyncResponse>(&mut stream).await.decode().unwrap();
    let SyncStep::Ended(Fetched::Full(inventory)) = end else { panic!("it has no end") };
    assert!(!state.merge_full_state(&inventory).is_empty());
    check_records(&state);
    assert_eq!(*state.version_vector(), seen);
    let last = next_message::<SyncResponse>(&mut stream).await.decode().unwrap();
    assert_eq!(last, SyncStep::Ended(Fetched::Delta(seen)));
    assert!(stream.is_empty());
    let scratch = Scratch::new();
    let (_store, stored) = open(&scratch, "a");
    assert_eq!(stored.content_hash(), state.content_hash());
}

#[test]
fn a_data_directory_of_0_2_opens_with_the_records_of_encoding_versions_3_to_6() {
    let scratch = Scratch::new();
    let (store, state) = open(&scratch, "0.2");
    assert_eq!(state.encoding_version(), EncodingVersion(6));
    let vault = identity::load_or_create_vault(&scratch.0, &store.cluster_name().unwrap()).unwrap();
    let StoredVault::Open(vault) = vault else { panic!("it is locked") };
    let path = SecretPath::External(SecretScope::Cluster, "api_key".parse().unwrap());
    let cluster = store.credentials().unwrap().unwrap().keys;
    let keys = WrappingKeys { cluster: &cluster, locks: &LockKeys::default() };
    let sealed = unwrap_secret(keys, state.secrets().get(&path).unwrap()).unwrap();
    let api_key = vault.open(&path, &sealed).unwrap();
    assert_eq!(api_key.as_slice(), b"second");
    assert_eq!(state.grants().iter().count(), 1);
    assert_eq!(state.certificates().iter().count(), 1);
    let services: Vec<&str> =
        state.services().iter().map(|(key, _)| key.service.as_str()).collect();
    assert_eq!(services, ["db", "web"]);
    let volume = state.volume("shop_data").unwrap();
    assert_eq!(volume.owner, identity::load_or_create_identity(&scratch.0).unwrap().id());
    assert_eq!(volume.standby.values().flatten().count(), 1, "a complete standby copy");
    assert_eq!(state.all_data().count(), 0);
}

#[test]
fn the_backups_of_earlier_releases_are_read_without_loss() {
    for file in ["0.2/backup.json", "0.3/backup.json", "0.5/backup.json", "0.6/backup.json"] {
        let saved = released_file(file);
        let read = serde_json::to_value(Backup::read(&saved).unwrap()).unwrap();
        assert_eq!(read, serde_json::from_slice::<serde_json::Value>(&saved).unwrap(), "{file}");
    }
}

#[tokio::test]
async fn the_image_list_of_0_2_keeps_its_names() {
    let scratch = Scratch::new();
    std::fs::write(scratch.0.join("images.json"), released_file("0.2/images.json")).unwrap();
    let images = registry::Store::open(&scratch.0).unwrap().images().await.unwrap();
    let names: Vec<String> =
        images.iter().flat_map(|image| &image.names).map(|(name, _)| name.to_string()).collect();
    assert_eq!(names, ["shop/app:1"]);
}

#[test]
fn a_data_directory_of_0_3_opens_with_the_records_of_encoding_versions_7_to_10() {
    let scratch = Scratch::new();
    let (_store, state) = open(&scratch, "0.3");
    assert_eq!(state.encoding_version(), EncodingVersion(10));
    let me = identity::load_or_create_identity(&scratch.0).unwrap().id();
    assert!(state.data("shop_data", me).unwrap().is_needed());
    assert_eq!(state.channels().iter().count(), 1);
    assert_eq!(state.silences().get(&"shop/db".to_owned()).unwrap().comment, "maintenance");
    assert_eq!(state.console().unwrap().host.to_string(), "console.test");
    assert_eq!(state.neighbours().iter().count(), 1);
    let copies = state.standby_copies(state.volume("shop_data").unwrap());
    assert_eq!(copies.filter(|copy| copy.is_ready()).count(), 1, "it may still take over");
}

#[tokio::test]
async fn the_history_of_0_3_keeps_its_events_and_its_audit_trail() {
    let scratch = Scratch::new();
    for file in ["history.db", "history.db-wal"] {
        std::fs::write(scratch.0.join(file), inflated_file(&format!("0.3/{file}.deflate")))
            .unwrap();
    }
    std::fs::write(scratch.0.join("node.key"), released_file("0.3/node.key")).unwrap();
    let me = identity::load_or_create_identity(&scratch.0).unwrap().id();
    let written = WallTime(1_798_605_300_000);
    let history = History::new(&scratch.0, me, SIZE_MIN, move || written);
    let all = || Selection::between(WallTime(0), written);
    let events = history.events(all(), usize::MAX).await.unwrap().items;
    assert!(events.iter().any(|event| event.project.as_deref() == Some("shop")));
    assert!(!history.audit(all(), usize::MAX).await.unwrap().items.is_empty());
    assert_eq!(history.problem(), None);
}

#[test]
fn a_data_directory_of_0_5_opens_with_the_records_of_encoding_versions_11_to_14() {
    let scratch = Scratch::new();
    let (_store, state) = open(&scratch, "0.5");
    assert_eq!(state.encoding_version(), EncodingVersion(14));
    let counts = [
        ("notices", state.notices().iter().count()),
        ("standby", state.standby_records().iter().count()),
        ("snapshots", state.snapshots().iter().count()),
        ("reverts", state.reverts().iter().count()),
        ("bindings", state.bindings().iter().count()),
        ("turns", state.turns().iter().count()),
        ("replicas", state.replica_requests().iter().count()),
        ("floating addresses", state.floating_addresses().iter().count()),
        ("claims", state.claims().iter().count()),
        ("DNS providers", state.dns_providers().iter().count()),
        ("DNS statuses", state.dns_statuses().iter().count()),
        ("reboots", state.reboot().iter().count()),
        ("node reboots", state.node_reboots().iter().count()),
        ("sources", state.sources().iter().count()),
        ("source statuses", state.source_statuses().iter().count()),
        ("repositories", state.repositories().iter().count()),
        ("polls", state.polls().iter().count()),
        ("failed rollouts", state.failed_rollouts().iter().count()),
        ("image checks", state.image_checks().iter().count()),
    ];
    assert!(counts.iter().all(|(_, count)| *count > 0), "{counts:?}");
}

#[test]
fn the_records_of_0_5_keep_their_meaning() {
    let scratch = Scratch::new();
    let (_store, state) = open(&scratch, "0.5");
    let me = identity::load_or_create_identity(&scratch.0).unwrap().id();
    let primaries = state.containers().filter(|container| container.is_primary());
    assert_eq!(Vec::from_iter(primaries.map(|it| it.name.to_string())), ["shop-db-1"]);

    let (_, notice) = state.notices().iter().next().unwrap();
    assert_eq!(notice.data, "shop_data");
    assert_matches!(&notice.kind, NoticeKind::StartedEmpty { target, .. } if target == "/data");

    let data = state.data("shop_data", me).unwrap();
    assert!(data.is_needed());
    assert!(data.backup.last_success.is_some());

    assert!(state.floating_addresses().get(&"10.99.2.50".parse().unwrap()).is_some());
    let source = state.sources().get(&"blog".parse().unwrap()).unwrap();
    let (url, _) = source.git.as_ref().unwrap();
    assert!(state.repositories().get(url).is_some());
}

#[test]
fn a_data_directory_of_0_6_opens_with_the_records_of_encoding_version_15() {
    let scratch = Scratch::new();
    let (_store, state) = open(&scratch, "0.6");
    assert_eq!(state.encoding_version(), EncodingVersion(15));

    let group = GroupKey { project: "shop".parse().unwrap(), group: "db".parse().unwrap() };
    assert!(state.bootstraps().get(&group).unwrap().targets.contains("/data"));

    let (_, grant) = state.grants().iter().next().unwrap();
    assert!(!grant.trusted);
    assert_eq!(grant.projects.rights(), ProjectRights { build: true, data: false });

    let source = state.sources().get(&"blog".parse().unwrap()).unwrap();
    assert!(!source.is_trusted);
    assert_eq!(source.rights, ProjectRights { build: true, data: true });
    let (url, reference) = source.git.as_ref().unwrap();
    assert_eq!(*reference, GitRef::Releases("v*".to_owned()));
    let head = &state.polls().get(url).unwrap().heads[reference];
    assert_eq!(head.as_deref(), Some("4a6aca4d37c6b7613d65dec992af5cfbd247ffb6"));

    let notices: Vec<_> = state.notices().iter().map(|(_, notice)| &notice.kind).collect();
    let cause = "shop-worker-1: pre_stop hook `sh -c echo no successor; exit 3` exited with status 3: no successor";
    let service = "worker".parse().unwrap();
    assert!(notices.contains(&&NoticeKind::HookFailed { service, cause: cause.to_owned() }));
    let paths = vec!["/srv/fizz/blog/content/site.ini".to_owned()];
    assert!(notices.contains(&&NoticeKind::FilesKept { paths, count: 1 }));
}

#[test]
fn the_texts_in_the_records_of_0_6_keep_their_meaning() {
    let scratch = Scratch::new();
    let (_store, state) = open(&scratch, "0.6");
    let web = state.containers().find(|it| it.name.to_string() == "shop-web-1").unwrap();
    assert_eq!(web.state, ContainerState::Stopped);
    assert!(web.was_stopped_outside());

    let node = state.nodes().get(&web.node).unwrap();
    assert!(node.local_resources.contains("device/fizz.internal/network=proxy"));

    let definition = &state.services().get(&web.service).unwrap().template.definition;
    assert!(definition.contains(r#""engine_networks":["proxy"]"#), "{definition}");
    let deployment = state.deployments().get(&web.service.project).unwrap();
    let mut model: serde_json::Value = deployment.model.parse().unwrap();
    model["services"]["web"] = definition.parse().unwrap();
    let project =
        extended_project(&to_tree(&model), &mut Problems::default(), DecodeMode::Stored).unwrap();
    let extension = project.extension.of(&web.service.service);
    assert!(extension.engine_networks.iter().eq(["proxy"]));
    let monitor = extension.monitor.as_ref().unwrap();
    assert_eq!((monitor.interval, monitor.retries), (Millis::from_secs(60), 2));
}

#[test]
fn the_backup_of_0_6_has_the_additions_of_version_9() {
    let backup = Backup::read(&released_file("0.6/backup.json")).unwrap();
    assert_eq!(backup.fizz_backup, 9);
    let sources = &backup.sources;
    assert_eq!(sources.projects["blog"].allow, [ProjectRight::Build, ProjectRight::Data]);
    assert_eq!(sources.without_prereleases, ["blog"]);
    assert_eq!(sources.token_rights["ada"], [ProjectRight::Build]);
    assert_eq!(sources.variables["blog"]["./local.conf"].0.as_slice(), b"debug = off\n");
    assert!(sources.files["wiki"].0.ends_with(b"\0wiki.env\0LANGUAGE=en\n"));
}

#[test]
fn a_data_directory_of_0_7_opens_with_the_records_of_encoding_version_16() {
    let scratch = Scratch::new();
    let (_store, state) = open(&scratch, "0.7");
    assert_eq!(state.encoding_version(), EncodingVersion::FLOOR);
    assert!(state.members().all(|(_, member)| member.check_floor().is_ok()));

    let shop: ProjectName = "shop".parse().unwrap();
    let preview: ProjectName = "shop-f-search-e0ce40d1".parse().unwrap();
    assert!(state.watches().iter().any(|(key, watch)| key.project == shop && watch.is_complete));
    assert!(
        state.branches().get(&shop).unwrap().branches["f/search"].commit.starts_with("8d6092a")
    );
    assert_matches!(&state.sources().get(&shop).unwrap().role, SourceRole::Parent(it) if it.branches == "f/*");
    assert_matches!(&state.sources().get(&preview).unwrap().role, SourceRole::Preview(it) if it.parent == shop);
    let (key, copy) = state.preview_copies().iter().next().unwrap();
    assert_eq!((&key.project, &copy.origin.project), (&preview, &shop));
    assert_matches!(copy.stage, PreviewCopyStage::Done { .. });

    assert!(state.people().iter().any(|(_, person)| person.name == "root"));
    let provider = state.identity_provider().unwrap();
    assert_eq!((provider.name.as_str(), provider.client_id.as_str()), ("Gitea", "console"));
    let (whom, mapping) = state.mappings().iter().next().unwrap();
    assert_eq!(whom.to_string(), "group:web");
    let (_, login) = state.provider_logins().iter().next().unwrap();
    assert_eq!(login.person.to_string(), "grace@shop.test");
    assert_eq!((login.provider, login.mappings[whom]), (provider.edition, mapping.edition));
}

#[test]
fn the_services_of_0_7_are_decoded_with_their_new_keys() {
    let scratch = Scratch::new();
    let (_store, state) = open(&scratch, "0.7");
    let extension_of = |project: &str, service: &str| {
        let name: ProjectName = project.parse().unwrap();
        let mut model: serde_json::Value =
            state.deployments().get(&name).unwrap().model.parse().unwrap();
        for (key, record) in state.services_of(&name) {
            model["services"][key.service.as_str()] = record.template.definition.parse().unwrap();
        }
        let mut problems = Problems::default();
        let project = extended_project(&to_tree(&model), &mut problems, DecodeMode::Stored);
        assert!(!problems.has_errors(), "{problems}");
        project.unwrap().extension.of(&service.parse().unwrap()).clone()
    };
    let web = extension_of("shop", "web");
    assert_eq!(web.error_page.as_deref(), Some("sorry"));
    assert!(web.mask.is_some());
    let db = extension_of("db", "db");
    assert!(db.is_name_of_primary && db.monitor.as_ref().unwrap().has_measurements);
}

#[test]
fn the_backup_of_0_7_is_read_without_loss() {
    let saved = inflated_file("0.7/backup.json.deflate");
    let backup = Backup::read(&saved).unwrap();
    assert_eq!(backup.fizz_backup, 10);
    assert_eq!(backup.sources.preview_variables["shop"]["MODE"].0.as_slice(), b"preview");
    assert!(backup.sources.single_sign_on.mappings.contains_key("group:web"));
    let read = serde_json::to_value(backup).unwrap();
    assert!(read == serde_json::from_slice::<serde_json::Value>(&saved).unwrap());
}

#[test]
fn the_proven_time_of_0_7_is_continued() {
    let scratch = Scratch::new();
    std::fs::write(scratch.0.join("proven-time.json"), released_file("0.7/proven-time.json"))
        .unwrap();
    let now = Now { monotonic: MonotonicTime(5), wall: WallTime(1_900_000_000_000) };
    assert_eq!(timekeeping::load(&scratch.0, now).for_deletions(now), WallTime(1_799_565_013_019));
}
