//! Both sides of a *pass*: one run of rsync over a volume, with the comparison of *listings* (names and digests) around
//! it. The exit status of rsync is never enough for a copy to count. `docs/protocol/volumes.md` has the messages.
//!
//! Before rsync runs, the receiver compares the listings, so that rsync skips no file that differs. After a last pass
//! it compares them again. Files that still differ are sent once more, and then the pass fails.

pub(crate) mod frames;
mod patches;

use std::{path::Path, sync::atomic::AtomicU64, time::Duration};

use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};
use tracing::warn;

use fizz_model::WallTime;
use fizz_storage::{
    DISK_TIMEOUT, Listing, LockedVolume, Tree, VolumeMetadata, Writers,
    rsync::{self, Outcome, Programs, WriteMode},
};
pub use frames::{PassError, Stream};

use frames::{BATCH_ITEMS_MAX, receive_list, report_failure, send_list, working};

/// How often a last pass sends a file.
const ATTEMPTS_MAX: u32 = 2;

/// The longest time between two ticks of the clock that file times are taken from.
const CLOCK_TICK: Duration = Duration::from_millis(10);

/// The kinds of passes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PassKind {
    /// The services run. Both sides read all their files.
    Full,
    /// The services run. Both sides read the files that have changed, and once a day all of them.
    Changes,
    /// Nothing writes to the files. The pass verifies and completes the copy.
    Last,
}

/// How a last pass updates large files. Both sides must agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LargeFiles {
    /// With rsync, like all others. Fizz 0.3 has no other way.
    Rsync,
    /// By [patching](fizz_storage::patch) them before rsync runs.
    Patch,
}

/// What both sides know of a pass.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Pass {
    /// The volume's labels, and whether it is a directory.
    pub facts: VolumeMetadata,
    /// When it began, by the sender's clock. A complete copy is known by this time.
    pub began_ms: u64,
    /// Its kind.
    pub kind: PassKind,
    /// The time of the receiver's standby copy in the sender's record. That copy stays untouched.
    pub standby_copy_ms: Option<u64>,
}

/// The sending side of a pass.
pub struct Sender<'a> {
    /// The programs to run.
    pub programs: &'a Programs,
    /// The files to send.
    pub tree: &'a Tree,
    /// The pass.
    pub pass: &'a Pass,
    /// Counts the bytes that rsync sends.
    pub sent_bytes: &'a AtomicU64,
}

impl Sender<'_> {
    /// Sends the pass. A last pass succeeds only if the copy is verified, complete and on the receiver's disk.
    pub async fn send(
        &self,
        stream: &mut impl Stream,
        large_files: LargeFiles,
    ) -> Result<Outcome, PassError> {
        expire_digests(self.tree, self.pass.kind);
        if self.pass.kind == PassKind::Last {
            return self.send_last(stream, large_files).await.map(|()| Outcome::Complete);
        }
        let listing = wait_for_receiver(stream, self.tree.list_and_hash(Writers::Running)).await?;
        send_list(stream, &listing.0).await?;
        drop(listing);
        let outcome = self.run_rsync(stream).await?;
        frames::receive::<()>(stream).await.map(|()| outcome)
    }

    async fn send_last(
        &self,
        stream: &mut impl Stream,
        large_files: LargeFiles,
    ) -> Result<(), PassError> {
        let mut listing = wait_for_receiver(stream, self.tree.list()).await?;
        let mut attempt = 1;
        loop {
            send_list(stream, &listing.0).await?;
            let unhashed = listing.unhashed();
            let offered =
                (large_files == LargeFiles::Patch).then(|| self.tree.large_files(&listing));
            // The services wait, so the changed files are hashed while they are sent.
            let hashing = self.tree.hash(listing, Writers::Waiting);
            if let Some(offered) = offered {
                let offered = working(stream, offered).await?;
                send_list(stream, &offered).await?;
                patches::send(stream, self.tree, &offered, self.sent_bytes).await?;
            }
            match self.run_rsync(stream).await? {
                Outcome::Complete => {}
                Outcome::SourceFilesVanished => {
                    return Err(PassError::Local(
                        "another program is changing the files".to_owned(),
                    ));
                }
                Outcome::Partial(why) => return Err(PassError::Local(why)),
            }
            listing = working(stream, hashing).await?;
            send_list(stream, &listing.digests_at(&unhashed)).await?;
            let differing: Vec<Vec<u8>> = frames::receive(stream).await?;
            if differing.is_empty() {
                return Ok(());
            }
            // The wrong digest may be this side's.
            self.tree.forget_digests();
            listing.forget_digests(&differing);
            let files = self.describe(&differing);
            if attempt == ATTEMPTS_MAX {
                return Err(PassError::Remote(format!(
                    "the copy of {files} differs from the original after two attempts; check that no other program \
                     writes to it, and check the disks and rsync on both nodes"
                )));
            }
            warn!(files, "a copy differs from the original; sending it again");
            attempt += 1;
            frames::receive::<()>(stream).await?;
        }
    }

    /// Names the last of some paths. A directory sorts before its files, and may differ only because they do.
    fn describe(&self, paths: &[Vec<u8>]) -> String {
        let mut text = format!("`{}", self.tree.root().display());
        if let Some(last) = paths.last().filter(|path| !path.is_empty()) {
            text = format!("{text}/{}", String::from_utf8_lossy(last).escape_debug());
        }
        text + if paths.len() == 1 { "`" } else { "`, among others," }
    }

    async fn run_rsync(&self, stream: &mut impl Stream) -> Result<Outcome, PassError> {
        let mode: WriteMode = frames::receive(stream).await?;
        let root = self.tree.root();
        let is_directory = self.pass.facts.is_directory;
        let sender = rsync::Sender::start(self.programs, root, is_directory, mode).await;
        let sender = sender.map_err(PassError::Local)?;
        frames::send(stream, &sender.receiver_options).await?;
        let sent = sender.run(stream, self.sent_bytes).await;
        let sent = sent.map_err(|error| PassError::Stream(error.to_string()))?;
        // Only the receiver's answer has the reason for a failure on its side.
        match (frames::receive::<()>(stream).await, sent) {
            (Ok(()), sent) => sent.map_err(PassError::Local),
            (Err(PassError::Remote(remote)), Err(local)) => Err(PassError::Both { local, remote }),
            (Err(error), _) => Err(error),
        }
    }
}

/// Lists the sender's files while the receiver lists its own.
async fn wait_for_receiver(
    stream: &mut impl Stream,
    listing: impl Future<Output = Result<Listing, String>> + Send,
) -> Result<Listing, PassError> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    Ok(tokio::try_join!(working(&mut writer, listing), frames::receive::<()>(&mut reader))?.0)
}

fn expire_digests(tree: &Tree, kind: PassKind) {
    match kind {
        PassKind::Full => tree.forget_digests(),
        PassKind::Changes => tree.forget_old_digests(),
        PassKind::Last => {}
    }
}

/// Receives a pass into the partial copy of a volume, and tells the sender of a failure.
pub async fn receive(
    stream: &mut impl Stream,
    programs: &Programs,
    volume: &LockedVolume<'_>,
    pass: Pass,
    large_files: LargeFiles,
) -> Result<(), PassError> {
    let received = async {
        let begin = volume.begin_pass(&pass.facts, pass.standby_copy_ms.map(WallTime));
        let directory = working(stream, on_disk(begin)).await?;
        let tree = working(stream, on_disk(volume.copy_tree(&directory))).await?;
        expire_digests(&tree, pass.kind);
        let receiver =
            Receiver { programs, directory: &directory, tree: &tree, kind: pass.kind, large_files };
        if pass.kind != PassKind::Last {
            return receiver.receive_changes(stream).await;
        }
        for _ in 0..ATTEMPTS_MAX {
            let differing = receiver.receive_and_verify(stream).await?;
            if differing.is_empty() {
                let end = volume.end_verified_pass(pass.facts.clone(), WallTime(pass.began_ms));
                working(stream, on_disk(end)).await?;
                return frames::send(stream, &differing).await;
            }
            frames::send(stream, &&differing[differing.len().saturating_sub(BATCH_ITEMS_MAX)..])
                .await?;
        }
        Ok(())
    };
    let result = received.await;
    report_failure(stream, result).await
}

/// Limits the time of a short operation on the disk.
pub(crate) async fn on_disk<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    timeout(DISK_TIMEOUT, work).await.map_err(|_| "its disk is not responding")?
}

/// The receiving side of a pass.
struct Receiver<'a> {
    programs: &'a Programs,
    directory: &'a Path,
    tree: &'a Tree,
    kind: PassKind,
    large_files: LargeFiles,
}

impl Receiver<'_> {
    async fn receive_changes(&self, stream: &mut impl Stream) -> Result<(), PassError> {
        self.receive_files(stream).await?;
        // The files are hashed now, so that the last pass need not read them. The digest of a file that was written in
        // the current tick could not be reused.
        sleep(CLOCK_TICK).await;
        working(stream, self.flush_and_hash()).await?;
        frames::send(stream, &()).await
    }

    /// Returns the paths that differ after the pass.
    async fn receive_and_verify(
        &self,
        stream: &mut impl Stream,
    ) -> Result<Vec<Vec<u8>>, PassError> {
        let mut original = self.receive_files(stream).await?;
        let hashing = self.flush_and_hash();
        original.add_digests(receive_list(stream).await?);
        let own = working(stream, hashing).await?;
        working(stream, self.tree.remove_differing(own, original)).await
    }

    /// Runs rsync, and returns the sender's listing.
    async fn receive_files(&self, stream: &mut impl Stream) -> Result<Listing, PassError> {
        let own = working(stream, self.tree.list_and_hash(Writers::OnlyRsync)).await?;
        frames::send(stream, &()).await?;
        let original = Listing(receive_list(stream).await?);
        let is_patching = self.kind == PassKind::Last && self.large_files == LargeFiles::Patch;
        let offered = if is_patching { receive_list(stream).await? } else { vec![] };
        working(stream, self.tree.follow_renames(&own, &original, &offered)).await?;
        let patchable = own.patchable(&original, &offered);
        let (original, mode) = working(stream, self.tree.prepare(own, original)).await?;
        if is_patching {
            // A patch writes in place, too.
            let positions = if mode == WriteMode::InPlace { &patchable[..] } else { &[] };
            patches::receive(stream, self.tree, &offered, positions).await?;
        }
        frames::send(stream, &mode).await?;
        let options: Vec<String> = frames::receive(stream).await?;
        let received = rsync::receive(&self.programs.rsync, stream, &options, self.directory).await;
        match received.map_err(|error| PassError::Stream(error.to_string()))? {
            Err(why) => Err(PassError::Local(why)),
            Ok(Outcome::Partial(why)) if self.kind == PassKind::Last => Err(PassError::Local(why)),
            Ok(Outcome::Complete | Outcome::SourceFilesVanished | Outcome::Partial(_)) => {
                frames::send(stream, &()).await.map(|()| original)
            }
        }
    }

    /// Starts to write the copy to the disk, and to hash it meanwhile.
    fn flush_and_hash(&self) -> impl Future<Output = Result<Listing, String>> + Send + use<> {
        let flushing = self.tree.flush();
        let hashing = self.tree.list_and_hash(Writers::OnlyRsync);
        async { Ok(tokio::try_join!(flushing, hashing)?.1) }
    }
}
