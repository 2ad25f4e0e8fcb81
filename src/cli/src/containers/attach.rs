//! `fizz attach`: connects the terminal to the main process of a running container.

use clap::{ArgAction, Args};

use super::attached::{AttachedStreams, SessionEnd, run_session};
use crate::{
    error::{CliError, exit_with},
    invocation::Invocation,
    output::terminal,
    projects::deployments,
};

/// `fizz attach`.
#[derive(Args, Debug)]
pub(crate) struct AttachArgs {
    /// Index of the container if service has multiple replicas
    #[arg(long)]
    index: Option<u32>,
    /// Do not attach STDIN
    #[arg(long)]
    no_stdin: bool,
    /// Only `false` is supported: a signal ends this command, and is not sent to the container
    #[arg(long, hide = true, action = ArgAction::Set, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    sig_proxy: Option<bool>,
    /// Service name
    service: String,
}

/// `fizz attach`.
pub(crate) async fn attach(invocation: &Invocation, args: AttachArgs) -> Result<(), CliError> {
    if args.sig_proxy == Some(true) {
        return Err(CliError::Usage(
            "`attach` passes on no signals; send one with `fizz kill --signal`".into(),
        ));
    }
    let client = &invocation.client;
    let project = invocation.project_name()?;
    let container = super::running_container(client, &project, &args.service, args.index).await?;
    let deployment = deployments::get(client, &project).await?;
    let has = |key: &str| {
        deployment.services.iter().any(|it| it.name == args.service && it.definition[key] == true)
    };
    let streams = AttachedStreams { tty: has("tty"), stdin: has("stdin_open") && !args.no_stdin };
    if streams.tty && streams.stdin && !terminal::is_interactive() {
        return Err(CliError::Usage(
            "the container has a terminal, and this command has none; add --no-stdin".into(),
        ));
    }
    let session = client.attach(&container.id, streams.stdin).await?;
    match run_session(session, streams, &invocation.output).await? {
        SessionEnd::Exited(code) => exit_with(code),
        SessionEnd::Signalled(status) => Err(CliError::Exit(status)),
        SessionEnd::Detached => Ok(()),
    }
}
