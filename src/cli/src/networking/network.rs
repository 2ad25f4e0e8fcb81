//! `fizz network`: the networks of projects. `migrate` changes a project's networks from local ones on one node to
//! those of the mesh, which span all nodes.

use clap::{Args, Subcommand};
use fizz_wire::Migrate;

use crate::{
    error::CliError,
    invocation::Invocation,
    projects::rollout::{PlanOptions, plan_and_apply},
};

/// `fizz network`.
#[derive(Debug, Subcommand)]
pub(crate) enum NetworkCommand {
    /// Extend a single-node project's networks to all nodes, replacing its services one at a time
    Migrate(MigrateArgs),
}

/// `fizz network migrate`.
#[derive(Args, Debug)]
pub(crate) struct MigrateArgs {
    /// The project; by default the one in the current directory
    project: Option<String>,
    /// Don't wait for the rollout to finish
    #[arg(short, long)]
    detach: bool,
}

/// `fizz network`.
pub(crate) async fn network(
    invocation: &Invocation,
    command: NetworkCommand,
) -> Result<(), CliError> {
    let NetworkCommand::Migrate(args) = command;
    let project = match args.project {
        Some(project) => project,
        None => invocation.project_name()?,
    };
    let client = &invocation.client;
    let options = PlanOptions { detach: args.detach, yes: false, force: <_>::default() };
    plan_and_apply(
        invocation,
        &project,
        client.plan_network_migration(&project, &Migrate::default()),
        async |version| {
            let request = Migrate { if_version: Some(version), dry_run: false };
            client.migrate_networks(&project, &request).await
        },
        options,
    )
    .await
}
