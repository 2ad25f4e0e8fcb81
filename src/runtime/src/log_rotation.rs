//! The rotation of a container's log if neither its service nor the engine sets a size. Without one, the log would grow
//! until the disk is full. The values are those of Docker's `local` driver.

/// The size at which a log file is rotated.
pub(crate) const FILE_BYTES_MAX: u64 = 20 << 20;

/// The number of files that are kept, including the current one.
pub(crate) const FILES_MAX: u32 = 5;
