//! The Fizz binaries that upgrades have stored on this node, and which of them runs instead of the installed one.
//!
//! They are in the data directory, named by their SHA-256. The *installed* binary belongs to the package, and upgrades
//! never change it. The *chosen* binary is the last one that an upgrade has tested successfully on this node. When the
//! installed binary starts as the daemon, it executes the chosen one. If the installed binary was replaced since the
//! choice, by a newer or an older one, it deletes the choice and runs itself.

mod check;

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Read, Write},
    os::unix::{
        fs::{MetadataExt, PermissionsExt},
        process::CommandExt,
    },
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

use bytes::Bytes;
use fizz_io::atomic_file;
use fizz_model::{BlobDigest, WallTime};
use futures_util::{StreamExt, stream::BoxStream};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use tracing::warn;

use crate::{host::systemd, persistence::disk, tasks};

/// The largest size of a binary.
pub(crate) const BINARY_BYTES_MAX: u64 = 256 << 20;

/// The directory of the binaries, and the file with the [`Choice`], below the data directory.
const DIRECTORY: &str = "programs";
const CHOICE_FILE: &str = "program.json";

/// How many bytes are read at a time.
const CHUNK_BYTES: usize = 1 << 20;

/// The path of this process's binary. The daemon reads it at its start, as `/proc/self/exe` shows another path once
/// the file is replaced.
static CURRENT_EXE: LazyLock<io::Result<PathBuf>> = LazyLock::new(std::env::current_exe);

/// The binaries in a data directory.
#[derive(Clone, Debug)]
pub(crate) struct BinaryStore {
    data_dir: PathBuf,
}

/// The content of [`CHOICE_FILE`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Choice {
    /// The binary that runs instead of the installed one.
    chosen: Option<Chosen>,
    /// The last upgrade that failed on this node.
    failure: Option<Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Chosen {
    /// The binary's digest.
    #[serde(rename = "program")]
    binary: String,
    /// The installed binary at the time of the choice.
    instead_of: Installed,
}

/// Identifies an installed binary, to detect that it was replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Installed {
    path: PathBuf,
    inode: u64,
    bytes: u64,
    modified_s: i64,
    modified_ns: i64,
}

/// An upgrade that failed on this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    /// When the upgrade was started, in milliseconds since the Unix epoch.
    pub(crate) started: u64,
    /// The reason, as text for users.
    pub(crate) why: String,
}

impl Installed {
    fn at(path: &Path) -> io::Result<Self> {
        let file = fs::metadata(path)?;
        Ok(Self {
            path: path.to_owned(),
            inode: file.ino(),
            bytes: file.len(),
            modified_s: file.mtime(),
            modified_ns: file.mtime_nsec(),
        })
    }
}

impl BinaryStore {
    /// The binaries of this data directory.
    pub(crate) fn at(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned() }
    }

    /// The path of a binary, whether it exists or not.
    pub(crate) fn path(&self, binary: BlobDigest) -> PathBuf {
        self.data_dir.join(DIRECTORY).join(binary.to_string())
    }

    /// The size of a binary, if this node has it.
    pub(crate) fn length(&self, binary: BlobDigest) -> Option<u64> {
        fs::metadata(self.path(binary)).ok().map(|file| file.len())
    }

    /// Opens or creates the partial download of a binary, for appending.
    pub(crate) fn partial_file(&self, binary: BlobDigest) -> io::Result<File> {
        self.make_directory()?;
        File::options()
            .create(true)
            .append(true)
            .open(atomic_file::temporary_path(&self.path(binary)))
    }

    /// Removes the partial download of a binary, which may have filled the disk.
    pub(crate) fn discard_partial_file(&self, binary: BlobDigest) {
        // If this fails, the next attempt continues the download.
        drop(atomic_file::remove(&atomic_file::temporary_path(&self.path(binary))));
    }

    /// Verifies a finished download and stores it as a binary. Removes the download if its digest is wrong.
    pub(crate) fn complete(&self, binary: BlobDigest) -> io::Result<()> {
        let path = self.path(binary);
        let partial_file = atomic_file::temporary_path(&self.path(binary));
        if digest_of(&partial_file)? != binary {
            atomic_file::remove(&partial_file)?;
            return Err(io::Error::other("the received binary is not the requested one"));
        }
        install(&partial_file, &path)
    }

    /// Stores an uploaded binary, and returns its digest.
    pub(crate) async fn receive(
        &self,
        chunks: BoxStream<'static, io::Result<Bytes>>,
    ) -> Result<BlobDigest, String> {
        let path = atomic_file::temporary_path(&self.data_dir.join(DIRECTORY).join("upload"));
        self.receive_at(path.clone(), chunks)
            .await
            .inspect_err(|_| drop(atomic_file::remove(&path)))
    }

    /// Writes an upload to a temporary path, and moves it to that of its digest.
    async fn receive_at(
        &self,
        path: PathBuf,
        mut chunks: BoxStream<'static, io::Result<Bytes>>,
    ) -> Result<BlobDigest, String> {
        let failed = |why: io::Error| format!("can't store the binary: {why}");
        self.make_directory().map_err(failed)?;
        let mut file =
            tokio::fs::File::from_std(atomic_file::create(&path, 0o700).map_err(failed)?);
        let mut hash = Sha256::new();
        let mut bytes = 0;
        while let Some(chunk) = chunks.next().await {
            let chunk = chunk.map_err(failed)?;
            bytes += chunk.len() as u64;
            if bytes > BINARY_BYTES_MAX {
                return Err(format!("the binary is larger than {BINARY_BYTES_MAX} bytes"));
            }
            hash.update(&chunk);
            tokio::io::AsyncWriteExt::write_all(&mut file, &chunk).await.map_err(failed)?;
        }
        tokio::io::AsyncWriteExt::flush(&mut file).await.map_err(failed)?;
        drop(file);
        let binary = BlobDigest(hash.finalize().into());
        let target = self.path(binary);
        let installed = tasks::blocking(move || install(&path, &target)).await;
        installed.map_err(io::Error::other).flatten().map_err(failed)?;
        Ok(binary)
    }

    /// Removes all partial files, and all binaries except for the running one, the chosen one, and `needed`.
    pub(crate) fn prune(&self, needed: Option<BlobDigest>) {
        let chosen = self.read_choice().chosen.map(|chosen| chosen.binary);
        let needed = needed.map(|binary| binary.to_string());
        let running =
            CURRENT_EXE.as_ref().ok().and_then(|path| path.file_name()).and_then(OsStr::to_str);
        let Ok(entries) = fs::read_dir(self.data_dir.join(DIRECTORY)) else { return };
        for entry in entries.flatten() {
            let name = entry.file_name();
            let name = name.to_str();
            if name != running && name != chosen.as_deref() && name != needed.as_deref() {
                // If this fails, the next call tries again.
                drop(fs::remove_file(entry.path()));
            }
        }
    }

    /// The digest of the binary that this process runs.
    pub(crate) fn running_binary(&self) -> io::Result<BlobDigest> {
        let current_exe = current_exe()?;
        let name = current_exe.file_name().and_then(OsStr::to_str);
        match name.and_then(|name| name.parse().ok()) {
            Some(digest) if self.contains(current_exe) => Ok(digest),
            Some(_) | None => digest_of(Path::new("/proc/self/exe")),
        }
    }

    /// Makes a binary run instead of the installed one from now on.
    pub(crate) fn choose(&self, binary: BlobDigest) -> Result<(), String> {
        let known = self.read_choice().chosen.map(|chosen| chosen.instead_of.path);
        let installed = current_exe().and_then(|current_exe| match known {
            Some(path) if self.contains(current_exe) => Installed::at(&path),
            Some(_) | None => Installed::at(current_exe),
        });
        let instead_of = installed.map_err(|error| error.to_string())?;
        self.write_choice(&Choice {
            chosen: Some(Chosen { binary: binary.to_string(), instead_of }),
            failure: None,
        })
    }

    /// Records that an upgrade failed on this node.
    pub(crate) fn record_failure(&self, started: WallTime, why: &str) {
        let failure = Some(Failure { started: started.0, why: why.to_owned() });
        if let Err(error) = self.write_choice(&Choice { failure, ..self.read_choice() }) {
            warn!(error, "can't record why the upgrade failed");
        }
    }

    /// The last upgrade that failed on this node.
    pub(crate) fn failure(&self) -> Option<Failure> {
        self.read_choice().failure
    }

    /// Replaces this process with the chosen binary, if there is one and the installed binary was not replaced since
    /// the choice. Otherwise returns.
    pub(crate) fn exec_chosen(&self) {
        let Ok(current_exe) = current_exe() else { return };
        let Some(chosen) = self.read_choice().chosen else { return };
        if self.contains(current_exe) {
            return;
        }
        if Installed::at(current_exe).is_ok_and(|installed| installed == chosen.instead_of) {
            let error = daemon_command(&self.data_dir.join(DIRECTORY).join(chosen.binary)).exec();
            print_error(&format!(
                "can't start the upgraded binary, so the installed one is used: {error}"
            ));
        } else if let Err(error) = self.write_choice(&Choice::default()) {
            print_error(&error);
        }
    }

    /// Whether a path is in the directory of the binaries. The path must be canonical, like the kernel's path of a
    /// process's binary.
    fn contains(&self, path: &Path) -> bool {
        let directory = self.data_dir.join(DIRECTORY).canonicalize();
        directory.is_ok_and(|directory| path.parent() == Some(&directory))
    }

    fn make_directory(&self) -> io::Result<()> {
        disk::make_directory(&self.data_dir.join(DIRECTORY), 0o700).map_err(io::Error::other)
    }

    /// Reads the choice. A missing or unreadable file counts as no choice, so that the installed binary runs.
    fn read_choice(&self) -> Choice {
        let content = disk::read_optional(&self.data_dir.join(CHOICE_FILE)).ok().flatten();
        content.and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or_default()
    }

    fn write_choice(&self, choice: &Choice) -> Result<(), String> {
        let json = serde_json::to_vec_pretty(choice).map_err(|error| error.to_string())?;
        let written = disk::write_durably(&self.data_dir.join(CHOICE_FILE), &json, 0o600);
        written.map_err(|error| error.to_string())
    }
}

/// Replaces this process with a binary, which inherits the sockets of systemd's file descriptor store. Returns only if
/// that fails.
pub(crate) fn exec_binary(binary: &Path) -> io::Error {
    let sockets = systemd::inheritable_sockets();
    sockets.pass_to(&mut daemon_command(binary)).exec()
}

/// The command that runs a binary with the arguments of this process.
pub(crate) fn daemon_command(binary: &Path) -> Command {
    let mut command = Command::new(binary);
    command.arg0("fizz").args(std::env::args_os().skip(1));
    command
}

pub(crate) fn current_exe() -> io::Result<&'static Path> {
    CURRENT_EXE.as_deref().map_err(|error| io::Error::other(error.to_string()))
}

/// Prints to standard error, for use before logging has started.
fn print_error(text: &str) {
    // Standard error may be closed, and then the error cannot be reported.
    let _ = writeln!(io::stderr(), "fizz daemon: {text}");
}

/// Makes a complete file executable and moves it to its final path, durably.
fn install(from: &Path, to: &Path) -> io::Result<()> {
    let file = File::open(from)?;
    file.set_permissions(fs::Permissions::from_mode(0o700))?;
    file.sync_all()?;
    atomic_file::rename_durably(from, to)
}

fn digest_of(path: &Path) -> io::Result<BlobDigest> {
    let mut file = File::open(path)?;
    let mut hash = Sha256::new();
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match file.read(&mut chunk)? {
            0 => return Ok(BlobDigest(hash.finalize().into())),
            read => hash.update(chunk.get(..read).unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::persistence::disk::tests::Scratch;
    use futures_util::stream;

    fn chunks(text: &'static [&'static str]) -> BoxStream<'static, io::Result<Bytes>> {
        stream::iter(text.iter().map(|chunk| Ok(Bytes::from(*chunk)))).boxed()
    }

    #[tokio::test]
    async fn a_binary_is_stored_by_its_digest_until_it_is_not_needed() {
        let scratch = Scratch::new();
        let binaries = BinaryStore::at(&scratch.0);
        let first = binaries.receive(chunks(&["ab", "c"])).await.unwrap();
        let expected = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
        assert_eq!(first.to_string(), expected);
        assert_eq!(fs::metadata(binaries.path(first)).unwrap().permissions().mode() & 0o777, 0o700);
        let second = binaries.receive(chunks(&["x"])).await.unwrap();
        binaries.prune(Some(second));
        assert_eq!((binaries.length(first), binaries.length(second)), (None, Some(1)));
        binaries.choose(second).unwrap();
        binaries.prune(None);
        assert_eq!(binaries.length(second), Some(1));
    }

    #[tokio::test]
    async fn failed_transfers_leave_no_files() {
        let scratch = Scratch::new();
        let binaries = BinaryStore::at(&scratch.0);
        let broken = chunks(&["ab"]).chain(stream::iter([Err(io::Error::other("reset"))]));
        assert!(binaries.receive(broken.boxed()).await.unwrap_err().contains("reset"));
        binaries.partial_file(BlobDigest([1; 32])).unwrap().write_all(b"ab").unwrap();
        binaries.discard_partial_file(BlobDigest([1; 32]));
        assert_eq!(fs::read_dir(scratch.0.join(DIRECTORY)).unwrap().count(), 0);
    }

    #[test]
    fn a_received_file_is_stored_only_if_it_has_the_expected_digest() {
        let scratch = Scratch::new();
        let binaries = BinaryStore::at(&scratch.0);
        let expected = BlobDigest(Sha256::digest(b"whole").into());
        binaries.partial_file(expected).unwrap().write_all(b"who").unwrap();
        binaries.partial_file(expected).unwrap().write_all(b"le").unwrap();
        binaries.complete(expected).unwrap();
        assert_eq!(binaries.length(expected), Some(5));
        let other = BlobDigest([7; 32]);
        binaries.partial_file(other).unwrap().write_all(b"whole").unwrap();
        assert!(
            binaries.complete(other).unwrap_err().to_string().contains("not the requested one")
        );
        assert_eq!(
            binaries.partial_file(other).unwrap().metadata().unwrap().len(),
            0,
            "the wrong file was removed"
        );
    }

    #[test]
    fn a_replaced_binary_is_detected() {
        let scratch = Scratch::new();
        let installed = scratch.0.join("fizz");
        fs::write(&installed, "one").unwrap();
        let before = Installed::at(&installed).unwrap();
        assert_eq!(Installed::at(&installed).unwrap(), before);
        fs::write(atomic_file::temporary_path(&installed), "two").unwrap();
        fs::rename(atomic_file::temporary_path(&installed), &installed).unwrap();
        assert_ne!(Installed::at(&installed).unwrap(), before);
    }

    #[test]
    fn a_failure_is_kept_until_a_binary_is_chosen() {
        let scratch = Scratch::new();
        let binaries = BinaryStore::at(&scratch.0);
        assert_eq!(binaries.failure(), None);
        binaries.record_failure(WallTime(5), "it hangs");
        assert_eq!(binaries.failure(), Some(Failure { started: 5, why: "it hangs".to_owned() }));
        binaries.choose(BlobDigest([1; 32])).unwrap();
        assert_eq!(binaries.failure(), None);
    }
}
