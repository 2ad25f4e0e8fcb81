//! Backups of volumes and of the cluster, and their restoration.

pub(crate) mod cluster_state;
mod deep;
mod faults;
mod groups;
mod repositories;
pub(crate) mod volumes;
