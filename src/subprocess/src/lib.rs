//! Processes without root that face the network and outlive the daemon, such as the HTTP proxy.
//!
//! The daemon starts one with a [`Launcher`], binds its [`Listeners`], and configures it over a [`Channel`]. The process
//! itself begins by entering a [`Sandbox`].

mod channel;
mod launcher;
mod listeners;
mod privileges;
mod program;
mod sandbox;
mod subscriber;

pub use channel::Channel;
pub use launcher::{Candidate, Launcher, Subprocess};
pub use listeners::Listeners;
pub use program::{Build, Program};
pub use sandbox::Sandbox;
pub use subscriber::subscriber;
