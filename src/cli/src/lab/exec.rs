//! `fizz lab exec`: runs a command in the namespaces of a node.

use std::{
    io,
    os::unix::process::ExitStatusExt,
    process::{Command, ExitStatus},
};

use clap::Args;
use fizz_client::context::choice::{CONTEXT_VARIABLE, HOST_VARIABLE};
use fizz_lab::{
    cgroups,
    faults::check_node,
    model::{LabNode, Role},
    namespaces, node_state,
    record::LabPaths,
    spawn::search_path,
};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::sync::oneshot;

use super::lab_option::LabOption;
use crate::{error::CliError, invocation::Invocation, output::Output, signals::ShutdownSignals};

/// `fizz lab exec`.
#[derive(Args, Debug)]
pub(crate) struct ExecArgs {
    #[command(flatten)]
    lab: LabOption,
    /// Node name
    node: LabNode,
    /// Command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

/// `fizz lab exec`. The command uses the terminal of this process, and its exit status becomes that of this process.
pub(super) async fn exec(invocation: &Invocation, args: ExecArgs) -> Result<(), CliError> {
    let paths = LabPaths::new(args.lab.name);
    let record = paths.require_record()?;
    let node = check_node(args.node, &record.nodes()).map_err(CliError::Usage)?;
    let (mut init_processes, _) = node_state::namespace_holders(&paths)?;
    let init = init_processes.remove(&Role::Node(node)).ok_or_else(|| {
        CliError::Failed(format!("node {node} is off; start it with `fizz lab start {node}`"))
    })?;
    cgroups::join(&paths.name, node)?;
    let command_line = args.command;
    let name = command_line.first().cloned().unwrap_or_default();
    let (pid_sender, pid_receiver) = oneshot::channel();
    // This reads /proc/self/exe, which can't be resolved in the node's namespaces.
    let path = search_path();
    let mut signals = ShutdownSignals::new()?;
    let mut run_task = tokio::task::spawn_blocking(move || {
        namespaces::in_all(init, || {
            let mut command = Command::new(command_line.first().map_or("", String::as_str));
            command.args(command_line.get(1..).unwrap_or_default());
            command.env("PATH", path);
            command.env(HOST_VARIABLE, paths.host(node)).env_remove(CONTEXT_VARIABLE);
            command.envs(record.runtime.environment(&paths, node));
            Ok(spawn_and_wait(command, pid_sender))
        })
    });
    let mut pid_receiver = Some(pid_receiver);
    let mut child = None;
    let status = loop {
        tokio::select! {
            result = &mut run_task => break result.map_err(|error| CliError::Failed(error.to_string()))??,
            Ok(pid) = async { match &mut pid_receiver {
                Some(receiver) => receiver.await,
                None => std::future::pending().await,
            } } => {
                child = i32::try_from(pid).ok().map(Pid::from_raw);
                pid_receiver = None;
            }
            status = signals.next() => forward_signal(status, child),
        }
    };
    exit_with_status(&invocation.output, &name, status)
}

fn spawn_and_wait(
    mut command: Command,
    pid_sender: oneshot::Sender<u32>,
) -> std::io::Result<std::process::ExitStatus> {
    let mut child = command.spawn()?;
    // The receiver is gone if this process is ending.
    let _ = pid_sender.send(child.id());
    child.wait()
}

/// Forwards SIGTERM and SIGHUP to the command, given as the exit statuses
/// that they cause. The terminal sends SIGINT to the command itself.
fn forward_signal(status: u8, child: Option<Pid>) {
    let signal = match status {
        143 => Signal::SIGTERM,
        129 => Signal::SIGHUP,
        _ => return,
    };
    if let Some(pid) = child {
        // The command may have ended already.
        let _ = kill(pid, signal);
    }
}

/// Exits with the command's status. As in a shell, it is 128 and the signal's number after a signal, 127 if the program
/// was not found, and 126 if it could not be started.
fn exit_with_status(
    output: &Output,
    name: &str,
    status: io::Result<ExitStatus>,
) -> Result<(), CliError> {
    match status {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => {
            let code = status.code().unwrap_or(128 + status.signal().unwrap_or(0));
            Err(CliError::Exit(u8::try_from(code).unwrap_or(1)))
        }
        Err(error) => {
            let code = if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 };
            output.error(&CliError::io(format!("can't run `{name}` on the node"))(error));
            Err(CliError::Exit(code))
        }
    }
}
