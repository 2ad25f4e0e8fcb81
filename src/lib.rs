//! Fizz is a container orchestrator with no leader. With this library, a program does what the command line does.
//!
//! - [`client`] connects to a daemon, plans and deploys projects, and sends any other request of the API.
//! - [`compose`] loads and checks Compose files. It needs no daemon.
//!
//! # Deploy a project
//!
//! This program deploys the Compose project in its working directory, as `fizz up` does:
//!
//! ```no_run
//! use std::collections::BTreeMap;
//!
//! use fizz::client::{
//!     Client, DeployOptions, Error, Project, ProjectOptions, context::choice::DaemonChoice, deploy, plan,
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
//!     println!("{} is at version {}", project.name, deployed.version);
//!     Ok(())
//! }
//! ```
//!
//! `src/client/examples/deploy.rs` also prints the plan, warnings and the progress of images. The API's documents are in
//! [`client::wire`], and the names and specs that `client` and `compose` use are in [`model`].
//!
//! # The internals of a node
//!
//! The other modules are the parts of the `fizz` binary, which `docs/ARCHITECTURE.md` describes. You don't need them to use a
//! cluster.
//!
//! | Part | Modules |
//! |---|---|
//! | Decisions, without input or output | `node`, `scheduler`, `reconcile`, `health`, `alerts`, `doctor` |
//! | What nodes and clusters share | `state`, `gossip`, `swim`, `topology`, `secrets`, `access`, `federation` |
//! | Input and output | `daemon`, `api`, `runtime`, `storage`, `network`, `proxy`, `relay`, `registry`, `certificates`, `history` |
//! | The programs | `entrypoint`, `cli`, `console` |
//!
//! Of these, only `cli` and `console` exist on other systems than Linux.

#[cfg(target_os = "linux")]
pub mod entrypoint;

pub use fizz_cli as cli;
pub use fizz_client as client;
pub use fizz_compose as compose;
pub use fizz_console as console;
pub use fizz_io::early_response;
pub use fizz_model as model;

// The pure code of a node, which makes the decisions.
#[cfg(target_os = "linux")]
pub use {
    fizz_alerts as alerts,
    fizz_cluster::{access, gossip, secrets, state, swim, topology},
    fizz_doctor as doctor, fizz_federation as federation,
    fizz_node::{self as node, health},
    fizz_reconcile as reconcile, fizz_scheduler as scheduler,
};

// The code of a node with input and output.
#[cfg(target_os = "linux")]
pub use {
    fizz_api as api, fizz_certificates as certificates, fizz_daemon as daemon,
    fizz_history as history, fizz_network as network, fizz_proxy as proxy,
    fizz_registry as registry, fizz_relay as relay, fizz_runtime as runtime,
    fizz_storage as storage,
};
