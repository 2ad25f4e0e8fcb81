//! Processes without root that face the network and outlive the daemon, such as the HTTP proxy.
//!
//! In the daemon, a [`Supervisor`] starts one, binds its ports, and configures it over a [`Channel`]. The process itself
//! runs in a [`Sandbox`], which answers that channel.

mod channel;
mod listeners;
mod privileges;
mod process;
mod program;
mod sandbox;
mod subscriber;
mod supervisor;

pub use channel::Channel;
pub use privileges::confine_to;
pub use program::{Build, Program};
pub use sandbox::{Acceptors, Sandbox};
pub use subscriber::subscriber;
pub use supervisor::{Applied, Protocol, Supervisor};
