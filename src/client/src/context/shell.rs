//! Runs commands on a machine through the user's own `ssh`. Where there is a control master, they share one login.

use std::process::{ExitStatus, Output, Stdio};

use futures_util::future::BoxFuture;
use tokio::{io::AsyncWriteExt, process::Command};

use super::{
    control_master::ControlMaster,
    file::Context,
    ssh::{self, CANNOT_RUN, SSH_FAILED},
};
use crate::error::Error;

/// A login to a machine.
#[derive(Debug)]
pub struct RemoteShell {
    context: Context,
    destination: String,
    master: Option<ControlMaster>,
}

impl RemoteShell {
    /// Logs in. `ssh_config` is the configuration file to use instead of the user's own.
    pub async fn open(destination: &str, ssh_config: Option<String>) -> Result<Self, Error> {
        // The files of a control master are named after its context, so this one gets a socket that no other has.
        let socket = Some(format!("shell-{}", std::process::id()));
        let context = Context { socket, ssh_config, ..Context::default() };
        let master = ControlMaster::for_context(destination, &context, None)?;
        let shell = Self { context, destination: destination.to_owned(), master };
        shell.log_in_again().await?;
        Ok(shell)
    }

    /// Replaces the shared login, so that commands get the groups that the user has joined since.
    pub async fn log_in_again(&self) -> Result<(), Error> {
        self.log_in_again_boxed().await
    }

    #[inline(never)]
    fn log_in_again_boxed(&self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let Some(master) = &self.master else { return Ok(()) };
            master.end_control_master().await;
            master.start(&self.destination).await
        })
    }

    /// Ends the shared login.
    pub async fn close(&self) {
        if let Some(master) = &self.master {
            master.end_control_master().await;
        }
    }

    /// Runs a command with this standard input. Only a failure of `ssh` itself is an error.
    pub async fn run(&self, command: &str, input: &[u8]) -> Result<Output, Error> {
        self.run_boxed(command, input).await
    }

    #[inline(never)]
    fn run_boxed<'a>(
        &'a self,
        command: &'a str,
        input: &'a [u8],
    ) -> BoxFuture<'a, Result<Output, Error>> {
        Box::pin(async move {
            let mut ssh = self.command(command, false).await;
            ssh.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut child = ssh.spawn().map_err(Error::io(CANNOT_RUN))?;
            let stdin = child.stdin.take();
            let write = async {
                if let Some(mut stdin) = stdin {
                    // If the command has ended early, its status is the better error.
                    drop(stdin.write_all(input).await);
                }
            };
            let ((), output) = tokio::join!(write, child.wait_with_output());
            let output = output.map_err(Error::io(CANNOT_RUN))?;
            if output.status.code() == Some(SSH_FAILED) {
                let log = String::from_utf8_lossy(&output.stderr);
                return Err(ssh::login_failed(&self.context, &self.destination, &log));
            }
            Ok(output)
        })
    }

    /// Runs a command on the user's terminal, where it can ask for a password.
    pub async fn run_on_terminal(&self, command: &str) -> Result<ExitStatus, Error> {
        self.command(command, true).await.status().await.map_err(Error::io(CANNOT_RUN))
    }

    async fn command(&self, command: &str, has_terminal: bool) -> Command {
        let control = self.master.as_ref().map(ControlMaster::control_path);
        ssh::session(&self.context, (&self.destination, control), has_terminal, command).await
    }
}
