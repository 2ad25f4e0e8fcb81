//! Pauses containers safely.
//!
//! An exec command that is being started while its container is paused freezes inside runc. The runtime then waits for
//! it, and never unpauses the container. So a pause waits for the commands that are being started, and new ones wait
//! for the pause. That also holds for a request whose caller has given up, as the runtime still carries it out.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use tokio::{
    sync::RwLock,
    time::{Instant, sleep, sleep_until, timeout_at},
};

use super::{
    contract::{ExecSession, RuntimeError},
    weak_map::WeakMap,
};

/// After this time a command that has not ended counts as started, and an abandoned request as carried out.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(10);

/// The locks of the containers that have commands or are being paused, by their ids.
static LOCKS: WeakMap<String, ExecPauseLock> = WeakMap::new();

/// The containers that this process has paused, and when. Docker's own flag follows events that can be late, and it then accepts a
/// command for a frozen container.
static PAUSED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());

/// How long a pause stays in that list. A person may end it with the runtime's own command.
const PAUSE_REMEMBERED: Duration = Duration::from_secs(60);

/// How long a command waits for the end of a pause, and how often it looks. By then, the runtime reports the pause.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(2);
const PAUSE_POLL_INTERVAL: Duration = Duration::from_millis(50);

fn paused() -> MutexGuard<'static, BTreeMap<String, Instant>> {
    let mut paused = PAUSED.lock().unwrap_or_else(PoisonError::into_inner);
    paused.retain(|_, since| since.elapsed() < PAUSE_REMEMBERED);
    paused
}

/// Forgets the pause of a container that is started again.
pub(super) fn forget_pause(id: &str) {
    paused().remove(id);
}

/// The requests whose callers have given up, and which a runtime may still be working on.
static ABANDONED: Mutex<Vec<Request>> = Mutex::new(Vec::new());

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Exec,
    Pause,
}

struct Request {
    container: String,
    kind: Kind,
    done_by: Instant,
}

/// A request in progress. It is abandoned if it is dropped before [`Self::finish`].
struct Pending(Option<Request>);

impl Pending {
    /// Waits for the container's abandoned requests of the other kind, and begins this one.
    async fn begin(container: String, kind: Kind) -> Self {
        let done_by = {
            let abandoned = ABANDONED.lock().unwrap_or_else(PoisonError::into_inner);
            let others = abandoned.iter().filter(|it| it.container == container && it.kind != kind);
            others.map(|it| it.done_by).max()
        };
        if let Some(time) = done_by {
            sleep_until(time).await;
        }
        Self(Some(Request { container, kind, done_by: Instant::now() + REQUEST_TIME_MAX }))
    }

    fn finish(mut self) {
        self.0 = None;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let Some(request) = self.0.take() else { return };
        let mut abandoned = ABANDONED.lock().unwrap_or_else(PoisonError::into_inner);
        abandoned.retain(|it| Instant::now() < it.done_by);
        abandoned.push(request);
    }
}

#[derive(Default)]
struct ExecPauseLock {
    /// When the last command was requested. Locked while the container is being paused.
    last_exec: tokio::sync::Mutex<Option<Instant>>,
    /// Each command has a read lock until it ends.
    commands: Arc<RwLock<()>>,
}

/// Starts a command, but not while its container is paused, or is being paused.
pub(super) async fn exec(
    id: String,
    start: impl Future<Output = Result<ExecSession, RuntimeError>>,
) -> Result<ExecSession, RuntimeError> {
    let lock = LOCKS.get_or_default(id.clone());
    let deadline = Instant::now() + PAUSE_WAIT_MAX;
    let mut last_exec = lock.last_exec.lock().await;
    while paused().contains_key(&id) {
        if Instant::now() >= deadline {
            return Err(RuntimeError::Conflict(format!("container {id} is paused")));
        }
        sleep(PAUSE_POLL_INTERVAL).await;
    }
    let pending = Pending::begin(id, Kind::Exec).await;
    let running = Arc::clone(&lock.commands).read_owned().await;
    *last_exec = Some(Instant::now());
    drop(last_exec);
    let ExecSession { session, exit_code, kill } = match start.await {
        Ok(started) => started,
        Err(error) if error.is_unavailable() => return Err(error),
        Err(refusal) => {
            pending.finish();
            return Err(refusal);
        }
    };
    // The request is dropped first, so that a pause that gets the lock finds it among the abandoned ones.
    let held = (pending, running, lock);
    let exit_code = Box::pin(async move {
        let held = held;
        let status = exit_code.await;
        held.0.finish();
        status
    });
    Ok(ExecSession { session, exit_code, kill })
}

/// Pauses a container once no command is being started in it.
pub(super) async fn pause(
    id: String,
    pause: impl Future<Output = Result<(), RuntimeError>>,
) -> Result<(), RuntimeError> {
    let lock = LOCKS.get_or_default(id.clone());
    let last_exec = lock.last_exec.lock().await;
    if let Some(requested) = *last_exec {
        drop(timeout_at(requested + REQUEST_TIME_MAX, lock.commands.write()).await);
    }
    let pending = Pending::begin(id.clone(), Kind::Pause).await;
    let result = pause.await;
    pending.finish();
    if result.is_ok() {
        paused().insert(id, Instant::now());
    }
    result
}

/// Unpauses a container. If that fails, the runtime decides whether commands may start.
pub(super) async fn unpause(
    id: String,
    unpause: impl Future<Output = Result<(), RuntimeError>>,
) -> Result<(), RuntimeError> {
    let result = unpause.await;
    forget_pause(&id);
    result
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

#[cfg(test)]
mod tests {
    use std::future::pending;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_whose_caller_gave_up_still_holds_back_the_other_kind() {
        let soon = || Instant::now() + Duration::from_secs(1);
        let began = Instant::now();
        assert!(timeout_at(soon(), exec("slow".into(), pending())).await.is_err());
        pause("other".into(), async { Ok(()) }).await.unwrap();
        assert!(began.elapsed() < REQUEST_TIME_MAX);
        pause("slow".into(), async { Ok(()) }).await.unwrap();
        assert!(began.elapsed() >= REQUEST_TIME_MAX);

        unpause("slow".into(), async { Ok(()) }).await.unwrap();
        let began = Instant::now();
        assert!(timeout_at(soon(), pause("slow".into(), pending())).await.is_err());
        let refused = async { Err(RuntimeError::Conflict("it is paused".to_owned())) };
        assert!(exec("slow".into(), refused).await.is_err());
        assert!(began.elapsed() >= REQUEST_TIME_MAX);
    }

    #[tokio::test(start_paused = true)]
    async fn the_runtime_gets_no_command_for_a_container_that_this_process_has_paused() {
        let run = async || {
            let reached = async { Err(RuntimeError::Conflict("the runtime got it".to_owned())) };
            exec("db".into(), reached).await.err().unwrap().to_string()
        };
        pause("db".into(), async { Ok(()) }).await.unwrap();
        assert!(run().await.contains("container db is paused"));
        unpause("db".into(), async { Ok(()) }).await.unwrap();
        assert!(run().await.contains("the runtime got it"));
    }
}
