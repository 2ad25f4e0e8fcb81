//! Reads and writes blobs in containerd's content store.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Mutex},
};

use bytes::Bytes;
use containerd_client::services::v1::{
    Info, InfoRequest, ReadContentRequest, UpdateRequest, WriteAction, WriteContentRequest,
};
use fizz_io::lock;
use fizz_model::registry::manifest::tolerant::DOCUMENT_BYTES_MAX;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream, Fuse},
};
use prost_types::FieldMask;

use super::{
    connect::{Connection, LAYER_TIMEOUT},
    errors::CallError,
    ids::random_id,
};

/// Reads a blob of at most [`DOCUMENT_BYTES_MAX`] bytes.
pub(super) async fn read(connection: &Connection, digest: &str) -> Result<Vec<u8>, CallError> {
    let call = ReadContentRequest { digest: digest.to_owned(), offset: 0, size: 0 };
    let mut chunks = connection.call_server_stream(call).await?;
    let mut bytes = Vec::new();
    while let Some(chunk) = chunks.next().await {
        bytes.extend(chunk?.data);
        if bytes.len() > DOCUMENT_BYTES_MAX {
            let limit = DOCUMENT_BYTES_MAX >> 20;
            return Err(CallError::Other(format!("{digest} is larger than {limit} MiB")));
        }
    }
    Ok(bytes)
}

/// Reads a blob and decodes it from JSON.
pub(super) async fn read_json<T: serde::de::DeserializeOwned>(
    connection: &Connection,
    digest: &str,
) -> Result<T, CallError> {
    let bytes = read(connection, digest).await?;
    let decoded = serde_json::from_slice(&bytes);
    decoded.map_err(|error| CallError::Other(format!("can't parse {digest}: {error}")))
}

/// Whether a blob exists.
pub(super) async fn exists(connection: &Connection, digest: &str) -> Result<bool, CallError> {
    match connection.call(InfoRequest { digest: digest.to_owned() }).await {
        Ok(_) => Ok(true),
        Err(CallError::NotFound(_)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Adds a label to a blob.
pub(super) async fn add_label(
    connection: &Connection,
    digest: &str,
    name: &str,
    value: &str,
) -> Result<(), CallError> {
    let labels = [(name.to_owned(), value.to_owned())].into();
    let info = Info { digest: digest.to_owned(), labels, ..Info::default() };
    let update_mask = Some(FieldMask { paths: vec![format!("labels.{name}")] });
    connection.call(UpdateRequest { info: Some(info), update_mask }).await.map(drop)
}

/// Writes a blob to the store as it arrives. containerd checks its digest.
pub(super) async fn write(
    connection: &Connection,
    digest: &str,
    size: i64,
    labels: BTreeMap<String, String>,
    lease: &str,
    chunks: BoxStream<'static, io::Result<Bytes>>,
) -> Result<(), CallError> {
    let source_error = Arc::new(Mutex::new(None));
    // Each attempt has its own name, so that two tasks can write the same blob. It is stored only once.
    let name = format!("fizz-{}-{digest}", random_id());
    let writer = BlobWriter {
        name,
        size,
        chunks: chunks.fuse(),
        offset: 0,
        source_error: Arc::clone(&source_error),
    };
    let expected = digest.to_owned();
    let total = size;
    let steps = stream::unfold(Some(writer), async |writer| {
        let mut writer = writer?;
        match writer.next().await? {
            Step::Write(step) => Some((step, Some(writer))),
            Step::Commit(step) => Some((step, None)),
        }
    });
    let steps = steps.map(move |step| WriteContentRequest {
        total,
        expected: expected.clone(),
        labels: labels.clone().into_iter().collect(),
        ..step
    });
    let result = async {
        let mut responses = connection.write_content(steps.boxed(), lease).await?;
        while let Some(response) = responses.next().await {
            response?;
        }
        Ok(())
    };
    let result = tokio::time::timeout(LAYER_TIMEOUT, result).await;
    let source_error = lock(&source_error).take();
    match (result, source_error) {
        // Another task has written the blob meanwhile.
        (Ok(Err(CallError::AlreadyExists(_))), _) => Ok(()),
        (_, Some(why)) | (Ok(Err(CallError::FailedPrecondition(why))), None) => {
            Err(CallError::Other(why))
        }
        (Ok(result), None) => result,
        (Err(_), None) => Err(CallError::Other(format!("{digest} timed out"))),
    }
}

/// A blob that is being written.
struct BlobWriter {
    name: String,
    size: i64,
    chunks: Fuse<BoxStream<'static, io::Result<Bytes>>>,
    offset: i64,
    /// The error that ended `chunks` early, if any.
    source_error: Arc<Mutex<Option<String>>>,
}

/// A request of a [`BlobWriter`].
enum Step {
    /// Another step follows.
    Write(WriteContentRequest),
    /// The last step.
    Commit(WriteContentRequest),
}

impl BlobWriter {
    /// The next step. `None` aborts the writing.
    async fn next(&mut self) -> Option<Step> {
        let why = match self.chunks.next().await {
            Some(Ok(bytes)) => {
                let step = step(WriteAction::Write, &self.name, self.offset, bytes.to_vec());
                self.offset += i64::try_from(step.data.len()).unwrap_or(i64::MAX);
                return Some(Step::Write(step));
            }
            None if self.offset == self.size => {
                let step = step(WriteAction::Commit, &self.name, self.size, Vec::new());
                return Some(Step::Commit(step));
            }
            None => format!("it ended after {} of {} bytes", self.offset, self.size),
            Some(Err(error)) => error.to_string(),
        };
        *lock(&self.source_error) = Some(why);
        None
    }
}

/// One step of writing a blob.
fn step(action: WriteAction, name: &str, offset: i64, data: Vec<u8>) -> WriteContentRequest {
    let action = action.into();
    let r#ref = name.to_owned();
    WriteContentRequest { action, r#ref, offset, data, ..Default::default() }
}
