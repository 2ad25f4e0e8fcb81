//! Passes over volumes between two directories, with real versions of rsync and without a cluster.

mod cases;
mod large_files;
mod random_trees;

use std::{
    collections::BTreeMap,
    fs,
    io::Write,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
};

use fizz_daemon::volume_pass::{self, LargeFiles, Pass, PassError, PassKind, Sender};
use fizz_model::NodeId;
use fizz_runtime::NoRuntime;
use fizz_storage::{VolumeStore, rsync::Programs};

const MIB: usize = 1 << 20;

/// Counts the receiver's runs of rsync, as a wrong first attempt would be repaired by the second.
const COUNT_RUNS: &str = "echo >> ../../../runs";

fn runs(link: &Link) -> usize {
    fs::read(link.directory.join("runs")).unwrap().len()
}

/// The installed rsync and those in `FIZZ_E2E_OLD_RSYNC`, each as the sender for each as the receiver.
fn rsync_pairs() -> Vec<(PathBuf, PathBuf)> {
    let mut programs = vec![PathBuf::from("rsync")];
    match std::env::var_os("FIZZ_E2E_OLD_RSYNC") {
        Some(paths) => programs.extend(std::env::split_paths(&paths)),
        // The test runner would hide what `eprintln` prints.
        None => std::io::stderr()
            .write_all(b"FIZZ_E2E_OLD_RSYNC is not set: only the installed rsync is tested\n")
            .unwrap(),
    }
    let pairs_of = |from: &PathBuf| programs.iter().map(|to| (from.clone(), to.clone())).collect();
    programs.iter().flat_map::<Vec<_>, _>(pairs_of).collect()
}

/// A volume on one node, and its copies on another.
struct Link {
    directory: PathBuf,
    /// The sender's and the receiver's.
    programs: [Programs; 2],
    stores: [VolumeStore; 2],
    runtime: tokio::runtime::Runtime,
    /// The time of the complete copy that counts.
    complete_ms: Option<u64>,
    /// What was sent in the latest pass.
    sent_bytes: u64,
    large_files: LargeFiles,
}

impl Link {
    fn new((sender, receiver): (PathBuf, PathBuf)) -> Self {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        // Unlike /tmp, it is no tmpfs, where digests are not reused.
        let directory =
            PathBuf::from(format!("/var/tmp/fizz-copies-{}-{number}", std::process::id()));
        fs::create_dir_all(directory.join("source")).unwrap();
        let programs = [sender, receiver].map(|rsync| Programs {
            rsync,
            shell: env!("CARGO_BIN_EXE_fizz").to_owned(),
            run_dir: directory.clone(),
        });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        Self {
            directory,
            programs,
            stores: new_stores(),
            runtime,
            complete_ms: None,
            sent_bytes: 0,
            large_files: LargeFiles::Patch,
        }
    }

    fn installed() -> Self {
        Self::new(("rsync".into(), "rsync".into()))
    }

    fn source(&self) -> PathBuf {
        self.directory.join("source")
    }

    fn partial_copy(&self) -> PathBuf {
        self.directory.join("target.fizz-copy/partial/data")
    }

    fn complete_copy(&self) -> PathBuf {
        self.directory.join(format!("target.fizz-copy/complete-{}/data", self.complete_ms.unwrap()))
    }

    /// Makes the receiver run a script after each run of rsync, in the directory of the copy.
    fn run_after_receiving(&mut self, script: &str) {
        let (path, rsync) = (self.directory.join("rsync.sh"), self.programs[1].rsync.display());
        // Another thread's child could inherit the file while it is open for writing, and then it could not be run.
        let text = self.directory.join("rsync.txt");
        fs::write(&text, format!("#!/bin/sh\n{rsync} \"$@\" || exit\ncd data\n{script}\n"))
            .unwrap();
        assert!(std::process::Command::new("cp").arg(text).arg(&path).status().unwrap().success());
        fs::set_permissions(&path, PermissionsExt::from_mode(0o755)).unwrap();
        self.programs[1].rsync = path;
    }

    fn try_pass(&mut self, kind: PassKind) -> Result<(), PassError> {
        let (began_ms, sent_bytes) = (self.complete_ms.unwrap_or(0) + 1, AtomicU64::new(0));
        let [source, target] = ["source", "target"].map(|name| self.directory.join(name));
        let [source, target] = [source.to_str().unwrap(), target.to_str().unwrap()];
        let (sent, received) = self.runtime.block_on(async {
            let (path, facts) = self.stores[0].lock(source).await.open_source().await.unwrap();
            let tree = self.stores[0].source_tree(source, path);
            let pass = Pass { facts, began_ms, kind, standby_copy_ms: self.complete_ms };
            let sender = Sender {
                programs: &self.programs[0],
                tree: &tree,
                pass: &pass,
                sent_bytes: &sent_bytes,
            };
            let (near, far) = tokio::io::duplex(1 << 20);
            let volume = self.stores[1].lock(target).await;
            // Each side closes its end when it is done.
            let send = async { sender.send(&mut { near }, self.large_files).await };
            let receive = async {
                let programs = &self.programs[1];
                volume_pass::receive(
                    &mut { far },
                    programs,
                    &volume,
                    pass.clone(),
                    self.large_files,
                )
                .await
            };
            tokio::join!(send, receive)
        });
        self.sent_bytes = sent_bytes.into_inner();
        sent.and(received)?;
        if kind == PassKind::Last {
            self.complete_ms = Some(began_ms);
        }
        Ok(())
    }

    fn pass(&mut self, kind: PassKind) {
        let result = self.try_pass(kind);
        assert_eq!(result, Ok(()), "{:?}", self.programs);
    }

    /// Makes a last pass, and compares the copy without any code of Fizz.
    fn complete(&mut self) {
        self.pass(PassKind::Last);
        let (original, copy) = (describe(&self.source()), describe(&self.complete_copy()));
        assert!(original.keys().eq(copy.keys()), "{:?}\n{:?}", original.keys(), copy.keys());
        for ((path, original), copy) in original.iter().zip(copy.values()) {
            assert_eq!(original.0, copy.0, "{path:?} with {:?}", self.programs);
            assert!(original.1 == copy.1, "the bytes of {path:?} with {:?}", self.programs);
        }
    }

    /// Makes passes until the sender reuses the digests of all files, which it does once they are two seconds old.
    fn settle(&mut self) {
        let source = self.source();
        let is_settled = crate::wait::poll_until(|| {
            let tree = self.stores[0].source_tree(source.to_str().unwrap(), source.clone());
            self.runtime.block_on(async {
                tree.list_and_hash(fizz_storage::Writers::Running).await.unwrap();
                tree.list().await.unwrap().unhashed().is_empty()
            })
        });
        assert!(is_settled, "the sender does not reuse all digests");
        self.pass(PassKind::Changes);
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.directory));
    }
}

fn new_stores() -> [VolumeStore; 2] {
    [1, 2].map(|node| VolumeStore::new(NodeId(node), Arc::new(NoRuntime)))
}

/// The metadata and the bytes of everything at and below a path.
fn describe(root: &Path) -> BTreeMap<PathBuf, (String, Vec<u8>)> {
    let (mut found, mut pending) = (BTreeMap::new(), vec![root.to_owned()]);
    while let Some(path) = pending.pop() {
        let metadata = fs::symlink_metadata(&path).unwrap();
        if metadata.is_dir() {
            pending.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
        }
        found.insert(path, metadata);
    }
    let relative = |path: &Path| path.strip_prefix(root).unwrap().to_owned();
    let describe_one = |(path, it): (&PathBuf, &fs::Metadata)| {
        let links = found.iter().filter(|(_, other)| it.is_file() && other.ino() == it.ino());
        let links: Vec<PathBuf> = links.map(|(path, _)| relative(path)).collect();
        // rsync sets the times of other entries only if their seconds differ.
        let time = (it.mtime(), if it.is_file() { it.mtime_nsec() } else { 0 });
        let (mode, owner, attributes) = (it.mode(), (it.uid(), it.gid()), attributes(path));
        let bytes = match (it.is_file(), it.is_symlink()) {
            (true, _) => fs::read(path).unwrap(),
            (_, true) => fs::read_link(path).unwrap().as_os_str().as_bytes().to_vec(),
            _ => it.rdev().to_be_bytes().to_vec(),
        };
        (relative(path), (format!("{mode:o} {owner:?} {time:?} {links:?} {attributes:?}"), bytes))
    };
    found.iter().map(describe_one).collect()
}

/// The extended attributes of a file, with its ACLs and without its SELinux label.
fn attributes(path: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut list = [0_u8; 4096];
    let length = rustix::fs::llistxattr(path, &mut list).unwrap();
    let names = std::str::from_utf8(&list[..length]).unwrap().split_terminator('\0');
    let names = names.filter(|name| *name != "security.selinux");
    names.map(|name| (name.to_owned(), attribute(path, name).unwrap())).collect()
}

fn attribute(path: &Path, name: &str) -> Option<Vec<u8>> {
    let mut value = [0_u8; 4096];
    let length = rustix::fs::lgetxattr(path, name, &mut value).ok()?;
    Some(value[..length].to_vec())
}

/// Bytes that depend on the seed and do not repeat.
fn noise(seed: u64, length: usize) -> Vec<u8> {
    use rand::{Rng, SeedableRng};
    let mut bytes = vec![0; length];
    rand::rngs::StdRng::seed_from_u64(seed).fill_bytes(&mut bytes);
    bytes
}

/// Writes into a file, and restores its modification time.
fn overwrite_unnoticed(path: &Path, offset: u64, bytes: &[u8]) {
    let file = fs::File::options().write(true).open(path).unwrap();
    let modified = file.metadata().unwrap().modified().unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, bytes, offset).unwrap();
    file.set_modified(modified).unwrap();
}
