//! A subprocess, from the daemon's side: starts it, or connects to the one that an earlier daemon has started.
//!
//! A new process starts with its own control socket, and is configured. Then its control socket is renamed over its
//! predecessor's. A process whose control socket is gone drains by itself. So if the daemon dies between any two steps,
//! it leaves no orphan.

use std::{
    fs::{self, DirBuilder, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde::Serialize;
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

use crate::{Build, Channel, Listeners, Program};

/// The control sockets of the current process and of one that is starting.
const CONTROL_SOCKET: &str = "control.sock";
const NEXT_SOCKET: &str = "next.sock";

/// How long a process may take to start, and the interval of the checks whether it has.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Starts a program, and finds it again.
#[derive(Debug)]
pub struct Launcher {
    program: &'static Program,
    binary: PathBuf,
    directory: PathBuf,
}

/// A process that has started, and is not the current one yet.
#[derive(Debug)]
pub struct Candidate(Child);

/// A running process. It continues if this is dropped.
#[derive(Debug)]
pub struct Subprocess {
    /// The connection to its control socket.
    pub channel: Channel,
    process: Pid,
}

impl Launcher {
    /// Uses a binary for the process, and a directory for its files, which a reboot may empty.
    #[must_use]
    pub fn new(program: &'static Program, binary: PathBuf, directory: PathBuf) -> Self {
        Self { program, binary, directory }
    }

    /// The path of the current process's control socket.
    #[must_use]
    pub fn control_socket(&self) -> PathBuf {
        self.directory.join(CONTROL_SOCKET)
    }

    /// The build that a new process would have.
    pub fn build(&self) -> io::Result<Build> {
        Build::of_binary(&self.binary)
    }

    /// Connects to the current process, if one answers, and takes copies of its listening sockets. It answers the request
    /// `identify` with its build and those sockets.
    pub async fn adopt(
        &self,
        identify: &impl Serialize,
        listeners: &mut Listeners,
    ) -> io::Result<Option<(Subprocess, Build)>> {
        let Some(mut process) = Subprocess::connect(&self.control_socket()).await? else {
            return Ok(None);
        };
        match process.channel.call_with_sockets(identify, &[]).await {
            Ok((build, sockets)) => {
                listeners.adopt(sockets);
                Ok(Some((process, build)))
            }
            Err(error) => {
                process.kill_if_hung(&error).await;
                Ok(None)
            }
        }
    }

    /// Starts a process. The caller configures it, and passes the result to [`Self::promote`].
    pub async fn start(&self) -> io::Result<(Subprocess, Candidate)> {
        let next = self.directory.join(NEXT_SOCKET);
        let mut child = self.spawn(&next)?;
        let started = timeout(START_TIMEOUT, wait_until_listening(&mut child, &next)).await;
        match started.unwrap_or_else(|elapsed| Err(elapsed.into())) {
            Ok(process) => Ok((process, Candidate(child))),
            Err(error) => Err(self.abandon(child, &error)),
        }
    }

    /// Makes a process the current one if it was `configured`, and kills it otherwise.
    pub fn promote(&self, candidate: Candidate, configured: io::Result<()>) -> io::Result<()> {
        let rename = |()| fs::rename(self.directory.join(NEXT_SOCKET), self.control_socket());
        configured.and_then(rename).map_err(|error| self.abandon(candidate.0, &error))
    }

    /// Removes the control sockets, so that all processes drain.
    pub fn remove_sockets(&self) -> io::Result<()> {
        remove_if_exists(&self.directory.join(NEXT_SOCKET))?;
        remove_if_exists(&self.control_socket())
    }

    fn spawn(&self, control: &Path) -> io::Result<Child> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        remove_if_exists(control)?;
        let mut options = OpenOptions::new();
        options.create(true).write(true).truncate(true).mode(0o600);
        let log = options.open(self.directory.join(self.program.error_log))?;
        let mut command = Command::new(&self.binary);
        command.arg0("fizz").args(self.program.arguments()).arg(std::path::absolute(control)?);
        command.env_clear().current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command.spawn()
    }

    /// Kills a process that did not start, and returns the reason. tokio reaps a dropped child when it exits.
    fn abandon(&self, mut child: Child, error: &io::Error) -> io::Error {
        let _ = child.start_kill();
        let log = fs::read_to_string(self.directory.join(self.program.error_log));
        let log = log.unwrap_or_default();
        let reason = log.lines().next_back().map_or_else(|| error.to_string(), str::to_owned);
        io::Error::new(error.kind(), format!("{} did not start: {reason}", self.program.title))
    }
}

impl Subprocess {
    /// Returns `None` if no process listens at the path.
    async fn connect(control: &Path) -> io::Result<Option<Self>> {
        use io::ErrorKind::{ConnectionRefused, NotFound};
        let channel = match Channel::connect(control).await {
            Ok(channel) => channel,
            Err(error) if matches!(error.kind(), NotFound | ConnectionRefused) => return Ok(None),
            Err(error) => return Err(error),
        };
        Ok(Some(Self { process: channel.peer()?, channel }))
    }

    /// The id of the process.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.process.as_raw().unsigned_abs()
    }

    /// Kills the process if a call timed out. After other errors it has exited or drains, and its PID may be reused.
    pub async fn kill_if_hung(&mut self, error: &io::Error) {
        if error.kind() == io::ErrorKind::TimedOut {
            self.kill().await;
        }
    }

    /// Kills the process, which must have been running just now, and waits until it has closed its sockets.
    pub async fn kill(&mut self) {
        if kill(self.process, Signal::SIGKILL).is_ok() {
            // The call fails once the other end is closed.
            let _ = self.channel.call::<()>(&()).await;
        }
    }
}

async fn wait_until_listening(child: &mut Child, control: &Path) -> io::Result<Subprocess> {
    loop {
        if let Some(process) = Subprocess::connect(control).await? {
            return Ok(process);
        }
        if let Some(status) = child.try_wait()? {
            return Err(io::Error::other(status.to_string()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
