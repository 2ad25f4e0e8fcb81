//! The data of this node's volumes: its checks, its copies on other nodes and its backups.

mod data_disks;
pub(crate) mod data_paths;
pub(crate) mod data_watcher;
mod known_directories;
mod mount_points;
pub(crate) mod shutdown;
pub(crate) mod volume_backups;
pub(crate) mod volume_manager;
pub mod volume_pass;
