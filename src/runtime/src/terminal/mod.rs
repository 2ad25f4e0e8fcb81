//! Hangs up the terminal of a command when its session ends.
//!
//! The engines keep a command's terminal open after their client has left, and none has a call to close it. So Fizz
//! sends the signals of a hang-up itself, in the same way for all of them.

mod process;

use std::io;

use fizz_model::RuntimeId;
use tokio::{
    sync::{oneshot, watch},
    task::spawn_blocking,
};
use tokio_util::task::TaskTracker;
use tracing::warn;

use self::process::Process;
use crate::{ExecSession, Reply, RuntimeError};

/// A command that a runtime has started.
pub(crate) struct StartedCommand {
    pub(crate) session: ExecSession,
    /// Its process id in the engine's PID namespace; `None` if it has ended, or is detached.
    pub(crate) pid: Reply<'static, Option<i64>>,
}

/// The terminal of a command that is about to start.
#[derive(Clone, Debug)]
pub struct Terminal {
    is_released: watch::Receiver<bool>,
    tasks: TaskTracker,
}

/// Hangs up a [`Terminal`] when its last clone is dropped. So no way in which a session ends can skip the hang-up.
#[derive(Clone, Debug)]
pub struct HangUpGuard(watch::Sender<bool>);

impl HangUpGuard {
    /// Prevents the hang-up, because the command has ended or is meant to continue.
    pub fn release(&self) {
        self.0.send_replace(true);
    }
}

impl Terminal {
    /// A terminal and its guard. The hang-up runs in `tasks`, for which a daemon waits before it exits.
    #[must_use]
    pub fn new(tasks: TaskTracker) -> (Self, HangUpGuard) {
        let (sender, is_released) = watch::channel(false);
        (Self { is_released, tasks }, HangUpGuard(sender))
    }

    /// Starts a command in this terminal. `start` continues if the caller gives up, as the engine may already have the
    /// request, and the command then needs its hang-up.
    pub(crate) async fn run(
        self,
        container: RuntimeId,
        start: impl Future<Output = Result<StartedCommand, RuntimeError>> + Send + 'static,
    ) -> Result<ExecSession, RuntimeError> {
        let Self { is_released, tasks } = self;
        let (sender, receiver) = oneshot::channel();
        let id = container.to_string();
        tasks.spawn(async move {
            match start.await {
                Ok(StartedCommand { session, pid }) => {
                    drop(sender.send(Ok(session)));
                    if let Err(error) = hang_up_unless_released(container.clone(), pid, is_released).await {
                        warn!(%container, %error, "can't hang up a terminal; to end its command, restart the container");
                    }
                }
                Err(error) => drop(sender.send(Err(error))),
            }
        });
        receiver.await.unwrap_or_else(|_| {
            Err(RuntimeError::Failed {
                operation: format!("run a command in container {id}"),
                why: "the daemon is stopping".into(),
            })
        })
    }
}

async fn hang_up_unless_released(
    container: RuntimeId,
    pid: Reply<'static, Option<i64>>,
    mut is_released: watch::Receiver<bool>,
) -> io::Result<()> {
    // The process is opened at its start. By the end of the session, its id may belong to another one.
    let leader = match pid.await {
        Ok(Some(pid)) => Process::open(pid),
        Ok(None) => Ok(None),
        Err(error) => Err(io::Error::other(error)),
    };
    if is_released.wait_for(|is_released| *is_released).await.is_ok() {
        return Ok(());
    }
    let Some(leader) = leader? else { return Ok(()) };
    spawn_blocking(move || process::hang_up(&container.0, &leader)).await?
}
