//! `fizz exec`: runs a process in a running container.

use clap::Args;
use fizz_wire::Exec;

use super::{
    self as containers,
    attached::{AttachedStreams, SessionEnd, run_session},
};
use crate::{
    error::{CliError, exit_with},
    invocation::Invocation,
    output::terminal,
};

/// `fizz exec`.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct ExecArgs {
    /// Detached mode: Run command in the background
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Set environment variables
    #[arg(short, long, value_name = "NAME=VALUE")]
    pub(crate) env: Vec<String>,
    /// Index of the container if service has multiple replicas [default: the primary, or else the first that runs]
    #[arg(long)]
    pub(crate) index: Option<u32>,
    /// Keep STDIN open even if not attached (always on; accepted for compatibility)
    #[arg(short, long, hide = true)]
    pub(crate) interactive: bool,
    /// Allocate a pseudo-TTY (on when standard output is a terminal; accepted for compatibility)
    #[arg(short, long, hide = true, overrides_with = "no_tty")]
    pub(crate) tty: bool,
    /// Disable pseudo-TTY allocation
    #[arg(short = 'T', long = "no-tty", visible_alias = "no-TTY")]
    pub(crate) no_tty: bool,
    /// Run in the primary of the service or group, and fail if it has none
    #[arg(long, conflicts_with = "index")]
    pub(crate) primary: bool,
    /// Give extended privileges to the process
    #[arg(long)]
    pub(crate) privileged: bool,
    /// Run the command as this user
    #[arg(short, long)]
    pub(crate) user: Option<String>,
    /// Working directory for the command
    #[arg(short, long)]
    pub(crate) workdir: Option<String>,
    /// Service name
    pub(crate) service: String,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    pub(crate) command: Vec<String>,
}

/// `fizz exec`.
pub(crate) async fn exec(invocation: &Invocation, args: ExecArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let container = if args.primary {
        containers::primary::find(&invocation.client, &project, &args.service).await?
    } else {
        containers::running_container(&invocation.client, &project, &args.service, args.index)
            .await?
    };
    let tty = !args.no_tty && !args.detach && terminal::is_interactive();
    let request = exec_request(&args, tty, terminal::size());
    if args.detach {
        return invocation.client.exec_detached(&container.id, &request).await;
    }
    let session = invocation.client.exec_with_hang_up(&container.id, &request).await?;
    match run_session(session, AttachedStreams { tty, stdin: true }, &invocation.output).await? {
        SessionEnd::Exited(code) => exit_with(code),
        SessionEnd::Signalled(status) => Err(CliError::Exit(status)),
        // `docker exec` exits with the same status in this case.
        SessionEnd::Detached => {
            Err(CliError::Failed("detached from the terminal; the command is still running".into()))
        }
    }
}

/// The request for the daemon.
fn exec_request(args: &ExecArgs, tty: bool, size: Option<(u16, u16)>) -> Exec {
    let (columns, rows) = if tty { size.unwrap_or_default() } else { (0, 0) };
    Exec {
        command: args.command.clone(),
        user: args.user.clone(),
        working_dir: args.workdir.clone(),
        environment: resolve_variables(&args.env),
        tty,
        columns,
        rows,
        stdin: !args.detach,
        privileged: args.privileged,
        detach: args.detach,
    }
}

/// Resolves environment variables: `NAME` without a value gets that of this command's environment, or is left out if it
/// has none.
#[must_use]
pub(crate) fn resolve_variables(variables: &[String]) -> Vec<String> {
    let resolved = variables.iter().filter_map(|variable| {
        if variable.contains('=') {
            Some(variable.clone())
        } else {
            std::env::var(variable).ok().map(|value| format!("{variable}={value}"))
        }
    });
    resolved.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_are_in_the_request() {
        let args = ExecArgs {
            env: vec!["A=1".into(), "FIZZ_TEST_NOT_SET".into()],
            user: Some("www".into()),
            workdir: Some("/srv".into()),
            privileged: true,
            command: vec!["ls".into(), "-l".into()],
            ..ExecArgs::default()
        };
        let request = exec_request(&args, true, Some((80, 24)));
        assert_eq!(request.command, ["ls", "-l"]);
        assert_eq!(request.environment, ["A=1"]);
        assert_eq!(
            (request.columns, request.rows, request.tty, request.stdin),
            (80, 24, true, true)
        );
        let piped = exec_request(&args, false, Some((80, 24)));
        assert_eq!((piped.columns, piped.rows, piped.tty), (0, 0, false));
        let detached = ExecArgs { detach: true, ..args };
        assert!(!exec_request(&detached, false, None).stdin);
    }
}
