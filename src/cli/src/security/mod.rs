//! The commands for secrets and access tokens.

pub(crate) mod access;
pub(crate) mod rights;
pub(crate) mod secrets;
mod secrets_lock;
