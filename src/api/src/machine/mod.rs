//! What handlers read from this node's machine instead of the replicated state.

pub(crate) mod disk_use;
pub(crate) mod mounts;
