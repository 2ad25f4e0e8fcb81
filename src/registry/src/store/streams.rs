//! Reads and writes blobs in chunks, from asynchronous code.

use std::{fs::File, io, ops::Range, os::unix::fs::FileExt, sync::Arc};

use bytes::Bytes;
use tokio::sync::{Mutex, watch};

use super::{
    blobs::{BlobWriter, Blobs, CHUNK_BYTES, if_found},
    pins::Pin,
};
use crate::{
    Digest,
    error::{RegistryError, blocking},
    hasher::Hasher,
};

/// A blob that is arriving. Its file is removed when the last clone is dropped.
///
/// A write holds the lock until its thread has finished. So after a future was dropped, [`Self::size`] is still exact.
#[derive(Clone)]
pub(crate) struct Partial {
    blobs: Arc<Blobs>,
    /// `None` once it is committed.
    writer: Arc<Mutex<Option<Writer>>>,
    file: Arc<File>,
    written: watch::Receiver<u64>,
}

/// The file, and the sender of its size. Readers learn of the end when the sender is dropped.
type Writer = (BlobWriter, watch::Sender<u64>);

impl Partial {
    pub(crate) async fn create(blobs: &Arc<Blobs>) -> Result<Self, RegistryError> {
        let blobs = blobs.clone();
        blocking(move || {
            let writer = blobs.create()?;
            let (sender, written) = watch::channel(0);
            let file = writer.file.clone();
            Ok(Self { blobs, writer: Arc::new(Mutex::new(Some((writer, sender)))), file, written })
        })
        .await
    }

    pub(crate) async fn size(&self) -> u64 {
        let _writer = self.writer.lock().await;
        *self.written.borrow()
    }

    pub(crate) async fn append(&self, bytes: Bytes) -> Result<(), RegistryError> {
        let mut writer = self.writer.clone().lock_owned().await;
        blocking(move || {
            let (writer, written) = writer.as_mut().ok_or_else(ended)?;
            writer.append(&bytes)?;
            written.send_replace(writer.size);
            Ok(())
        })
        .await
    }

    /// Ends the blob. It enters the store only if it has this digest.
    pub(crate) async fn commit(&self, digest: &Digest) -> Result<Pin, RegistryError> {
        let mut writer = self.writer.clone().lock_owned().await;
        let blobs = self.blobs.clone();
        let digest = digest.clone();
        blocking(move || {
            let staged = writer.take().ok_or_else(ended)?.0.finish();
            if staged.digest != digest {
                return Err(RegistryError::DigestMismatch(digest));
            }
            blobs.commit(&staged)
        })
        .await
    }

    /// Whether a commit has taken the file, with success or without.
    pub(crate) async fn is_consumed(&self) -> bool {
        self.writer.lock().await.is_none()
    }

    /// A reader that follows the writer, up to the blob's final size.
    pub(crate) fn follow(&self, size: u64) -> BlobReader {
        let written = Some(self.written.clone());
        BlobReader { file: self.file.clone(), size, range: 0..size, written, check: None }
    }
}

fn ended() -> RegistryError {
    RegistryError::io("transfer a blob", io::Error::other("its download or upload has ended"))
}

/// Reads a blob, or a range of it.
pub(crate) struct BlobReader {
    file: Arc<File>,
    size: u64,
    /// What is still to be read.
    range: Range<u64>,
    /// How much of the file is written, if the blob is still arriving.
    written: Option<watch::Receiver<u64>>,
    /// Verifies a stored blob that is read from its first byte to its last.
    check: Option<Check>,
}

struct Check {
    blobs: Arc<Blobs>,
    digest: Digest,
    hasher: Hasher,
}

impl Check {
    fn finish(&self) -> Result<(), RegistryError> {
        if self.hasher.digest() == self.digest {
            return Ok(());
        }
        self.blobs.remove_corrupt(&self.digest)?;
        Err(RegistryError::DigestMismatch(self.digest.clone()))
    }
}

impl BlobReader {
    /// Opens a stored blob, if it is present.
    pub(crate) async fn open(
        blobs: &Arc<Blobs>,
        digest: &Digest,
    ) -> Result<Option<Self>, RegistryError> {
        let check = Check { blobs: blobs.clone(), digest: digest.clone(), hasher: Hasher::new() };
        blocking(move || {
            let path = check.blobs.path(&check.digest);
            let opened = File::open(&path).and_then(|file| Ok((file.metadata()?.len(), file)));
            let opened = if_found(opened).map_err(RegistryError::file("read", &path))?;
            // An empty file has no last chunk at which it would be verified.
            let opened = opened.filter(|(size, _)| *size > 0 || check.finish().is_ok());
            Ok(opened.map(|(size, file)| {
                let file = Arc::new(file);
                Self { file, size, range: 0..size, written: None, check: Some(check) }
            }))
        })
        .await
    }

    /// The size of the whole blob.
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    pub(crate) fn with_range(mut self, range: Range<u64>) -> Self {
        if range != self.range {
            self.check = None;
        }
        self.range = range;
        self
    }

    /// Whether the next chunk can be read without waiting for a writer.
    pub(crate) fn is_readable(&self) -> bool {
        self.written.as_ref().is_none_or(|written| *written.borrow() > self.range.start)
    }

    /// Waits for the writer, and returns the offset up to which the file can be read.
    pub(crate) async fn readable(&mut self) -> Result<u64, RegistryError> {
        let Some(written) = &mut self.written else { return Ok(self.size) };
        let written = written.wait_for(|written| *written > self.range.start).await;
        written.map(|written| *written).map_err(|_| ended())
    }

    /// The next chunk. A corrupt blob is removed, and gives an error in place of its last chunk.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, RegistryError> {
        if self.range.is_empty() {
            return Ok(None);
        }
        let start = self.range.start;
        let end = self.readable().await?.min(self.range.end).min(start + CHUNK_BYTES as u64);
        let file = self.file.clone();
        let mut check = self.check.take();
        let is_last = end == self.size;
        let (chunk, check) = blocking(move || {
            let mut chunk = vec![0; (end - start) as usize];
            let read = file.read_exact_at(&mut chunk, start);
            read.map_err(|error| RegistryError::io("read a blob", error))?;
            if let Some(check) = &mut check {
                check.hasher.update(&chunk);
                if is_last {
                    check.finish()?;
                }
            }
            Ok((chunk, check))
        })
        .await?;
        self.range.start = end;
        self.check = check;
        Ok(Some(chunk.into()))
    }
}
