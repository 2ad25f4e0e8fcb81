//! The rolling upgrade of the cluster's binaries.

pub(super) mod requests;
pub(super) mod turns;
