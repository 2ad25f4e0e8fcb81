//! Repeats attempts to pause a container.

use super::contract::RuntimeError;

/// With the freezer of cgroup v1, runc gives up on a busy container after a short time, and thaws it again.
const ATTEMPTS_MAX: u32 = 5;

/// Calls `pause` until it succeeds, the runtime does not answer, or the attempts are used up.
pub(super) async fn with_retries<F: Future<Output = Result<(), RuntimeError>>>(
    pause: impl Fn() -> F,
) -> Result<(), RuntimeError> {
    for _ in 1..ATTEMPTS_MAX {
        match pause().await {
            Err(error) if !error.is_unavailable() => tracing::debug!(%error, "a pause is repeated"),
            result => return result,
        }
    }
    pause().await
}
