//! Downloads blobs from a registry. After a connection error, only the rest of a blob is requested (RFC 9110, section
//! 14).

use std::{io, sync::Arc};

use bytes::{Buf, Bytes};
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use super::{RegistryClient, error::RegistryError, retry::Retries};

impl RegistryClient {
    /// Downloads a layer or a configuration.
    pub(crate) async fn blob(
        self: &Arc<Self>,
        digest: &str,
        size_bytes: u64,
    ) -> Result<BoxStream<'static, io::Result<Bytes>>, RegistryError> {
        Ok(Download::start(Arc::clone(self), digest, size_bytes).await?.chunks())
    }
}

/// The download of a blob. It has no overall timeout: the caller sets one.
pub(super) struct Download {
    registry: Arc<RegistryClient>,
    digest: String,
    size_bytes: u64,
    /// The number of bytes that were received.
    offset_bytes: u64,
    /// The number of the next bytes to skip, because the registry sends them again.
    skipped_bytes: u64,
    body: BoxStream<'static, io::Result<Bytes>>,
    /// The retries since the last byte was received.
    retries: Retries,
}

impl Download {
    /// Requests the blob, and returns once the response begins.
    pub(super) async fn start(
        registry: Arc<RegistryClient>,
        digest: &str,
        size_bytes: u64,
    ) -> Result<Self, RegistryError> {
        let mut download = Self {
            retries: registry.retries(),
            registry,
            digest: digest.to_owned(),
            size_bytes,
            offset_bytes: 0,
            skipped_bytes: 0,
            body: stream::empty().boxed(),
        };
        download.connect().await?;
        Ok(download)
    }

    /// The blob's bytes, up to its end or the first permanent error.
    pub(super) fn chunks(self) -> BoxStream<'static, io::Result<Bytes>> {
        stream::try_unfold(self, async |mut download: Self| match download.next().await {
            Ok(chunk) => Ok(chunk.map(|bytes| (bytes, download))),
            Err(error) => Err(io::Error::other(error.message())),
        })
        .boxed()
    }

    /// Requests the rest of the blob.
    async fn connect(&mut self) -> Result<(), RegistryError> {
        loop {
            match self.registry.blob_from(&self.digest, self.offset_bytes).await {
                Ok((response, start_bytes)) => {
                    self.skipped_bytes = self.offset_bytes - start_bytes;
                    self.body = response.chunks();
                    return Ok(());
                }
                Err(error) => self.retries.wait_after(error).await?,
            }
        }
    }

    async fn next(&mut self) -> Result<Option<Bytes>, RegistryError> {
        while self.offset_bytes < self.size_bytes {
            let why = match self.body.next().await {
                Some(Ok(mut bytes)) => {
                    let skipped =
                        bytes.len().min(usize::try_from(self.skipped_bytes).unwrap_or(usize::MAX));
                    bytes.advance(skipped);
                    self.skipped_bytes -= skipped as u64;
                    if bytes.is_empty() {
                        continue;
                    }
                    self.offset_bytes += bytes.len() as u64;
                    self.retries = self.registry.retries();
                    return Ok(Some(bytes));
                }
                Some(Err(error)) => error.to_string(),
                None => "the connection closed".to_owned(),
            };
            let offset = self.offset_bytes;
            let size = self.size_bytes;
            let why = format!("{why}, after {offset} of {size} bytes of {}", self.digest);
            self.retries.wait_after(RegistryError::Temporary { why, retry_after: None }).await?;
            self.connect().await?;
        }
        Ok(None)
    }
}
