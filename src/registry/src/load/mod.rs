//! Loads image archives into the store: those of `docker save` and `podman save`, and OCI archives.

mod archive;
mod import;
#[cfg(test)]
mod tests;

use std::{
    future::pending,
    io::{self, BufRead, Read},
};

use archive::Archive;
use bytes::{Buf, Bytes};
use futures_util::StreamExt;
use import::Import;
use tokio::{io::AsyncRead, sync::mpsc};
use tokio_util::{io::ReaderStream, sync::CancellationToken};

use super::{
    Digest, ImageName,
    error::RegistryError,
    store::{CHUNK_BYTES, Store},
};

/// How many chunks of an archive may wait for the thread that reads it.
const CHUNKS_QUEUED_MAX: usize = 8;

impl Store {
    /// Stores the images of an archive, gzipped or not, and returns each name in it with the digest of its image. An
    /// image without a name is returned once. The names are not set.
    ///
    /// Uncompressed layers are gzipped, to the same bytes on every node, unless the store has them already. If the
    /// future is dropped, the work ends soon, and the next garbage collection removes what it has stored.
    pub async fn load(
        &self,
        archive: impl AsyncRead + Send + Unpin + 'static,
    ) -> Result<Vec<(Option<ImageName>, Digest)>, RegistryError> {
        let (sender, receiver) = mpsc::channel(CHUNKS_QUEUED_MAX);
        let cancelled = CancellationToken::new();
        let _cancel_on_drop = cancelled.clone().drop_guard();
        let import = self.run(move |store| {
            let archive = Archive::read(&store.blobs, Chunks { receiver, chunk: Bytes::new() })?;
            Import::run(store, &archive, &cancelled)
        });
        let feed = async move {
            let mut chunks = ReaderStream::with_capacity(archive, CHUNK_BYTES);
            loop {
                match chunks.next().await {
                    Some(Err(error)) => return RegistryError::io("read the archive", error),
                    Some(Ok(chunk)) if sender.send(chunk.clone()).await.is_ok() => {}
                    Some(Ok(_)) | None => break,
                }
            }
            drop(sender);
            pending().await
        };
        tokio::select! {
            biased;
            error = feed => Err(error),
            loaded = import => loaded,
        }
    }
}

/// The chunks of an archive, for a thread that may block.
struct Chunks {
    receiver: mpsc::Receiver<Bytes>,
    chunk: Bytes,
}

impl BufRead for Chunks {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.chunk.is_empty() {
            self.chunk = self.receiver.blocking_recv().unwrap_or_default();
        }
        Ok(&self.chunk)
    }

    fn consume(&mut self, count: usize) {
        self.chunk.advance(count);
    }
}

impl Read for Chunks {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(buffer)?;
        self.consume(count);
        Ok(count)
    }
}
