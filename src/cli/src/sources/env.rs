//! `fizz env`: the variables with which the nodes load a project from its source.

use std::{collections::BTreeMap, path::PathBuf};

use clap::Subcommand;
use fizz_client::Route;
use fizz_wire::{SetVariables, Source, SourceState, Variable};

use crate::{
    containers::env_file,
    error::CliError,
    invocation::Invocation,
    output::{Listing, table::columns},
    security::secrets::read_value,
};

/// `fizz env`.
#[derive(Debug, Subcommand)]
pub(crate) enum EnvCommand {
    /// Set variables, and deploy the project with them
    Set {
        /// NAME=VALUE, or only NAME to read its value from standard input
        #[arg(required = true, value_name = "NAME[=VALUE]")]
        variables: Vec<String>,
    },
    /// List the variables
    #[command(visible_alias = "list")]
    Ls {
        /// Show their values, too
        #[arg(long)]
        show: bool,
        #[command(flatten)]
        listing: Listing,
    },
    /// Remove variables
    #[command(visible_alias = "rm")]
    Unset {
        /// Names of the variables
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
    /// Set the variables of files in the format of `.env`
    Import {
        /// Files to read; a later one overrides an earlier one
        #[arg(default_value = ".env", value_name = "FILE")]
        files: Vec<PathBuf>,
    },
}

/// `fizz env`.
pub(crate) async fn run(invocation: &Invocation, command: EnvCommand) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let project = invocation.project_name()?;
    let variables = match command {
        EnvCommand::Ls { show, listing } => {
            let path = ["variables", &project, "values"];
            let variables: Vec<Variable> =
                client.get(&Route::new(&path[..2 + usize::from(show)])).await?;
            return output.listing(listing.format, &variables, || {
                columns(
                    ["NAME", "VALUE"],
                    variables.iter().map(|it| [it.name.clone(), value_text(it)]),
                )
            });
        }
        EnvCommand::Set { variables } => assignments(invocation, variables).await?,
        EnvCommand::Unset { names } => names.into_iter().map(|name| (name, None)).collect(),
        EnvCommand::Import { files } => {
            assignments(invocation, env_file::read_all(&files)?).await?
        }
    };
    let request = SetVariables { variables };
    let route = Route::new(&["variables", &project]);
    if invocation.post_change::<serde_json::Value>(&route, &request).await?.is_none() {
        return Ok(());
    }
    for name in request.variables.keys() {
        output.line(name)?;
    }
    output.note(&match client.get::<Source>(&Route::new(&["sources", &project])).await {
        Ok(source) if source.state == SourceState::Paused => {
            format!("They apply after `fizz git resume {project}`.")
        }
        Ok(_) => format!(
            "If this changes {project}, the nodes deploy it. See `fizz git logs -f {project}`."
        ),
        Err(error) if error.is_not_found() => {
            format!("They apply once {project} follows a repository. `fizz up` does not use them.")
        }
        Err(error) => return Err(error),
    });
    Ok(())
}

fn value_text(variable: &Variable) -> String {
    variable.value.as_ref().map_or("(hidden)".to_owned(), |text| text.replace('\n', "\\n"))
}

async fn assignments(
    invocation: &Invocation,
    texts: Vec<String>,
) -> Result<BTreeMap<String, Option<String>>, CliError> {
    let is_alone = texts.len() == 1;
    let mut variables = BTreeMap::new();
    for text in texts {
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name.to_owned(), value.to_owned()),
            None if is_alone => {
                let value = read_value(invocation, "Value: ", None).await?;
                let value = str::from_utf8(&value.0)
                    .map_err(|_| CliError::Usage("the value is not UTF-8 text".to_owned()))?;
                (text, value.trim_end_matches(['\r', '\n']).to_owned())
            }
            // The text is not repeated, as it may be a value.
            None => {
                return Err(CliError::Usage(
                    "write each variable as NAME=VALUE, or give one NAME alone".to_owned(),
                ));
            }
        };
        variables.insert(name, Some(value));
    }
    Ok(variables)
}
