//! Finds a node from which this one can download a blob of an image.
//!
//! *Holders*, the nodes that have sent other blobs of the image, are asked first. Then the other nodes are *probed*:
//! asked whether they have the blob. The order is a hash of the blob and both node ids, which spreads the load.
//!
//! A busy node answers with a *referral*: the nodes that it sends the blob to. Those are asked next, and wait
//! a moment before they answer if their own download has only just started. If none of them sends the blob, the busy
//! node is asked again, and must then send the blob itself.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Mutex,
    time::Duration,
};

use fizz_io::lock;
use fizz_model::NodeId;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};

use super::wire::{Method, PeerStream, Peers, Reply, Request};
use crate::{Digest, error::RegistryError};

/// How many nodes are probed at once, so that one that hangs delays nothing.
const PROBES_MAX: usize = 4;

/// How long a node may take from the connection to its reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);

/// The pauses before a refused connection is tried again. A node refuses streams while too many handshakes are under
/// way, as when a large cluster asks it for one image.
const CONNECT_PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(400)];

/// A connection that takes longer to fail was not refused, and is not tried again.
const REFUSAL_TIME_MAX: Duration = Duration::from_secs(1);

/// The nodes that have sent blobs of one image.
pub(super) type Holders = Mutex<BTreeSet<NodeId>>;

/// A node that is sending a blob to this node.
pub(super) struct Source {
    pub(super) node: NodeId,
    pub(super) stream: PeerStream,
    /// The size of the whole blob.
    pub(super) size: u64,
}

/// The search for one blob. It lasts across broken transfers, and remembers which nodes have failed.
pub(super) struct Search<'a> {
    peers: &'a dyn Peers,
    digest: &'a Digest,
    holders: &'a Holders,
    asked: BTreeSet<NodeId>,
    /// The last failure of each node.
    failed: BTreeMap<NodeId, String>,
    /// The nodes that are not asked again.
    excluded: BTreeSet<NodeId>,
    /// The nodes whose transfers broke after some bytes. They are asked again once no other node is left.
    deferred: BTreeSet<NodeId>,
}

impl<'a> Search<'a> {
    pub(super) fn new(peers: &'a dyn Peers, digest: &'a Digest, holders: &'a Holders) -> Self {
        let (asked, excluded, deferred) = Default::default();
        Self { peers, digest, holders, asked, failed: BTreeMap::new(), excluded, deferred }
    }

    /// Notes that a node has failed, and is not to be asked again.
    pub(super) fn exclude(&mut self, node: NodeId, why: String) {
        self.excluded.insert(node);
        self.deprioritize(node, why);
    }

    /// Notes that a node has failed, and is to be asked last.
    pub(super) fn deprioritize(&mut self, node: NodeId, why: String) {
        lock(self.holders).remove(&node);
        self.deferred.insert(node);
        self.failed.insert(node, why);
    }

    pub(super) fn unavailable(&self) -> RegistryError {
        RegistryError::Unavailable {
            digest: self.digest.clone(),
            asked: self.asked.iter().copied().collect(),
            failed: self.failed.clone().into_iter().collect(),
        }
    }

    /// Finds a node that sends the blob from this offset. Each node gets each kind of request once at most.
    pub(super) async fn find(&mut self, offset: u64) -> Option<Source> {
        let mut nodes = self.peers.reachable();
        nodes.retain(|node| !self.excluded.contains(node));
        nodes.sort_by_cached_key(|node| self.rank(*node));
        let (mut last, nodes): (Vec<_>, Vec<_>) =
            nodes.into_iter().partition(|node| self.deferred.contains(node));
        let known = lock(self.holders).clone();
        let (known, mut unprobed): (Vec<_>, Vec<_>) =
            nodes.iter().partition(|node| known.contains(node));
        let mut queue: VecDeque<_> = known.into_iter().map(|node| (node, Method::Get)).collect();
        let mut referred = BTreeSet::new();
        let mut busy = Vec::new();
        // Order of preference: holders and referred nodes (`queue`), nodes that answered with a referral (`busy`),
        // nodes that a probe finds, and nodes whose transfer broke earlier (`last`).
        loop {
            let (node, method) = if let Some(next) = queue.pop_front() {
                next
            } else if let Some(node) = busy.pop() {
                (node, Method::GetNoReferral)
            } else if let Some(node) = self.probe(&mut unprobed, offset).await {
                (node, Method::Get)
            } else {
                (last.pop()?, Method::GetNoReferral)
            };
            if self.excluded.contains(&node) {
                continue;
            }
            self.asked.insert(node);
            match ask(self.peers, node, self.request(method, offset)).await {
                Ok((Reply::Found { size }, stream)) => {
                    lock(self.holders).insert(node);
                    return Some(Source { node, stream, size });
                }
                Ok((Reply::Referral(receivers), _)) if method != Method::GetNoReferral => {
                    busy.push(node);
                    // Referred nodes go to the front, so the search descends the distribution tree depth-first.
                    // Each searching node ranks them differently, which balances the tree.
                    for next in nodes.iter().rev().filter(|node| receivers.contains(node)) {
                        if referred.insert(*next) {
                            queue.push_front((*next, Method::GetAfterReferral));
                        }
                    }
                }
                Ok((Reply::Missing | Reply::Referral(_), _)) => {}
                Err(why) => self.exclude(node, why),
            }
        }
    }

    /// Probes nodes until one has the blob, and removes those that have answered from the list.
    async fn probe(&mut self, nodes: &mut Vec<NodeId>, offset: u64) -> Option<NodeId> {
        nodes.retain(|node| !self.excluded.contains(node));
        let peers = self.peers;
        let request = self.request(Method::Probe, offset);
        let probes = stream::iter(nodes.clone()).map(move |node| {
            let request = request.clone();
            async move { (node, ask(peers, node, request).await.map(|(reply, _)| reply)) }
        });
        let mut replies = probes.buffer_unordered(PROBES_MAX);
        while let Some((node, reply)) = replies.next().await {
            nodes.retain(|other| *other != node);
            self.asked.insert(node);
            match reply {
                Ok(Reply::Found { .. }) => return Some(node),
                Ok(Reply::Missing | Reply::Referral(_)) => {}
                Err(why) => self.exclude(node, why),
            }
        }
        None
    }

    fn request(&self, method: Method, offset: u64) -> Request {
        Request { method, from: self.peers.me(), digest: self.digest.clone(), offset }
    }

    fn rank(&self, node: NodeId) -> Digest {
        let ids = [self.peers.me().0.to_be_bytes(), node.0.to_be_bytes()];
        Digest::of(&[&self.digest.0.0, ids.as_flattened()].concat())
    }
}

async fn ask(
    peers: &dyn Peers,
    node: NodeId,
    request: Request,
) -> Result<(Reply, PeerStream), String> {
    let exchange = async {
        let mut stream = connect(peers, node).await?;
        request.write(&mut stream).await.map_err(|why| why.to_string())?;
        let reply = Reply::read(&mut stream).await.map_err(|why| format!("no reply: {why}"))?;
        Ok((reply, stream))
    };
    timeout(REPLY_TIMEOUT, exchange)
        .await
        .map_err(|_| format!("no reply within {} s", REPLY_TIMEOUT.as_secs()))?
}

async fn connect(peers: &dyn Peers, node: NodeId) -> Result<PeerStream, String> {
    for pause in CONNECT_PAUSES {
        let start = Instant::now();
        match peers.connect(node).await {
            Err(_) if start.elapsed() < REFUSAL_TIME_MAX => sleep(pause).await,
            result => return result,
        }
    }
    peers.connect(node).await
}
