//! The data of volumes and bind mounts: copies between nodes by rsync, and backups by restic. The module `node` decides
//! what happens to the data.

pub mod confined_mounts;
mod copies;
mod digest;
mod job;
mod listing;
pub mod patch;
pub mod probe;
pub mod restic;
pub mod rsync;
#[cfg(test)]
mod tests;
mod tree;
mod volumes;

pub use digest::Digest;
pub use job::DISK_TIMEOUT;
pub use listing::{Entry, Listing, Writers};
pub use tree::{Job, Tree};
pub use volumes::{LockedVolume, VolumeMetadata, VolumeStore};
