//! Fizz is a container orchestrator with no leader. With this library, a program does what the command line does.
//!
//! [`client`] connects to a daemon, deploys projects, waits for them and takes them down. Its [`Client`](client::Client) has a
//! method for most operations of the API, and can send any other request.
//!
//! # Deploy a project
//!
//! This program deploys the Compose project in its working directory, as `fizz up --wait` does:
//!
//! ```no_run
//! use std::collections::BTreeMap;
//!
//! use fizz::client::{
//!     Client, DeployOptions, Error, Project, ProjectOptions, WaitOptions, WaitOutcome,
//!     context::choice::DaemonChoice, deploy, plan, wait,
//! };
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Error> {
//!     let daemon = DaemonChoice::Host("unix:///run/fizz/fizz.sock".to_owned());
//!     let client = Client::new(&daemon, None)?;
//!     let project = Project::load(&ProjectOptions::default(), &[], BTreeMap::new())?;
//!
//!     let planned = plan(&client, &project, &DeployOptions::default()).await?;
//!     if !planned.plan.data.is_empty() {
//!         return Err(Error::Failed("the plan affects data; review it with `fizz up`".into()));
//!     }
//!
//!     let deployed = deploy(&client, planned, &|_image, _progress| {}).await?;
//!     match wait(&client, &deployed, &WaitOptions::default(), |_progress| {}).await? {
//!         WaitOutcome::Ready => Ok(()),
//!         WaitOutcome::Failed { service, reason, .. } => Err(Error::Failed(format!("{service}: {reason}"))),
//!         outcome => Err(Error::Failed(format!("{} is not ready: {outcome:?}", project.name))),
//!     }
//! }
//! ```
//!
//! `src/client/examples/deploy.rs` also prints the plan, warnings and the progress. The API's documents are in
//! [`client::wire`], and the names that they use are in [`model`].
//!
//! # What is promised
//!
//! A program that uses the names in `docs/guide/api.md` keeps working in later releases. All other names may change.

#[cfg(target_os = "linux")]
mod entrypoint;

#[cfg(target_os = "linux")]
pub use entrypoint::run;
#[cfg(not(target_os = "linux"))]
pub use fizz_cli::run_client as run;
pub use fizz_client as client;
pub use fizz_model as model;
