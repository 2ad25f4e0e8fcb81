//! The client of a Fizz daemon: typed requests to its API, and deployments as plain functions.
//!
//! [`Project::load`] reads the Compose files. [`plan()`] says what a deployment would change, [`deploy()`] carries it
//! out, and [`wait()`] follows it until the services are ready. `examples/deploy.rs` is a complete program. [`plan_down`]
//! and [`down()`] remove a project.
//!
//! This crate never prints or prompts. Warnings go to the client's [`Notifier`], and progress goes to a
//! function of the caller. Only the programs that it runs may use the terminal: `ssh`, `docker` and `podman`.

// The body of an `async fn` is compiled again in every codegen unit of another crate that awaits it. So the large ones
// are functions that return a `BoxFuture` and are never inlined: those are compiled once, here. A public function stays
// an `async fn`, and awaits its `_boxed` counterpart.

mod api;
pub mod containers;
pub mod context;
pub mod data;
pub mod deploy;
pub mod deployments;
pub mod down;
pub mod error;
pub mod images;
mod notice;
mod operations;
pub mod project;
#[cfg(test)]
mod test_documents;
pub mod time;
pub mod token_file;
pub mod wait;

pub use api::{
    Client, Events, Frame, HttpResponse, Lines, RequestBody, Route, Session, SessionWriter,
    full_body,
};
pub use deploy::{DeployOptions, PlannedDeployment, deploy, plan};
pub use down::{
    DownOptions, DownOutcome, DownProgress, Leftover, LeftoverKind, PlannedDown, down, plan_down,
};
pub use error::Error;
pub use fizz_wire as wire;
pub use notice::{Notice, Notifier};
pub use operations::{Change, HttpLogOptions, LogOptions, Period};
pub use project::{Project, ProjectOptions};
pub use wait::{FailureReason, WaitOptions, WaitOutcome, WaitProgress, wait};
