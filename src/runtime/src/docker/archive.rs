//! Copies files into containers and out of them, as tar streams.

use std::sync::{Arc, Mutex};

use bollard::query_parameters::{
    ContainerArchiveInfoOptions, DownloadFromContainerOptions, UploadToContainerOptions,
};
use bytes::Bytes;
use fizz_io::lock;
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};

use super::{
    connect::{Connection, Engine, QUERY_TIMEOUT},
    errors::{CallError, error_context},
    flavour::Flavour,
};
use crate::{RuntimeError, RuntimeId};

/// The error by which a stream that was sent to the engine has ended. The engine only sees that the stream ended early.
#[derive(Clone, Default)]
pub(super) struct StreamError(Arc<Mutex<Option<String>>>);

impl StreamError {
    /// The error for the caller, if the stream has failed.
    pub(super) fn take(&self, operation: &str) -> Option<RuntimeError> {
        let why = lock(&self.0).take()?;
        Some(RuntimeError::Failed { operation: operation.to_owned(), why })
    }
}

/// Wraps a stream so that its error can be read after it was sent.
pub(super) fn capture_error(
    stream: BoxStream<'static, Result<Bytes, std::io::Error>>,
) -> (impl Stream<Item = Result<Bytes, std::io::Error>> + Send + 'static, StreamError) {
    let stream_error = StreamError::default();
    let captured = stream_error.clone();
    let stream = stream.inspect(move |item| {
        if let Err(error) = item {
            *lock(&captured.0) = Some(error.to_string());
        }
    });
    (stream, stream_error)
}

pub(super) fn copy_out(
    connection: Arc<Connection>,
    id: RuntimeId,
    path: String,
) -> BoxStream<'static, Result<Bytes, RuntimeError>> {
    let opened = async move {
        let engine = connection.engine().await?;
        if engine.flavour == Flavour::Podman
            && let Some(link) = podman_link(&engine, &id, &path).await
        {
            return Ok(stream::iter([Ok(link)]).boxed());
        }
        let options = DownloadFromContainerOptions { path: path.clone() };
        let client = engine.client.clone();
        let bytes = client.download_from_container(&id.0, Some(options));
        let name = format!("{path} of {id}");
        let bytes = bytes.map(move |item| {
            item.map_err(|error| {
                engine.error(CallError::from(error), error_context("copy", "path", &name))
            })
        });
        Ok(bytes.boxed())
    };
    stream::once(opened)
        .flat_map(|opened: Result<_, RuntimeError>| match opened {
            Ok(bytes) => bytes,
            Err(error) => stream::iter([Err(error)]).boxed(),
        })
        .boxed()
}

/// The tar stream of a symbolic link. Podman would send the link's target, while Docker sends the link. `None` if the
/// path is no link, or if the link is dangling, which Podman does not report.
async fn podman_link(engine: &Engine, id: &RuntimeId, path: &str) -> Option<Bytes> {
    let (parent, name) = path.rsplit_once('/').unwrap_or(("", path));
    if ["", ".", ".."].contains(&name) {
        return None;
    }
    let (parent, target) = tokio::join!(
        resolve_podman_path(engine, id, if parent.is_empty() { "/" } else { parent }),
        resolve_podman_path(engine, id, path),
    );
    let parent = parent?;
    let target = target?;
    // For the root directory it reports `/.`.
    let parent = parent.strip_suffix("/.").unwrap_or(&parent).trim_end_matches('/');
    if target == format!("{parent}/{name}") {
        return None;
    }
    let mut header = tar::Header::new_gnu();
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_entry_type(tar::EntryType::Symlink);
    header.set_size(0);
    header.set_mode(0o777);
    let mut archive = tar::Builder::new(Vec::new());
    archive.append_link(&mut header, name, &target).ok()?;
    archive.into_inner().ok().map(Bytes::from)
}

/// A path in a container with its symbolic links resolved, as Podman reports it.
async fn resolve_podman_path(engine: &Engine, id: &RuntimeId, path: &str) -> Option<String> {
    let options = ContainerArchiveInfoOptions { path: path.to_owned() };
    let call = engine.client.get_container_archive_info(&id.0, Some(options));
    engine.with_timeout(QUERY_TIMEOUT, call).await.ok().map(|found| found.link_target)
}

pub(super) async fn copy_in(
    connection: &Connection,
    id: &RuntimeId,
    directory: &str,
    tar: BoxStream<'static, Result<Bytes, std::io::Error>>,
) -> Result<(), RuntimeError> {
    let engine = connection.engine().await?;
    let options = UploadToContainerOptions {
        path: directory.to_owned(),
        ..UploadToContainerOptions::default()
    };
    match engine.flavour {
        Flavour::Docker => {}
        Flavour::Podman => check_directory(&engine, id, directory).await?,
    }
    let (tar, stream_error) = capture_error(tar);
    let body = bollard::body_try_stream(tar);
    let result = engine.client.upload_to_container(&id.0, Some(options), body).await;
    result.map_err(|error| {
        stream_error.take("read the data to copy").unwrap_or_else(|| {
            let name = format!("{directory} of {id}");
            engine.error(CallError::from(error), error_context("copy into", "directory", name))
        })
    })
}

/// An error if a directory does not exist: Podman would accept files for it, and report nothing.
async fn check_directory(
    engine: &Engine,
    id: &RuntimeId,
    directory: &str,
) -> Result<(), RuntimeError> {
    let options = ContainerArchiveInfoOptions { path: directory.to_owned() };
    let call = engine.client.get_container_archive_info(&id.0, Some(options));
    let found = engine.with_timeout(QUERY_TIMEOUT, call).await;
    let name = format!("{directory} of {id}");
    found
        .map(drop)
        .map_err(|error| engine.error(error, error_context("copy into", "directory", name)))
}
