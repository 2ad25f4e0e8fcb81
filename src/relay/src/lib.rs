//! The relay of a gateway: a process without root that carries connections between clusters, and outlives the daemon.
//!
//! | Module | Runs in | Content |
//! |---|---|---|
//! | `control` | both | What the daemon and the relay tell each other |
//! | `supervisor` | the daemon | Configures and queries the process |
//! | `link`, `tls`, `pairing` | both | A connection to a neighbour; how an invitation is accepted |
//! | `process`, `relay` | the relay | Its control socket; the state that its tasks share |
//! | `host`, `guest`, `session` | the relay | Accepts and dials connections to neighbours |
//! | `import`, `export`, `pipe` | the relay | The path of a client's connection |
//!
//! The decisions are made by [`fizz_federation`]. The relay opens no file and resolves no name.

mod control;
mod export;
mod guest;
mod host;
mod import;
mod link;
mod pairing;
mod permits;
mod pipe;
mod process;
mod relay;
mod session;
mod supervisor;
#[cfg(test)]
mod tests;
mod tls;

pub use control::{Connections, LinkActivity, Report};
pub use link::LinkError;
pub use pairing::accept_invitation;
pub use process::{control_socket, serve};
pub use supervisor::{Listen, Supervisor};
