//! `--dry-run`. As in Docker Compose, it may also stand before the command.

use clap::Args;

use crate::{
    error::CliError,
    invocation::Invocation,
    output::progress_row::{Row, Severity},
};

/// The option of a command that has no plan of its own.
#[derive(Args, Clone, Copy, Debug, Default)]
pub(crate) struct DryRun {
    /// Show what would be done, and change nothing
    #[arg(long = "dry-run", id = "dry_run")]
    pub(crate) is_set: bool,
}

/// Prints what a command would do to some resources of a kind, such as `Container`.
pub(crate) fn show<'a>(
    invocation: &Invocation,
    kind: &'static str,
    names: impl IntoIterator<Item = &'a String>,
    done: &str,
) -> Result<(), CliError> {
    names.into_iter().try_for_each(|name| {
        let status = format!("Would be {done}");
        invocation
            .output
            .line(&Row { kind, name: name.clone(), status, severity: Severity::Done }.text())
    })
}
