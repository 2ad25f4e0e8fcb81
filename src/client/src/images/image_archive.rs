//! Uploads archives of images to the cluster's own image store: from a file, or from a program that writes one.

use std::{
    io::ErrorKind,
    process::{ExitStatus, Stdio},
};

use fizz_wire::ClusterImage;
use futures_util::TryStreamExt;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, BufReader},
    process::{Child, Command},
};
use tokio_util::io::ReaderStream;

use crate::{api::Client, error::Error};

/// The size of the chunks in which an archive is sent.
const CHUNK_BYTES: usize = 256 << 10;

/// The programs that are asked for an image of this machine, in this order.
const ENGINES: [&str; 2] = ["docker", "podman"];

/// Sends an archive, and returns its images. `name` replaces the names in it.
pub async fn upload(
    client: &Client,
    archive: impl AsyncRead + Send + Unpin + 'static,
    name: Option<&str>,
) -> Result<Vec<ClusterImage>, Error> {
    // The writer of a pipe may take long to begin, and the daemon ends a request that is idle.
    let mut archive = BufReader::new(archive);
    archive.fill_buf().await.map_err(Error::io("can't read the archive"))?;
    let body =
        StreamBody::new(ReaderStream::with_capacity(archive, CHUNK_BYTES).map_ok(Frame::data));
    client.load_cluster_images(body.boxed_unsync(), name).await
}

/// The first of this machine's Docker and Podman that has an image.
pub async fn engine_with(name: &str) -> Option<&'static str> {
    for engine in ENGINES {
        let mut inspect = Command::new(engine);
        inspect.args(["image", "inspect", "--", name]).stdout(Stdio::null()).stderr(Stdio::null());
        if inspect.status().await.is_ok_and(|status| status.success()) {
            return Some(engine);
        }
    }
    None
}

/// Sends an image of this machine's Docker or Podman.
pub async fn upload_saved(client: &Client, name: &str) -> Result<Vec<ClusterImage>, Error> {
    let Some(engine) = engine_with(name).await else {
        return Err(Error::Failed(format!(
            "image {name} was not found in `docker` or `podman` on this machine\n  hint: build or pull it first, or \
             load an archive with `fizz image load FILE`"
        )));
    };
    let mut save = Command::new(engine);
    save.args(["image", "save", "--", name]).stdin(Stdio::null()).stdout(Stdio::piped());
    let child =
        save.kill_on_drop(true).spawn().map_err(Error::io(format!("can't run {engine}")))?;
    upload_output(client, child, engine, name).await
}

/// Sends the archive that a program writes to its standard output, which must be a pipe.
pub(crate) async fn upload_output(
    client: &Client,
    mut child: Child,
    program: &str,
    name: &str,
) -> Result<Vec<ClusterImage>, Error> {
    let cannot_read = || Error::io(format!("can't read the output of {program}"));
    let output = child.stdout.take().ok_or_else(|| cannot_read()(ErrorKind::BrokenPipe.into()))?;
    let mut archive = BufReader::new(output);
    let is_empty = archive.fill_buf().await.map_err(cannot_read())?.is_empty();
    let images = if is_empty { vec![] } else { upload(client, archive, Some(name)).await? };
    let status = child.wait().await.map_err(cannot_read())?;
    if is_empty || !status.success() {
        return Err(program_failed(program, name, status));
    }
    Ok(images)
}

/// The error for a program that did not write an image. It has printed the reason itself.
pub(crate) fn program_failed(program: &str, name: &str, status: ExitStatus) -> Error {
    Error::Failed(format!("{program} failed for image {name} ({status}); see its output above"))
}
