//! Registries in one process, connected by pipes that count bytes and can break, stall or corrupt them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use fizz_io::lock;
use fizz_model::NodeId;
use futures_util::future::{BoxFuture, join_all};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, DuplexStream, copy, duplex, split},
    sync::watch,
    task::JoinSet,
};

use super::{PeerStream, Peers};
use crate::{
    Digest, Registry, RegistryError,
    testing::{TestStore, noise},
};

const MIB: usize = 1 << 20;

/// What happens once a node has sent a number of bytes.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// Its streams break, and it takes no new ones.
    Death,
    /// That stream breaks.
    Break,
    /// Its streams stay open and silent, until the fault is removed.
    Stall,
    /// One byte changes.
    Corruption,
}

#[derive(Default)]
struct Network {
    registries: Mutex<Vec<Registry>>,
    /// The bytes that each node has sent on the streams that it serves.
    sent: Mutex<BTreeMap<usize, usize>>,
    faults: Mutex<BTreeMap<usize, (usize, Fault)>>,
    /// A node that is reachable only once node 0 has sent a mebibyte.
    reserve: Mutex<Option<usize>>,
    /// How many of the next connections are refused.
    refusals: Mutex<usize>,
    /// Whether any stream has stalled.
    has_stalled: watch::Sender<bool>,
    resumed: watch::Sender<bool>,
    tasks: Mutex<JoinSet<()>>,
}

impl Network {
    fn sent(&self, node: usize) -> usize {
        lock(&self.sent).get(&node).copied().unwrap_or(0)
    }

    fn due_fault(&self, node: usize) -> Option<Fault> {
        let sent = self.sent(node);
        let mut faults = lock(&self.faults);
        let (_, fault) = faults.get(&node).copied().filter(|(after, _)| sent >= *after)?;
        if matches!(fault, Fault::Break | Fault::Corruption) {
            faults.remove(&node);
        }
        Some(fault)
    }

    /// Carries the bytes of one stream to the node that serves it, and back.
    async fn carry(&self, node: usize, client: DuplexStream, server: DuplexStream) {
        let (mut from_client, mut to_client) = split(client);
        let (mut from_server, mut to_server) = split(server);
        let replies = async {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(count @ 1..) = from_server.read(&mut buffer).await {
                match self.due_fault(node) {
                    Some(Fault::Death | Fault::Break) => return,
                    Some(Fault::Stall) => {
                        self.has_stalled.send_replace(true);
                        self.resumed.subscribe().wait_for(|resumed| *resumed).await.unwrap();
                    }
                    Some(Fault::Corruption) => buffer[count - 1] ^= 1,
                    None => {}
                }
                *lock(&self.sent).entry(node).or_default() += count;
                if to_client.write_all(&buffer[..count]).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = replies => {}
            _ = copy(&mut from_client, &mut to_server) => {}
        }
    }
}

struct Member {
    me: usize,
    count: usize,
    network: Weak<Network>,
}

impl Peers for Member {
    fn me(&self) -> NodeId {
        NodeId(self.me as u128)
    }

    fn reachable(&self) -> Vec<NodeId> {
        let network = self.network.upgrade().unwrap();
        let hidden = if network.sent(0) < MIB { *lock(&network.reserve) } else { None };
        let nodes = (0..self.count).filter(|node| *node != self.me && Some(*node) != hidden);
        nodes.map(|node| NodeId(node as u128)).collect()
    }

    fn connect(&self, node: NodeId) -> BoxFuture<'static, Result<PeerStream, String>> {
        let network = self.network.upgrade().unwrap();
        let node = node.0 as usize;
        if let refusals @ 1.. = &mut *lock(&network.refusals) {
            *refusals -= 1;
            return Box::pin(async { Err("it is busy".to_owned()) });
        }
        let (client, near) = duplex(64 << 10);
        let (far, server) = duplex(64 << 10);
        let registry = lock(&network.registries)[node].clone();
        let carrier = network.clone();
        lock(&network.tasks).spawn(async move {
            tokio::join!(registry.serve_peer(Box::new(server)), carrier.carry(node, near, far));
        });
        Box::pin(async { Ok(Box::new(client) as PeerStream) })
    }
}

struct Cluster {
    network: Arc<Network>,
    nodes: Vec<Registry>,
    stores: Vec<TestStore>,
}

impl Cluster {
    fn new(count: usize) -> Self {
        let network = Arc::new(Network::default());
        let stores: Vec<TestStore> = (0..count).map(|_| TestStore::new()).collect();
        let registry = |(me, store): (usize, &TestStore)| {
            let member = Member { me, count, network: Arc::downgrade(&network) };
            Registry::new((**store).clone(), Arc::new(member))
        };
        let nodes: Vec<Registry> = stores.iter().enumerate().map(registry).collect();
        lock(&network.registries).clone_from(&nodes);
        Self { network, nodes, stores }
    }

    fn add_image(&self, holders: &[usize], layers: &[&[u8]]) -> Digest {
        let digests = holders.iter().map(|node| self.stores[*node].add_image("amd64", layers));
        digests.collect::<BTreeSet<_>>().pop_first().unwrap()
    }

    /// Lets a node fail once it has sent this many further bytes.
    fn inject(&self, node: usize, bytes: usize, fault: Fault) {
        lock(&self.network.faults).insert(node, (self.network.sent(node) + bytes, fault));
    }

    /// Fetches an image on these nodes at once, and checks the content of all their blobs.
    async fn fetch(&self, nodes: impl IntoIterator<Item = usize>, image: &Digest) {
        let fetch = async |node: usize| {
            self.nodes[node].fetch_image(image).await.unwrap();
            let store = &self.stores[node];
            assert!(store.image(image).await.unwrap().unwrap().is_complete);
            for entry in std::fs::read_dir(store.directory.join("blobs")).unwrap() {
                let path = entry.unwrap().path();
                assert_eq!(store.blob_path(&Digest::of(&std::fs::read(&path).unwrap())), path);
            }
        };
        join_all(nodes.into_iter().map(fetch)).await;
    }

    fn received(&self, node: usize) -> usize {
        self.nodes[node].transferred().received_bytes as usize
    }

    async fn stalled(&self) {
        self.network.has_stalled.subscribe().wait_for(|stalled| *stalled).await.unwrap();
    }

    async fn size(&self, image: &Digest) -> usize {
        self.stores[0].image(image).await.unwrap().unwrap().size_bytes as usize
    }
}

/// Three nodes, of which 0 and 1 have an image of one layer. The transfer of that layer begins at node 0.
fn two_holders() -> (Cluster, Digest) {
    let cluster = Cluster::new(3);
    let image = cluster.add_image(&[0, 1], &[&noise(1, 4 * MIB)]);
    *lock(&cluster.network.reserve) = Some(1);
    (cluster, image)
}

#[tokio::test(flavor = "multi_thread")]
async fn ten_nodes_take_an_image_at_once_and_no_node_sends_it_more_than_twice() {
    let layers = [noise(1, 4 * MIB), noise(2, MIB), noise(3, MIB), noise(4, 1000), vec![]];
    for count in [1, layers.len()] {
        let cluster = Cluster::new(11);
        let layers: Vec<&[u8]> = layers[..count].iter().map(Vec::as_slice).collect();
        let image = cluster.add_image(&[0], &layers);
        cluster.fetch(1..11, &image).await;
        let size = cluster.size(&image).await;
        for node in 0..11 {
            let sent = cluster.network.sent(node);
            assert!(sent * 10 <= size * 25, "node {node} has sent {sent} bytes of {size}");
            assert_eq!(cluster.received(node), if node == 0 { 0 } else { size });
        }
        assert_eq!(cluster.nodes[0].transferred().sent_bytes as usize, 2 * size);
    }
}

#[tokio::test]
async fn of_a_changed_image_only_the_changed_layer_is_sent() {
    let cluster = Cluster::new(3);
    let base = noise(1, 4 * MIB);
    let changed = noise(3, MIB);
    cluster.fetch([1], &cluster.add_image(&[0], &[&base, &noise(2, MIB)])).await;
    let before = cluster.network.sent(0) + cluster.network.sent(2);
    cluster.fetch([1], &cluster.add_image(&[0], &[&base, &changed])).await;
    let sent = cluster.network.sent(0) + cluster.network.sent(2) - before;
    assert!((MIB..=MIB * 105 / 100).contains(&sent), "{sent}");
}

#[tokio::test]
async fn an_index_is_fetched_with_all_platforms_and_passed_on_after_its_builder_died() {
    let cluster = Cluster::new(3);
    let store = &cluster.stores[0];
    let index =
        store.add_index(&[&store.add_image("amd64", &[b"a"]), &store.add_image("arm64", &[b"b"])]);
    cluster.fetch([1], &index).await;
    cluster.inject(0, 0, Fault::Death);
    cluster.fetch([2], &index).await;
    let [image] = cluster.stores[2].images().await.unwrap().try_into().unwrap();
    assert_eq!(image.platforms, ["linux/amd64", "linux/arm64"]);
}

/// The clock is paused, so a stall takes no time. It does not advance while a thread works on a file.
#[tokio::test(start_paused = true)]
async fn a_broken_or_stalled_transfer_goes_on_at_another_node_from_its_offset() {
    for fault in [Fault::Death, Fault::Stall] {
        let (cluster, image) = two_holders();
        cluster.inject(0, 2 * MIB, fault);
        cluster.fetch([2], &image).await;
        assert!(cluster.network.sent(0) >= 2 * MIB, "{fault:?}");
        assert_eq!(cluster.received(2), cluster.size(&image).await, "{fault:?}");
    }
}

#[tokio::test]
async fn a_broken_transfer_goes_on_at_the_same_node_if_no_other_has_the_blob() {
    let cluster = Cluster::new(3);
    let image = cluster.add_image(&[0], &[&noise(1, 2 * MIB)]);
    cluster.inject(0, MIB, Fault::Break);
    cluster.fetch([1], &image).await;
    assert_eq!(cluster.received(1), cluster.size(&image).await);
}

#[tokio::test(start_paused = true)]
async fn all_nodes_get_an_image_though_a_holder_or_a_forwarder_fails_in_the_middle() {
    let layer = noise(1, 2 * MIB);
    for fault in [Fault::Death, Fault::Stall, Fault::Corruption] {
        for failing in [vec![0], vec![1, 2, 3]] {
            let cluster = Cluster::new(8);
            let image = cluster.add_image(&[0, 7], &[&layer]);
            failing.iter().for_each(|node| cluster.inject(*node, MIB, fault));
            cluster.fetch(1..7, &image).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn when_the_only_holder_dies_all_fetches_end_and_name_it() {
    let cluster = Cluster::new(6);
    let layer = noise(1, 4 * MIB);
    let image = cluster.add_image(&[0], &[&layer]);
    cluster.inject(0, 2 * MIB, Fault::Death);
    for result in join_all(cluster.nodes[1..].iter().map(|node| node.fetch_image(&image))).await {
        let Err(RegistryError::Unavailable { digest, asked, failed }) = result else {
            panic!("{result:?}")
        };
        assert_eq!((digest, asked.len(), failed[0].0), (Digest::of(&layer), 5, NodeId(0)));
    }
    assert!(!cluster.stores[1].image(&image).await.unwrap().unwrap().is_complete);
    assert_eq!(cluster.stores[1].count("partial"), 0);
}

#[tokio::test]
async fn an_unknown_image_is_unavailable_at_once() {
    let cluster = Cluster::new(3);
    let result = cluster.nodes[0].fetch_image(&Digest::of(b"unknown")).await;
    let Err(RegistryError::Unavailable { asked, failed, .. }) = result else {
        panic!("{result:?}")
    };
    assert_eq!((asked, failed), (vec![NodeId(1), NodeId(2)], vec![]));
    assert_eq!(cluster.stores[0].images().await.unwrap(), []);
}

#[tokio::test]
async fn corrupt_bytes_never_enter_the_store() {
    let cluster = Cluster::new(2);
    let layer = noise(1, 2 * MIB);
    let image = cluster.add_image(&[0], &[&layer]);
    cluster.inject(0, MIB, Fault::Corruption);
    let result = cluster.nodes[1].fetch_image(&image).await;
    let Err(RegistryError::Unavailable { failed, .. }) = result else { panic!("{result:?}") };
    assert!(failed[0].1.contains("does not match the digest"), "{failed:?}");
    assert!(!cluster.stores[1].blob_path(&Digest::of(&layer)).exists());
    cluster.fetch([1], &image).await;
}

#[tokio::test]
async fn a_blob_that_is_corrupt_on_disk_is_removed_there_and_fetched_again() {
    let (cluster, image) = two_holders();
    let layer = Digest::of(&noise(1, 4 * MIB));
    cluster.stores[0].corrupt(&layer);
    cluster.fetch([2], &image).await;
    assert!(!cluster.stores[0].blob_path(&layer).exists());
    cluster.fetch([0], &image).await;

    std::fs::write(cluster.stores[2].blob_path(&layer), b"cut short").unwrap();
    cluster.stores[2].corrupt(&image);
    cluster.fetch([2], &image).await;
}

#[tokio::test(start_paused = true)]
async fn concurrent_fetches_share_a_transfer_that_outlives_the_first_of_them() {
    let cluster = Cluster::new(2);
    let image = cluster.add_image(&[0], &[&noise(1, 4 * MIB)]);
    cluster.inject(0, 2 * MIB, Fault::Stall);
    let mut first = Box::pin(cluster.nodes[1].fetch_image(&image));
    let mut others = Box::pin(cluster.fetch([1, 1], &image));
    tokio::select! {
        result = &mut first => panic!("{result:?}"),
        () = cluster.stalled() => {}
    }
    // The paused clock advances only once all fetches wait.
    let all_arrived = tokio::time::sleep(Duration::from_millis(1));
    tokio::select! {
        _ = async { tokio::join!(&mut first, &mut others) } => panic!("the transfer has not stalled"),
        () = all_arrived => {}
    }
    drop(first);
    cluster.network.resumed.send_replace(true);
    others.await;
    assert_eq!(cluster.received(1), cluster.size(&image).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collection_leaves_a_fetch_in_progress_alone() {
    let cluster = Cluster::new(2);
    let layers: Vec<Vec<u8>> = (0..12).map(|seed| noise(seed, 100_000)).collect();
    let image = cluster.add_image(&[0], &layers.iter().map(Vec::as_slice).collect::<Vec<_>>());
    let collect = async {
        loop {
            cluster.stores[1].collect_garbage(&BTreeSet::new(), Duration::ZERO).await.unwrap();
        }
    };
    tokio::select! {
        result = cluster.nodes[1].fetch_image(&image) => result.unwrap(),
        _ = collect => {}
    }
    assert_eq!(cluster.received(1), cluster.size(&image).await);
}

#[tokio::test]
async fn a_complete_image_is_fetched_though_nothing_can_be_written() {
    let cluster = Cluster::new(1);
    let image = cluster.add_image(&[0], &[b"layer"]);
    let used = cluster.stores[0].image(&image).await.unwrap().unwrap().used;
    std::fs::remove_dir(cluster.stores[0].directory.join("partial")).unwrap();
    // A directory takes the name of the list's temporary file.
    std::fs::create_dir(cluster.stores[0].directory.join("images.json.new")).unwrap();
    // The list is written only once the time of use would change.
    while cluster.stores[0].touch(&image).await.is_ok() {}
    cluster.fetch([0], &image).await;
    assert_eq!(cluster.stores[0].image(&image).await.unwrap().unwrap().used, used);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_refuses_a_connection_is_tried_three_times() {
    let cluster = Cluster::new(2);
    let image = cluster.add_image(&[0], &[b"layer"]);
    *lock(&cluster.network.refusals) = 5;
    let result = cluster.nodes[1].fetch_image(&image).await;
    let Err(RegistryError::Unavailable { failed, .. }) = result else { panic!("{result:?}") };
    assert_eq!(failed, [(NodeId(0), "it is busy".to_owned())]);
    cluster.fetch([1], &image).await;
}
