//! What each command gets from the command line.

use super::{client::Client, error::CliError, globals::Globals, output::Output};
use crate::projects::project;

/// One run of `fizz`: its global options, its output and its client.
#[derive(Debug)]
pub(super) struct Invocation {
    /// The options of all commands.
    pub(super) globals: Globals,
    /// The output of the command.
    pub(super) output: Output,
    /// The client of the daemon that the command uses.
    pub(super) client: Client,
    /// The definition of the command line, for completions and man pages.
    pub(super) clap_command: clap::Command,
}

impl Invocation {
    /// The name of the project to which the command applies.
    pub(super) fn project_name(&self) -> Result<String, CliError> {
        project::name(&self.globals)
    }
}
