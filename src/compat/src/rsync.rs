//! Both sides of rsync, with the machine's programs as the default.

use std::{io, path::Path, sync::atomic::AtomicU64};

use fizz_storage::rsync::{self, Outcome, Programs, RSYNC, WriteMode};
use tokio::io::{AsyncRead, AsyncWrite};

/// The sending rsync, which waits for the other side.
pub struct Sender {
    inner: rsync::Sender,
    pub receiver_options: Vec<String>,
}

impl Sender {
    /// Starts the machine's rsync for a directory or a file. Its socket is created below `run_dir`.
    pub async fn start(source: &Path, is_directory: bool, run_dir: &Path) -> Result<Self, String> {
        let programs = Programs::installed(run_dir);
        Self::start_with(&programs, source, is_directory, WriteMode::Sparse).await
    }

    /// Like [`Self::start`], with a choice of the programs and of how the receiver writes.
    pub async fn start_with(
        programs: &Programs,
        source: &Path,
        is_directory: bool,
        mode: WriteMode,
    ) -> Result<Self, String> {
        let inner = rsync::Sender::start(programs, source, is_directory, mode).await?;
        Ok(Self { receiver_options: inner.receiver_options.clone(), inner })
    }

    pub async fn run(
        self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin + Send),
        sent_bytes: &AtomicU64,
    ) -> io::Result<Result<Outcome, String>> {
        self.inner.run(stream, sent_bytes).await
    }
}

/// Receives files into the entry `data` of a directory, with the machine's rsync.
pub async fn receive(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin + Send),
    options: &[String],
    directory: &Path,
) -> io::Result<Result<Outcome, String>> {
    rsync::receive(Path::new(RSYNC), stream, options, directory).await
}
