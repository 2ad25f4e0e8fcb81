//! Small helpers for input and output that the daemon and its clients share.

pub mod credential_helper;
pub mod early_response;
