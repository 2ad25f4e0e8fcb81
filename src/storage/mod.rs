//! The data of volumes and bind mounts: copies between nodes by rsync, and backups by restic. The module `node` decides
//! what happens to the data.

mod copies;
pub mod restic;
pub mod rsync;
mod volumes;

pub use volumes::{LockedVolume, VolumeMetadata, VolumeStore};
