//! Contexts, and the connections that they describe. As in Docker, a context names a daemon and says how to reach it:
//! by a socket, by SSH or by TLS.

pub mod address;
mod certificate;
pub mod choice;
pub mod file;
pub mod forward;
mod ssh;
pub mod store;
pub mod tls;
