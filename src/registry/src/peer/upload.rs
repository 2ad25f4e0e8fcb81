//! Answers other nodes' requests for the blobs of images.
//!
//! A node sends a blob to two *receivers* at a time. Further nodes get a *referral*: they are told to ask those two,
//! which forward the blob while they still receive it. So the nodes that want a blob form a distribution tree. A node
//! serves more than two only if its referrals have led nowhere.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use fizz_io::lock;
use fizz_model::NodeId;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Semaphore,
    time::{Instant, timeout},
};
use tracing::debug;

use super::{
    download::Downloads,
    wire::{Method, PeerStream, Reply, Request, send, unless_stalled},
};
use crate::{
    Digest,
    error::RegistryError,
    store::{BlobReader, Store},
};

/// The number of receivers of a blob at which further nodes get a referral.
const FANOUT: usize = 2;

/// How long a node that has received a blob still counts as its receiver.
const REFERRAL_TTL: Duration = Duration::from_secs(60);

/// The maximum number of remembered receivers, of all blobs together.
const RECEIVERS_MAX: usize = 4096;

/// The maximum number of requests that are answered at once. Further ones wait.
const REQUESTS_MAX: usize = 128;

/// How long a referred request waits for this node's own download to pass the offset.
const REFERRED_WAIT: Duration = Duration::from_secs(5);

pub(crate) struct Uploads {
    store: Store,
    downloads: Arc<Downloads>,
    /// The receivers of blobs, each with the time at which its transfer has finished.
    receivers: Mutex<BTreeMap<(Digest, NodeId), Option<Instant>>>,
    requests: Semaphore,
    sent_bytes: AtomicU64,
}

impl Uploads {
    pub(crate) fn new(store: Store, downloads: Arc<Downloads>) -> Self {
        let receivers = Mutex::default();
        let requests = Semaphore::new(REQUESTS_MAX);
        Self { store, downloads, receivers, requests, sent_bytes: AtomicU64::new(0) }
    }

    pub(crate) fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    pub(crate) async fn serve(&self, mut stream: PeerStream) {
        let served = async {
            let request = unless_stalled(Request::read(&mut stream)).await?;
            let permit = unless_stalled(async { Ok(self.requests.acquire().await) }).await?;
            self.answer(&request, &mut stream).await?;
            drop(permit);
            // The other side closes once it has read everything. Until then the stream must stay.
            unless_stalled(stream.shutdown()).await?;
            unless_stalled(stream.read(&mut [0])).await
        };
        if let Err(why) = served.await {
            debug!(%why, "a node's request for a blob failed");
        }
    }

    async fn answer(&self, request: &Request, stream: &mut PeerStream) -> io::Result<()> {
        let Some(mut reader) = self.open(request).await.map_err(io::Error::other)? else {
            return Reply::Missing.write(stream).await;
        };
        let found = Reply::Found { size: reader.size() };
        if request.method == Method::Probe {
            return found.write(stream).await;
        }
        let mut receiver_guard = match self.admit(request) {
            Ok(receiver_guard) => receiver_guard,
            Err(receivers) => return Reply::Referral(receivers).write(stream).await,
        };
        found.write(stream).await?;
        while let Some(chunk) =
            unless_stalled(async { reader.next().await.map_err(io::Error::other) }).await?
        {
            self.sent_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            send(stream, &chunk).await?;
        }
        receiver_guard.is_finished = true;
        Ok(())
    }

    /// Opens the blob at the offset, from the store or from a download.
    ///
    /// A download in progress is forwarded only if it has bytes beyond the requested offset. A node is never ahead of
    /// its source, so nodes can't wait for each other in a cycle.
    async fn open(&self, request: &Request) -> Result<Option<BlobReader>, RegistryError> {
        let from_offset = |reader: BlobReader| {
            let size = reader.size();
            reader.with_range(request.offset.min(size)..size)
        };
        // A finished download enters the store before it leaves the active ones, so this order can't miss the blob.
        if let Some(mut arriving) = self.downloads.arriving(&request.digest) {
            let wait = if request.method == Method::GetAfterReferral {
                REFERRED_WAIT
            } else {
                Duration::ZERO
            };
            let mut reader = None;
            let ahead = async {
                let started = arriving.wait_for(Option::is_some).await.ok()?.clone()?;
                reader = Some(from_offset(started.partial.follow(started.size)));
                drop(started);
                reader.as_mut()?.readable().await.ok()
            };
            timeout(wait, ahead).await.ok();
            if let Some(reader) = reader.filter(BlobReader::is_readable) {
                return Ok(Some(reader));
            }
        }
        Ok(BlobReader::open(&self.store.blobs, &request.digest).await?.map(from_offset))
    }

    /// Counts the asking node as a receiver, or returns the receivers that it shall ask instead.
    fn admit(&self, request: &Request) -> Result<ReceiverGuard<'_>, Vec<NodeId>> {
        let mut receivers = lock(&self.receivers);
        let is_full = receivers.len() >= RECEIVERS_MAX;
        receivers.retain(|_, end| end.is_none_or(|end| !is_full && end.elapsed() < REFERRAL_TTL));
        let key = |node| (request.digest.clone(), node);
        let others = receivers.range(key(NodeId(0))..=key(NodeId(u128::MAX)));
        let others: Vec<NodeId> =
            others.map(|((_, node), _)| *node).filter(|node| *node != request.from).collect();
        if others.len() >= FANOUT && request.method != Method::GetNoReferral {
            return Err(others);
        }
        receivers.insert(key(request.from), None);
        Ok(ReceiverGuard { uploads: self, key: key(request.from), is_finished: false })
    }
}

/// Counts a node among the receivers of a blob. If it is dropped before the transfer has finished, the node no longer
/// counts.
struct ReceiverGuard<'a> {
    uploads: &'a Uploads,
    key: (Digest, NodeId),
    is_finished: bool,
}

impl Drop for ReceiverGuard<'_> {
    fn drop(&mut self) {
        let mut receivers = lock(&self.uploads.receivers);
        if self.is_finished {
            receivers.insert(self.key.clone(), Some(Instant::now()));
        } else {
            receivers.remove(&self.key);
        }
    }
}
