//! `fizz console mapping`: the addresses and groups that may sign in with the identity provider, and what they may do.

use clap::{Args, Subcommand};
use fizz_model::Principal;
use fizz_wire::{AccessRole, Mapping, SetMapping};

use super::role::Role;
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{Listing, table::columns},
    security::rights::{RightsOption, rights_text},
};

/// `fizz console mapping`.
#[derive(Debug, Subcommand)]
pub(super) enum MappingCommand {
    /// Give a person or a group a role, or replace their mapping
    Add(AddArgs),
    /// List mappings
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Remove mappings, and end their logins
    #[command(visible_alias = "remove")]
    Rm {
        /// Email addresses, or `group:NAME`
        #[arg(required = true, value_name = "WHO")]
        names: Vec<String>,
    },
}

/// `fizz console mapping add`.
#[derive(Args, Debug)]
pub(super) struct AddArgs {
    /// Email address, or `group:NAME` for a group of the provider
    #[arg(value_name = "WHO")]
    whom: Principal,
    /// Role of their logins
    #[arg(long, value_name = "ROLE")]
    role: Role,
    /// Limit their logins to this project, or to a prefix like `shop-*` (repeatable)
    #[arg(long = "project", value_name = "PROJECT")]
    projects: Vec<String>,
    #[command(flatten)]
    rights: RightsOption,
}

/// `fizz console mapping`.
pub(super) async fn run(invocation: &Invocation, command: MappingCommand) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    match command {
        MappingCommand::Add(args) => add(invocation, args).await,
        MappingCommand::Ls(listing) => {
            let mappings = client.mappings().await?;
            output.listing(listing.format, &mappings, || table(&mappings))
        }
        MappingCommand::Rm { names } => {
            let remove = async |name: &str| Ok(Some(client.remove_mapping(name).await?));
            invocation.remove_each(&names, remove).await
        }
    }
}

async fn add(invocation: &Invocation, args: AddArgs) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let AddArgs { whom, role, projects, rights } = args;
    let request = SetMapping { role: role.into(), projects, allow: rights.list() };
    let Mapping { name, role, projects, .. } =
        client.set_mapping(&whom.to_string(), &request).await?;
    let projects = if projects == ["*"] { "all projects".to_owned() } else { projects.join(", ") };
    output.line(&format!("{name} can sign in with the role `{role}` for {projects}."))?;
    match client.console().await {
        Ok(console) if role == AccessRole::Deploy && console.max_role != role => {
            output.warn(&format!(
                "the console accepts only `read`, so these logins get that role; to change it, run \
                 `fizz console publish {} --max-role deploy`",
                console.host
            ));
        }
        Ok(_) => {}
        Err(error) if error.is_not_found() => {
            output.note("Nobody can sign in until you run `fizz console publish`.");
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

fn table(mappings: &[Mapping]) -> String {
    let rows = mappings.iter().map(|Mapping { name, role, projects, allow }| {
        [name.clone(), role.to_string(), projects.join(", "), rights_text(allow)]
    });
    columns(["WHO", "ROLE", "PROJECTS", "RIGHTS"], rows)
}
