//! The certificates of the HTTP proxy.

pub(super) mod needs;
pub(super) mod requests;
