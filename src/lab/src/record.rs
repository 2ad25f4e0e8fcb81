//! A lab's directories, and its *record*: the file with its properties, which is written before anything else of the
//! lab is created.
//!
//! `/run/fizz-lab/NAME` contains the record, and the nodes' sockets, configuration and logs. `/var/lib/fizz-lab/NAME`
//! contains the nodes' data. The lab's processes and control groups contain its name, too, and its namespaces and
//! mounts end with its processes. So the name is enough to remove a lab whose creation was interrupted at any point.

use std::{
    collections::BTreeSet,
    fs::{self, DirBuilder, File},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
    process::Stdio,
};

use fizz_client::Error;
use fizz_io::atomic_file;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    faults::Faults,
    model::{Engine, LABS_MAX, LabName, LabNode},
};

/// The parent of all labs' directories whose files a reboot may delete.
const RUN_ROOT: &str = "/run/fizz-lab";

/// The parent of all labs' data directories.
const DATA_ROOT: &str = "/var/lib/fizz-lab";

/// The properties of a lab.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabRecord {
    /// The lab's number, which is unique on this machine and part of the nodes' addresses.
    pub number: u8,
    /// The number of nodes.
    pub nodes: u8,
    /// The container runtime of the nodes.
    pub runtime: Engine,
    /// Whether the nodes form one cluster.
    pub cluster: bool,
    /// Whether the lab's creation was completed. An incomplete lab is
    /// removed by the next `fizz lab up` or `fizz lab down` of its name.
    pub ready: bool,
}

impl LabRecord {
    /// The lab's nodes.
    pub fn nodes(&self) -> Vec<LabNode> {
        LabNode::all(self.nodes).collect()
    }
}

/// The paths of a lab's files.
#[derive(Clone, Debug)]
pub struct LabPaths {
    /// The lab's name.
    pub name: LabName,
    /// The directory of the record, sockets, configuration and logs. A reboot may delete it.
    pub(crate) run_dir: PathBuf,
    /// The directory of the nodes' data.
    pub(crate) data_dir: PathBuf,
}

/// The lock that a command holds while it changes a lab.
#[derive(Debug)]
pub struct Lock {
    directory: File,
}

impl Lock {
    /// A second handle of the same lock, which is released when both handles are dropped.
    pub fn share(&self) -> Result<Self, Error> {
        let directory = self.directory.try_clone();
        Ok(Self { directory: directory.map_err(Error::io("can't share a lab's lock"))? })
    }
}

impl From<Lock> for Stdio {
    /// Lets a child process hold the lock as its standard input.
    fn from(lock: Lock) -> Self {
        lock.directory.into()
    }
}

impl LabPaths {
    /// The paths of the lab with this name, which need not exist.
    pub fn new(name: LabName) -> Self {
        let run_dir = Path::new(RUN_ROOT).join(name.as_str());
        let data_dir = Path::new(DATA_ROOT).join(name.as_str());
        Self { name, run_dir, data_dir }
    }

    /// The directory of a node's sockets, configuration and logs.
    pub(crate) fn node_run_dir(&self, node: LabNode) -> PathBuf {
        self.run_dir.join(node.to_string())
    }

    /// The directory of a node's data.
    pub(crate) fn node_data_dir(&self, node: LabNode) -> PathBuf {
        self.data_dir.join(node.to_string())
    }

    /// The address of a node's daemon for the option `--host`.
    pub fn host(&self, node: LabNode) -> String {
        format!("unix://{}", self.socket(node).display())
    }

    /// The API socket of a node's daemon.
    pub(crate) fn socket(&self, node: LabNode) -> PathBuf {
        self.node_run_dir(node).join("fizz.sock")
    }

    /// The socket of a node's container runtime.
    pub(crate) fn runtime_socket(&self, node: LabNode) -> PathBuf {
        self.node_run_dir(node).join("runtime.sock")
    }

    /// The configuration file of a node's container runtime, which only some runtimes have.
    pub(crate) fn runtime_config_file(&self, node: LabNode) -> PathBuf {
        self.node_run_dir(node).join("runtime.toml")
    }

    /// The configuration file of a node's daemon.
    pub(crate) fn config_file(&self, node: LabNode) -> PathBuf {
        self.node_run_dir(node).join("config.yaml")
    }

    /// The log of a program of a node: `fizz`, `runtime` or `machine`, which is the node's init process.
    pub(crate) fn log_file(&self, node: LabNode, program: &str) -> PathBuf {
        self.node_run_dir(node).join(format!("{program}.log"))
    }

    /// Locks the lab, and creates its directory if there is none. If
    /// another command holds the lock, this calls `on_wait` and waits.
    ///
    /// The lock is on the directory itself, so no lock file remains. A new init process of a node holds the lock, too,
    /// until its command line names the lab. So the holder of the lock finds all processes of the lab.
    pub fn lock(&self, on_wait: impl FnOnce()) -> Result<Lock, Error> {
        lock(&self.run_dir, on_wait)
    }

    /// Creates a directory and its parents.
    pub(crate) fn create_dir(path: &Path) -> Result<(), Error> {
        let created = DirBuilder::new().recursive(true).mode(0o755).create(path);
        created.map_err(Error::io(format!("can't create {}", path.display())))
    }

    /// The lab's record, if there is one.
    pub fn record(&self) -> Result<Option<LabRecord>, Error> {
        read(&self.run_dir.join("lab.json"))
    }

    /// The record of a lab whose creation was completed, or an error.
    pub fn require_record(&self) -> Result<LabRecord, Error> {
        self.record()?.filter(|record| record.ready).ok_or_else(|| {
            Error::Failed(format!(
                "lab `{}` does not exist; create it with `sudo fizz lab up --name {}`, or list labs with `sudo fizz \
                 lab ls`",
                self.name, self.name
            ))
        })
    }

    /// Stores the record.
    pub fn write_record(&self, record: LabRecord) -> Result<(), Error> {
        write(&self.run_dir.join("lab.json"), &record)
    }

    /// The injected faults of the lab's network.
    pub fn faults(&self) -> Result<Faults, Error> {
        Ok(read(&self.run_dir.join("faults.json"))?.unwrap_or_default())
    }

    /// Stores the injected faults of the lab's network.
    pub fn write_faults(&self, faults: &Faults) -> Result<(), Error> {
        write(&self.run_dir.join("faults.json"), faults)
    }

    /// Stores the record of a new lab, and gives it a number that no other lab has.
    pub fn create_record(&self, record: LabRecord) -> Result<LabRecord, Error> {
        let _lock = lock(Path::new(RUN_ROOT), || {})?;
        let mut used_numbers = BTreeSet::new();
        for name in lab_names()? {
            used_numbers.extend(Self::new(name).record()?.map(|record| record.number));
        }
        let number =
            (1..=LABS_MAX).find(|number| !used_numbers.contains(number)).ok_or_else(|| {
                let message = "too many labs; remove one with `fizz lab down`";
                Error::Failed(message.to_owned())
            })?;
        let record = LabRecord { number, ..record };
        self.write_record(record)?;
        Ok(record)
    }

    /// Removes all files of the lab, but not its run directory, which is locked.
    pub(crate) fn remove_files(&self) -> Result<(), Error> {
        remove(&self.data_dir)?;
        let message = || format!("can't clear {}", self.run_dir.display());
        let entries = fs::read_dir(&self.run_dir).map_err(Error::io(message()))?;
        for entry in entries.flatten() {
            let path = entry.path();
            let is_directory = entry.file_type().is_ok_and(|kind| kind.is_dir());
            let removed = if is_directory {
                remove(&path)
            } else {
                fs::remove_file(&path).map_err(Error::io(message()))
            };
            removed?;
        }
        Ok(())
    }

    /// Removes the lab's directories.
    pub fn remove(&self) -> Result<(), Error> {
        remove(&self.data_dir)?;
        remove(&self.run_dir)?;
        // These calls fail while there are other labs.
        drop(fs::remove_dir(DATA_ROOT));
        drop(fs::remove_dir(RUN_ROOT));
        Ok(())
    }

    /// Whether the lab has any files.
    pub fn exists(&self) -> bool {
        self.run_dir.exists() || self.data_dir.exists()
    }
}

/// The names of all labs that have any files.
pub fn lab_names() -> Result<BTreeSet<LabName>, Error> {
    let mut names = BTreeSet::new();
    for root in [RUN_ROOT, DATA_ROOT] {
        let entries = match fs::read_dir(root) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            Err(error) => return Err(Error::io(format!("can't read {root}"))(error)),
        };
        names
            .extend(entries.flatten().filter_map(|entry| entry.file_name().to_str()?.parse().ok()));
    }
    Ok(names)
}

/// How often a lock is tried, as the directory may be removed while a command waits for its lock.
const LOCK_ATTEMPTS_MAX: u32 = 100;

fn lock(path: &Path, on_wait: impl FnOnce()) -> Result<Lock, Error> {
    let failed = |error| Error::io(format!("can't lock {}", path.display()))(error);
    let mut on_wait = Some(on_wait);
    for _ in 0..LOCK_ATTEMPTS_MAX {
        LabPaths::create_dir(path)?;
        let Ok(directory) = File::open(path) else { continue };
        if directory.try_lock().is_err() {
            if let Some(on_wait) = on_wait.take() {
                on_wait();
            }
            directory.lock().map_err(failed)?;
        }
        // The lock is worthless if the directory was removed, or replaced by a new one.
        let locked = directory.metadata().map_err(failed)?;
        if fs::metadata(path)
            .is_ok_and(|current| (current.dev(), current.ino()) == (locked.dev(), locked.ino()))
        {
            return Ok(Lock { directory });
        }
    }
    Err(failed(io::Error::other("it keeps being removed")))
}

/// Reads a JSON file, if it exists.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Error> {
    let message = || format!("can't read {}", path.display());
    match fs::read(path) {
        Ok(bytes) => match serde_json::from_slice(&bytes) {
            Ok(value) => Ok(Some(value)),
            Err(error) => Err(Error::io(message())(error.into())),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(Error::io(message())(error)),
    }
}

/// Replaces a JSON file atomically.
pub(crate) fn write<T: Serialize>(path: &Path, value: &T) -> Result<(), Error> {
    let written = atomic_file::replace(path, 0o666, |file| {
        file.write_all(&serde_json::to_vec_pretty(value)?)
    });
    written.map_err(Error::io(format!("can't write {}", path.display())))
}

/// Removes a directory, if it exists.
fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(Error::io(format!(
            "can't remove {}; stop the processes that use it and run `fizz lab down` again",
            path.display()
        ))(error)),
        Ok(()) | Err(_) => Ok(()),
    }
}
