//! Both sides of a pass over a volume, with rsync as the default for large files.

use std::sync::atomic::AtomicU64;

use fizz_daemon::volume_pass::{self, LargeFiles, Pass, PassError, Stream};
use fizz_storage::{
    LockedVolume, Tree,
    rsync::{Outcome, Programs},
};

/// The sending side of a pass.
pub struct Sender<'a> {
    pub programs: &'a Programs,
    pub tree: &'a Tree,
    pub pass: &'a Pass,
    pub sent_bytes: &'a AtomicU64,
}

impl Sender<'_> {
    pub async fn send(&self, stream: &mut impl Stream) -> Result<Outcome, PassError> {
        self.send_with(stream, LargeFiles::Rsync).await
    }

    /// Like [`Self::send`], with a choice of how large files are updated.
    pub async fn send_with(
        &self,
        stream: &mut impl Stream,
        large_files: LargeFiles,
    ) -> Result<Outcome, PassError> {
        let Self { programs, tree, pass, sent_bytes } = *self;
        volume_pass::Sender { programs, tree, pass, sent_bytes }.send(stream, large_files).await
    }
}

/// Receives a pass into the partial copy of a volume, and tells the sender of a failure.
pub async fn receive(
    stream: &mut impl Stream,
    programs: &Programs,
    volume: &LockedVolume<'_>,
    pass: Pass,
) -> Result<(), PassError> {
    volume_pass::receive(stream, programs, volume, pass, LargeFiles::Rsync).await
}
