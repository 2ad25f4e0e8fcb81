//! `fizz env`: the variables with which the nodes load a project from its source.

use std::{collections::BTreeMap, path::PathBuf};

use clap::{Args, Subcommand};
use fizz_model::git::is_file_name;
use fizz_wire::{SetVariables, Source, SourceState, Variable};

use crate::{
    containers::env_file,
    error::CliError,
    invocation::Invocation,
    output::{Listing, table::columns},
    security::secrets::read_value,
};

/// `fizz env`.
#[derive(Args, Debug)]
pub(crate) struct EnvArgs {
    /// Use the variables of the project's previews, instead of its own
    #[arg(long, global = true)]
    previews: bool,
    #[command(subcommand)]
    command: EnvCommand,
}

#[derive(Debug, Subcommand)]
enum EnvCommand {
    /// Set variables, and deploy the project with them
    Set {
        /// NAME=VALUE, or only NAME to read its value from standard input, where a single line loses its line break. A NAME such as ./app.ini stores a file that Git does not track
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
pub(crate) async fn run(
    invocation: &Invocation,
    EnvArgs { previews, command }: EnvArgs,
) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let project = invocation.project_name()?;
    let variables = match command {
        EnvCommand::Ls { show, listing } => {
            let variables = match (previews, show) {
                (false, false) => client.variables(&project).await?,
                (false, true) => client.variables_with_values(&project).await?,
                (true, false) => client.preview_variables(&project).await?,
                (true, true) => client.preview_variables_with_values(&project).await?,
            };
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
            assignments(invocation, env_file::read_all(&files, output)?).await?
        }
    };
    let source = match client.source(&project).await {
        Ok(source) => Some(source),
        Err(error) if error.is_not_found() => None,
        Err(error) => return Err(error),
    };
    let request = SetVariables { variables };
    let change = if previews {
        client.set_preview_variables(&project, &request)
    } else {
        client.set_variables(&project, &request)
    };
    if invocation.perform(change).await?.is_none() {
        return Ok(());
    }
    for name in request.variables.keys() {
        output.line(name)?;
    }
    if previews {
        output.note(&format!(
            "These variables apply to all previews of {project}. Whoever can push a branch can read them."
        ));
    } else {
        output.note(&effect(&project, source.as_ref()));
    }
    Ok(())
}

/// What a change of variables does to a project whose source was in this state.
fn effect(project: &str, source: Option<&Source>) -> String {
    let Some(source) = source else {
        return format!(
            "These variables apply once {project} follows a repository. `fizz up` does not use them."
        );
    };
    if source.state == SourceState::Paused {
        return format!("These variables apply after `fizz git resume {project}`.");
    }
    let is_rolled_back = [SourceState::Overridden, SourceState::RolledBack].contains(&source.state);
    match &source.running {
        Some(running) if is_rolled_back && source.commit != source.running => format!(
            "These variables apply to commit {:.7}, which {project} runs. To deploy the newest commit, run `fizz git sync \
             {project} --force`.",
            running.id
        ),
        Some(_) | None => {
            format!(
                "If this changes {project}, the nodes deploy it. See `fizz git logs -f {project}`."
            )
        }
    }
}

/// `echo` ends a line with a line break, which is no part of the value. A text of several lines is a file, and stays whole.
fn value_of_input(text: &str) -> &str {
    let line = text.trim_end_matches(['\r', '\n']);
    if line.contains('\n') { text } else { line }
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
                let value = if is_file_name(&text) { value } else { value_of_input(value) };
                (text, value.to_owned())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_loses_its_line_break() {
        for (input, value) in
            [("one\n", "one"), ("one\r\n", "one"), ("a\nb\n", "a\nb\n"), ("a\nb", "a\nb")]
        {
            assert_eq!(value_of_input(input), value);
        }
    }
}
