//! One subprocess, from the daemon's side: starts it, connects to it, and kills it.

use std::{fs::File, io, path::Path, process::Stdio, time::Duration};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde::Serialize;
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

use crate::{Channel, Program};

/// How long a process may take to start, and the interval of the checks whether it has.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Starts a program that is to listen at the path `control`.
pub(crate) fn spawn(
    program: &Program,
    binary: &Path,
    control: &Path,
    log: File,
) -> io::Result<Child> {
    let mut command = Command::new(binary);
    command.arg0("fizz").args(program.arguments()).arg(std::path::absolute(control)?);
    command.env_clear().current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    command.spawn()
}

/// A running process. It continues if this is dropped.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) channel: Channel,
    pub(crate) id: Pid,
}

impl Process {
    /// Returns `None` if no process listens at the path.
    pub(crate) async fn connect(control: &Path) -> io::Result<Option<Self>> {
        use io::ErrorKind::{ConnectionRefused, NotFound};
        match Channel::connect(control).await {
            Ok(channel) => Ok(Some(Self { id: channel.peer()?, channel })),
            Err(error) if matches!(error.kind(), NotFound | ConnectionRefused) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Connects to a process that has just been started, as soon as it listens.
    pub(crate) async fn connect_to_child(child: &mut Child, control: &Path) -> io::Result<Self> {
        let connect = async {
            loop {
                if let Some(process) = Self::connect(control).await? {
                    return Ok(process);
                }
                if let Some(status) = child.try_wait()? {
                    return Err(io::Error::other(status.to_string()));
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(START_TIMEOUT, connect).await?
    }

    /// Sends the process its last request.
    pub(crate) async fn dismiss(mut self, request: &impl Serialize) {
        if let Err(error) = self.channel.call::<()>(request).await {
            self.kill_if_hung(&error).await;
        }
    }

    /// Kills the process if a call timed out. After other errors it has exited or drains, and its PID may be reused.
    pub(crate) async fn kill_if_hung(self, error: &io::Error) {
        if error.kind() == io::ErrorKind::TimedOut {
            self.kill().await;
        }
    }

    /// Kills the process, which must have been running just now, and waits until it has closed its sockets.
    pub(crate) async fn kill(mut self) {
        if kill(self.id, Signal::SIGKILL).is_ok() {
            // The call fails once the other end is closed.
            let _ = self.channel.call::<()>(&()).await;
        }
    }
}
