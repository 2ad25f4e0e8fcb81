//! Measures the free space and inodes of file systems, with statvfs(3).

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    time::Duration,
};

use fizz_doctor::{DiskUse, FactResult, FileSystem};
use fizz_runtime::Runtime;
use nix::{
    libc,
    sys::statvfs::{FsFlags, statvfs},
};
use tokio::time::timeout;

use crate::config::Config;

const RUNTIME_TIMEOUT: Duration = Duration::from_secs(3);

/// One in this many bytes of a file system stay free, so that no service finds its disk full.
const RESERVE_DIVISOR: u64 = 10;

/// The default data directories of runtimes, for a runtime that does not answer.
const DEFAULT_RUNTIME_ROOTS: [&str; 3] =
    ["/var/lib/docker", "/var/lib/containers", "/var/lib/containerd"];

/// File systems that were measured, each once.
#[derive(Default)]
pub(crate) struct FileSystems {
    pub(crate) measured: Vec<FactResult<FileSystem>>,
    /// Their device numbers.
    pub(crate) devices: Vec<u64>,
}

/// How many bytes work that is not essential may write to the file system of a directory. It blocks.
pub(crate) fn spare_bytes(directory: &Path) -> std::io::Result<u64> {
    let space = statvfs(directory)?;
    // As in df(1), the blocks that are reserved for root are not part of the size.
    let size = space.blocks().saturating_sub(space.blocks_free()) + space.blocks_available();
    let blocks = space.blocks_available().saturating_sub(size / RESERVE_DIVISOR);
    Ok(blocks.saturating_mul(space.fragment_size()))
}

/// The directories to which a runtime writes. There are none if it does not tell.
pub(crate) async fn runtime_directories(runtime: &dyn Runtime) -> Vec<PathBuf> {
    let Ok(Ok(info)) = timeout(RUNTIME_TIMEOUT, runtime.info()).await else { return vec![] };
    let stores = match timeout(RUNTIME_TIMEOUT, runtime.image_store_directories()).await {
        Ok(Ok(stores)) => stores,
        // The usual places are better than none.
        Ok(Err(_)) | Err(_) => default_runtime_roots().collect(),
    };
    [PathBuf::from(info.root)].into_iter().chain(stores).filter(|it| it.is_absolute()).collect()
}

fn default_runtime_roots() -> impl Iterator<Item = PathBuf> {
    DEFAULT_RUNTIME_ROOTS.iter().map(PathBuf::from).filter(|path| path.exists())
}

/// The file systems to which the daemon and the runtime write. `runtime_roots` are its [`runtime_directories`].
pub(crate) fn own_file_systems(config: &Config, runtime_roots: &[PathBuf]) -> FileSystems {
    let mut directories = vec![
        (DiskUse::Node, "the daemon's data", config.data_dir.clone(), Some("data_dir")),
        (DiskUse::RunDirectory, "sockets and secrets", config.run_dir.clone(), Some("run_dir")),
    ];
    let default_roots = default_runtime_roots().filter(|_| runtime_roots.is_empty());
    let runtime_roots = runtime_roots.iter().cloned().chain(default_roots);
    directories
        .extend(runtime_roots.map(|root| (DiskUse::Node, "images and containers", root, None)));
    let mut devices = vec![];
    let mut file_systems = vec![];
    for (used_for, contents, path, setting) in directories {
        let Some(path) = path.ancestors().find(|ancestor| ancestor.exists()) else { continue };
        let device = fs::metadata(path).map(|metadata| metadata.dev());
        if device.as_ref().is_ok_and(|device| devices.contains(device)) {
            continue;
        }
        devices.extend(device);
        file_systems.push(read_file_system(used_for, contents, path, setting));
    }
    FileSystems { measured: file_systems, devices }
}

pub(crate) fn read_file_system(
    used_for: DiskUse,
    contents: &'static str,
    path: &Path,
    setting: Option<&'static str>,
) -> FactResult<FileSystem> {
    let stats = statvfs(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let bytes = |blocks: libc::fsblkcnt_t| blocks.saturating_mul(stats.fragment_size());
    Ok(FileSystem {
        used_for,
        contents,
        path: path.display().to_string(),
        setting,
        bytes: (bytes(stats.blocks_available()), bytes(stats.blocks())),
        inodes: (stats.files_available(), stats.files()),
        is_read_only: stats.flags().contains(FsFlags::ST_RDONLY),
    })
}
