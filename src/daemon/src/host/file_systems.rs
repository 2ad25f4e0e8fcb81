//! Measures the free space and inodes of file systems, with statvfs(3).

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use fizz_doctor::{DiskUse, FactResult, FileSystem};
use nix::{
    libc,
    sys::statvfs::{FsFlags, statvfs},
};

use crate::config::Config;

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

/// The file systems to which the daemon and the runtime write. `runtime_root` is the runtime's data directory, if it is
/// known.
pub(crate) fn own_file_systems(config: &Config, runtime_root: &Option<PathBuf>) -> FileSystems {
    let mut directories = vec![
        (DiskUse::Node, "the daemon's data", config.data_dir.clone(), Some("data_dir")),
        (DiskUse::RunDirectory, "sockets and secrets", config.run_dir.clone(), Some("run_dir")),
    ];
    let default_roots = DEFAULT_RUNTIME_ROOTS
        .iter()
        .map(PathBuf::from)
        .filter(|path| runtime_root.is_none() && path.exists());
    let runtime_roots = runtime_root.iter().cloned().chain(default_roots);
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
