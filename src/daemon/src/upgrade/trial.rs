//! The trial of a new binary: the old daemon runs it as a child process, and waits for it to become ready.
//!
//! The old daemon does nothing else during the trial. If the child fails to start, exits or hangs, the old daemon
//! resumes its work, so no service manager has to restart it. The two processes rely only on what every release has:
//! the command-line arguments, and `/readyz` of the API.

use std::{
    io,
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use fizz_api as api;
use fizz_cluster::state::EncodingVersion;
use fizz_model::{OldProgram, ReleaseTooOld};
use nix::{
    sys::{
        prctl::set_pdeathsig,
        signal::{Signal, kill},
    },
    unistd::Pid,
};
use tokio::{
    net::UnixStream,
    process::{Child, Command},
    signal::unix::{SignalKind, signal},
    time::{Instant, sleep, timeout},
};
use tracing::{info, warn};

use crate::{config::Config, host::systemd, upgrade::binaries::daemon_command};

/// The most trials of a binary, and how long each trial may take to become ready.
const TRIALS_MAX: u32 = 2;
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// How often readiness is checked, and how long the answer may take.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the process may take to stop before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(15);

/// The environment variable that marks a process as a trial. Its value is the newest encoding version (the format of
/// the state's records) that the old daemon reads. The trial writes no newer one, so that the old daemon can still read
/// the disk if the trial fails.
const TRIAL_VARIABLE: &str = "FIZZ_UPGRADE_TRIAL";

/// The result of a trial.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TrialResult {
    /// The binary was ready.
    Ready,
    /// The binary was not ready, for this reason.
    Failed(String),
    /// The daemon was asked to stop during the trial.
    Stopped,
}

/// Whether this process is a trial.
pub(crate) fn is_trial() -> bool {
    std::env::var_os(TRIAL_VARIABLE).is_some()
}

/// The newest encoding version that this process uses. In a trial, that is at most the version of the old daemon.
pub(crate) fn encoding_version() -> EncodingVersion {
    let predecessor_version = std::env::var(TRIAL_VARIABLE)
        .ok()
        .and_then(|encoding_version| encoding_version.parse().ok())
        .map(EncodingVersion);
    predecessor_version.map_or(EncodingVersion::NEWEST, |encoding_version| {
        encoding_version.min(EncodingVersion::NEWEST)
    })
}

/// Fails in the trial under a daemon that is too old. That daemon then keeps running, before anything has changed.
pub(crate) fn check_predecessor() -> Result<(), ReleaseTooOld> {
    if encoding_version() >= EncodingVersion::FLOOR {
        return Ok(());
    }
    Err(ReleaseTooOld { program: OldProgram::Predecessor, release: "0.6 or older".to_owned() })
}

/// Runs a binary as the daemon until it is ready, with at most [`TRIALS_MAX`] attempts. The child process has ended
/// when this returns, also after a success.
pub(crate) async fn run_trial(binary: &Path, config: &Config) -> io::Result<TrialResult> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut last_reason = String::new();
    for number in 1..=TRIALS_MAX {
        info!(binary = %binary.display(), number, "testing the new binary");
        let mut child = match start(binary) {
            Ok(child) => child,
            Err(error) => return Ok(TrialResult::Failed(format!("it failed to start: {error}"))),
        };
        let ready = tokio::select! {
            ready = wait_until_ready(&mut child, config) => Some(ready),
            _ = terminate.recv() => None,
            _ = interrupt.recv() => None,
        };
        stop(&mut child).await;
        match ready {
            None => return Ok(TrialResult::Stopped),
            Some(Ok(())) => return Ok(TrialResult::Ready),
            Some(Err(reason)) => {
                warn!(why = reason, number, "the new binary is not ready");
                last_reason = reason;
            }
        }
    }
    Ok(TrialResult::Failed(last_reason))
}

fn start(binary: &Path) -> io::Result<Child> {
    let sockets = systemd::inheritable_sockets();
    let mut command = daemon_command(binary);
    sockets.pass_to(&mut command);
    let mut command = Command::from(command);
    command
        .env(TRIAL_VARIABLE, EncodingVersion::NEWEST.0.to_string())
        // The service manager expects notifications only from the process that it has started.
        .env_remove("NOTIFY_SOCKET")
        .stdin(Stdio::null())
        .kill_on_drop(true);
    // SAFETY: the closure only makes the system call prctl(2), which is safe between fork and exec.
    unsafe {
        command.pre_exec(|| set_pdeathsig(Signal::SIGKILL).map_err(io::Error::from));
    }
    command.spawn()
}

/// Waits until the trial is ready.
async fn wait_until_ready(child: &mut Child, config: &Config) -> Result<(), String> {
    let end = Instant::now() + READY_TIMEOUT;
    let mut last_reason = "it does not answer".to_owned();
    while Instant::now() < end {
        systemd::alive();
        if let Ok(ended) = timeout(POLL_INTERVAL, child.wait()).await {
            let status = ended.map_err(|error| error.to_string())?;
            return Err(format!("it exited with {}; check its log", describe(status)));
        }
        match timeout(ANSWER_TIMEOUT, check_ready(&config.api.socket)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(Some(why))) => last_reason = why,
            Ok(Err(None)) | Err(_) => {}
        }
    }
    Err(format!("it was not ready within {} s: {last_reason}", READY_TIMEOUT.as_secs()))
}

/// Checks whether the daemon at a socket is ready. The error is the daemon's reason, or `None` if it does not answer.
async fn check_ready(socket: &Path) -> Result<(), Option<String>> {
    let stream = UnixStream::connect(socket).await.map_err(|_| None)?;
    api::request_member(Box::new(stream), "GET", "/readyz").await.map_err(Some)
}

fn describe(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("status {code}"),
        (None, signal) => format!("signal {}", signal.unwrap_or_default()),
    }
}

/// Stops the trial. Kills it if it does not end in time.
async fn stop(child: &mut Child) {
    let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
    if let Some(pid) = pid {
        // The process may have ended already.
        let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
    }
    let end = Instant::now() + STOP_TIMEOUT;
    while Instant::now() < end {
        systemd::alive();
        if timeout(POLL_INTERVAL, child.wait()).await.is_ok() {
            return;
        }
    }
    if let Err(error) = child.kill().await {
        warn!(%error, "can't stop the binary under test");
        sleep(POLL_INTERVAL).await;
    }
}
