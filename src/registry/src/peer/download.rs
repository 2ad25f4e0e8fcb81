//! Fetches the missing blobs of an image from the cluster's other nodes. Pins protect the blobs from garbage collection
//! meanwhile. [`Holders`] are the nodes that have sent blobs of the image.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use bytes::BytesMut;
use fizz_model::registry::manifest::strict::{MANIFESTS_MAX, Manifest};
use fizz_runtime::WeakMap;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::{
    io::AsyncReadExt,
    sync::{self, Semaphore, watch},
};

use super::{
    search::{Holders, Search, Source},
    wire::{Peers, unless_stalled},
};
use crate::{
    Digest,
    error::RegistryError,
    manifest::{MANIFEST_BYTES_MAX, parse_manifest, too_many_manifests},
    store::{BLOB_BYTES_MAX, CHUNK_BYTES, Partial, Store},
};

/// How many blobs of one image are fetched at once.
const IMAGE_DOWNLOADS_MAX: usize = 3;

/// How many blobs of all images are fetched at once.
const DOWNLOADS_MAX: usize = 12;

/// How many times a blob may arrive with a wrong digest before the fetch fails.
const MISMATCHES_MAX: usize = 8;

pub(crate) struct Downloads {
    store: Store,
    peers: Arc<dyn Peers>,
    active: WeakMap<Digest, Download>,
    permits: Semaphore,
    received_bytes: AtomicU64,
}

/// The download of one blob. It lasts while a fetch waits for it.
#[derive(Default)]
struct Download {
    /// Held by the fetch that writes the blob. If that fetch is dropped, the next one resumes at the same offset.
    writer_lock: sync::Mutex<()>,
    arriving: watch::Sender<Option<InFlightBlob>>,
}

/// The bytes of a blob so far, and its final size.
#[derive(Clone)]
pub(super) struct InFlightBlob {
    pub(super) partial: Partial,
    pub(super) size: u64,
}

/// What is known of a blob's size before it is asked for.
#[derive(Clone, Copy)]
enum Size {
    Exactly(u64),
    UpToManifestLimit,
}

impl Size {
    fn allows(self, size: u64) -> bool {
        match self {
            Self::Exactly(expected) => size == expected && size <= BLOB_BYTES_MAX,
            Self::UpToManifestLimit => size <= MANIFEST_BYTES_MAX,
        }
    }
}

impl Downloads {
    pub(crate) fn new(store: Store, peers: Arc<dyn Peers>) -> Self {
        let active = WeakMap::new();
        let permits = Semaphore::new(DOWNLOADS_MAX);
        Self { store, peers, active, permits, received_bytes: AtomicU64::new(0) }
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Ordering::Relaxed)
    }

    /// Subscribes to the download of a blob, if there is one. The value is `None` until a source is found.
    pub(super) fn arriving(
        &self,
        digest: &Digest,
    ) -> Option<watch::Receiver<Option<InFlightBlob>>> {
        let download = self.active.get(digest)?;
        Some(download.arriving.subscribe())
    }

    pub(crate) async fn fetch_image(&self, root: &Digest) -> Result<(), RegistryError> {
        let holders = Holders::default();
        let all_pins = &self.store.blobs.pins;
        let mut pins = vec![all_pins.pin(root)];
        let mut queue = vec![root.clone()];
        let mut children = BTreeSet::new();
        let mut blobs = BTreeMap::new();
        while let Some(digest) = queue.pop() {
            let manifest = self.fetch_manifest(&digest, &holders).await?;
            if digest == *root {
                self.store.run(move |store| store.add_incomplete(&digest)).await?;
            }
            let named = manifest.blobs().chain(&manifest.manifests);
            pins.extend(named.map(|descriptor| all_pins.pin(&descriptor.digest)));
            blobs.extend(manifest.blobs().map(|blob| (blob.digest.clone(), blob.size)));
            for child in manifest.manifests {
                if children.insert(child.digest.clone()) {
                    queue.push(child.digest);
                }
            }
            if children.len() > MANIFESTS_MAX {
                return Err(too_many_manifests());
            }
        }
        let holders = &holders;
        let fetches = stream::iter(blobs).map(|(digest, size)| async move {
            self.fetch_blob(&digest, Size::Exactly(size), holders).await
        });
        let mut fetches = fetches.buffer_unordered(IMAGE_DOWNLOADS_MAX);
        while fetches.next().await.transpose()?.is_some() {}
        let root = root.clone();
        self.store.run(move |store| store.add(&root).map(|_| drop(pins))).await
    }

    async fn fetch_manifest(
        &self,
        digest: &Digest,
        holders: &Holders,
    ) -> Result<Manifest, RegistryError> {
        let read = || {
            let digest = digest.clone();
            self.store.run(move |store| store.blobs.read_document(&digest))
        };
        // Reading comes first, as it removes a corrupt file.
        if let Some(bytes) = read().await? {
            return parse_manifest(&bytes);
        }
        self.fetch_blob(digest, Size::UpToManifestLimit, holders).await?;
        parse_manifest(&read().await?.ok_or_else(|| RegistryError::MissingBlob(digest.clone()))?)
    }

    async fn fetch_blob(
        &self,
        digest: &Digest,
        size: Size,
        holders: &Holders,
    ) -> Result<(), RegistryError> {
        let download = self.active.get_or_default(digest.clone());
        let _writer = download.writer_lock.lock().await;
        // A fetch that was dropped may have left a commit running, which this waits for.
        let leftover = download.arriving.borrow().clone();
        if let Some(leftover) = leftover
            && (leftover.partial.is_consumed().await || !size.allows(leftover.size))
        {
            download.arriving.send_replace(None);
        }
        let owned = digest.clone();
        let stored = self.store.run(move |store| store.blobs.size(&owned)).await?;
        if stored.is_some_and(|stored| size.allows(stored)) {
            return Ok(());
        }
        let _permit = self.permits.acquire().await;
        self.download(&download, digest, size, Search::new(&*self.peers, digest, holders)).await
    }

    /// Receives a blob from one node after another. Each round adds bytes, excludes a node or counts a mismatch, so
    /// the loop ends.
    async fn download(
        &self,
        download: &Download,
        digest: &Digest,
        expected: Size,
        mut search: Search<'_>,
    ) -> Result<(), RegistryError> {
        let mut mismatches = 0;
        while mismatches < MISMATCHES_MAX {
            let arriving = download.arriving.borrow().clone();
            let offset = match &arriving {
                Some(arriving) => arriving.partial.size().await,
                None => 0,
            };
            let Some(mut source) = search.find(offset).await else { break };
            let node = source.node;
            let size = source.size;
            if !expected.allows(size) {
                search.exclude(node, format!("its blob has the wrong size ({size} bytes)"));
                continue;
            }
            let partial = match arriving {
                Some(arriving) if arriving.size == size => arriving.partial,
                // Two nodes disagree on the size of a manifest. Only the digest tells which is right.
                Some(_) => {
                    download.arriving.send_replace(None);
                    mismatches += 1;
                    continue;
                }
                None => Partial::create(&self.store.blobs).await?,
            };
            download.arriving.send_replace(Some(InFlightBlob { partial: partial.clone(), size }));
            match self.receive(&mut source, &partial, offset).await? {
                Err(why) if partial.size().await > offset => {
                    search.deprioritize(node, why.to_string())
                }
                Err(why) => search.exclude(node, why.to_string()),
                Ok(()) => {
                    drop(source);
                    let committed = partial.commit(digest).await;
                    download.arriving.send_replace(None);
                    let Err(why @ RegistryError::DigestMismatch(_)) = committed else {
                        return committed.map(drop);
                    };
                    mismatches += 1;
                    // In a resumed download, the wrong bytes may come from an earlier source.
                    if offset == 0 {
                        search.exclude(node, why.to_string());
                    }
                }
            }
        }
        Err(search.unavailable())
    }

    /// Appends what a node sends. The outer error is one of the disk, the inner one of the node.
    async fn receive(
        &self,
        source: &mut Source,
        partial: &Partial,
        offset: u64,
    ) -> Result<io::Result<()>, RegistryError> {
        let mut stream = (&mut source.stream).take(source.size.saturating_sub(offset));
        while stream.limit() > 0 {
            let mut chunk = BytesMut::with_capacity(CHUNK_BYTES);
            let mut read = unless_stalled(stream.read_buf(&mut chunk)).await;
            // Each write moves to a blocking thread, so it takes all bytes that have arrived.
            while matches!(read, Ok(1..)) && chunk.len() < CHUNK_BYTES && stream.limit() > 0 {
                let Some(more) = stream.read_buf(&mut chunk).now_or_never() else { break };
                read = more;
            }
            self.received_bytes.fetch_add(chunk.len() as u64, Ordering::Relaxed);
            partial.append(chunk.freeze()).await?;
            match read {
                Ok(0) => return Ok(Err(io::Error::other("the transfer was interrupted"))),
                Ok(_) => {}
                Err(why) => return Ok(Err(why)),
            }
        }
        Ok(Ok(()))
    }
}
