//! The cluster's secrets: the values that containers get, their encryption, and their lock (`fizz secret lock`).

pub(super) mod lock;
pub(super) mod locking;
pub(super) mod mounts;
pub(super) mod requests;
pub(super) mod wrapping;
