//! Pauses containers safely.
//!
//! An exec command that is being started while its container is paused freezes inside runc. The runtime then waits for
//! it, and never unpauses the container. So a pause waits for the commands that are being started, and new ones wait
//! for the pause.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::RwLock,
    time::{Instant, timeout_at},
};

use super::{
    contract::{ExecSession, RuntimeError},
    weak_map::WeakMap,
};

/// After this time a command that has not ended counts as started. Docker does not report the start.
const EXEC_START_MAX: Duration = Duration::from_secs(10);

/// The locks of the containers that have commands or are being paused, by their ids.
static LOCKS: WeakMap<String, ExecPauseLock> = WeakMap::new();

#[derive(Default)]
struct ExecPauseLock {
    /// When the last command was requested. Locked while the container is being paused.
    last_exec: tokio::sync::Mutex<Option<Instant>>,
    /// Each command has a read lock until it ends.
    commands: Arc<RwLock<()>>,
}

/// Starts a command, but not while its container is being paused.
pub(super) async fn exec(
    id: String,
    start: impl Future<Output = Result<ExecSession, RuntimeError>>,
) -> Result<ExecSession, RuntimeError> {
    let lock = LOCKS.get_or_default(id);
    let mut last_exec = lock.last_exec.lock().await;
    let running = Arc::clone(&lock.commands).read_owned().await;
    *last_exec = Some(Instant::now());
    drop(last_exec);
    let ExecSession { session, exit_code, kill } = start.await?;
    let exit_code = Box::pin(async move {
        let _held = (lock, running);
        exit_code.await
    });
    Ok(ExecSession { session, exit_code, kill })
}

/// Pauses a container once no command is being started in it.
pub(super) async fn pause(
    id: String,
    pause: impl Future<Output = Result<(), RuntimeError>>,
) -> Result<(), RuntimeError> {
    let lock = LOCKS.get_or_default(id);
    let last_exec = lock.last_exec.lock().await;
    if let Some(requested) = *last_exec {
        drop(timeout_at(requested + EXEC_START_MAX, lock.commands.write()).await);
    }
    pause.await
}

/// With the freezer of cgroup v1, runc gives up on a busy container after a short time, and thaws it again.
const ATTEMPTS_MAX: u32 = 5;

/// Calls `pause` until it succeeds, the runtime does not answer, or the attempts are used up.
pub(super) async fn with_retries<F: Future<Output = Result<(), RuntimeError>>>(
    pause: impl Fn() -> F,
) -> Result<(), RuntimeError> {
    for _ in 1..ATTEMPTS_MAX {
        match pause().await {
            Err(error) if !error.is_unavailable() => tracing::debug!(%error, "retrying the pause"),
            result => return result,
        }
    }
    pause().await
}
