//! The data directory, and durable writes to it.

pub(crate) mod commits;
pub(crate) mod data_directory;
pub(crate) mod database;
pub(crate) mod disk;
#[cfg(test)]
mod released;
