//! Locks a mutex whose data is valid at any moment.

pub(crate) use fizz_io::lock;
