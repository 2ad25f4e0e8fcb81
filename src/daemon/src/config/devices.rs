//! The settings for devices.

use std::{collections::BTreeMap, path::PathBuf};

use fizz_runtime::cdi::CdiDirs;

use super::{error::ConfigError, file::DevicesFile};

/// Where this node finds its devices, and its generic resources (countable resources, as in Docker Swarm).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeviceSettings {
    /// The directories with specs of the Container Device Interface (CDI).
    pub cdi_dirs: CdiDirs,
    /// The directory in which NVIDIA's driver lists its GPUs.
    pub nvidia_dir: PathBuf,
    /// The number of each kind of generic resource.
    pub generic_resources: BTreeMap<String, u64>,
}

impl DeviceSettings {
    pub(super) fn new(file: DevicesFile) -> Result<Self, ConfigError> {
        let cdi_dirs = file
            .cdi_dirs
            .map(|list| {
                let dirs = list.split(',').map(str::trim).filter(|text| !text.is_empty());
                CdiDirs(dirs.map(PathBuf::from).collect())
            })
            .unwrap_or_default();
        if let Some(dir) = cdi_dirs.0.iter().find(|dir| dir.is_relative()) {
            return Err(ConfigError::Invalid(format!(
                "`devices.cdi_dirs`: `{}` must be an absolute path",
                dir.display()
            )));
        }
        Ok(Self {
            cdi_dirs,
            nvidia_dir: file.nvidia_dir.unwrap_or_else(|| "/proc/driver/nvidia/gpus".into()),
            generic_resources: file.generic_resources.unwrap_or_default(),
        })
    }
}
