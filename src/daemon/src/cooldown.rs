//! Limits the CPU time of work that follows the view.
//!
//! Such work reads all containers of the cluster. During a large deployment, each of them changes several times, so
//! without a limit the total work would grow with the square of their number.

use std::time::Duration;

use fizz_node::NodeView;
use tokio::time::{Instant, sleep_until};

/// How many times as long as a run its cooldown is.
const RUN_TIME_FACTOR: u32 = 4;

/// The longest cooldown that follows from the time of a run.
const COOLDOWN_MAX: Duration = Duration::from_millis(500);

/// The cooldown for each replica of the cluster, and the number that count. A large cluster gets one second, as with
/// kube-proxy's `minSyncPeriod`.
const COOLDOWN_PER_REPLICA: Duration = Duration::from_millis(1);
const REPLICAS_MAX: u32 = 1_000;

/// The cooldown after a run, in which further changes are collected.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cooldown {
    end: Instant,
}

impl Cooldown {
    /// The cooldown after a run that began at `run_start`, and ends now.
    pub(crate) fn after(run_start: Instant) -> Self {
        Self::after_at_most(run_start, COOLDOWN_MAX)
    }

    /// The same for work that may be delayed for longer.
    pub(crate) fn after_at_most(run_start: Instant, max: Duration) -> Self {
        Self { end: Instant::now() + (run_start.elapsed() * RUN_TIME_FACTOR).min(max) }
    }

    /// Extends the cooldown in a cluster with many replicas, where some of them change all the time.
    pub(crate) fn for_size_of(self, view: &NodeView) -> Self {
        let services = view.state.services().iter();
        let replicas = services.map(|(_, service)| service.replicas).fold(0, u32::saturating_add);
        Self {
            end: self.end.max(Instant::now() + COOLDOWN_PER_REPLICA * replicas.min(REPLICAS_MAX)),
        }
    }

    /// Waits until the cooldown is over, and at least for `debounce`.
    pub(crate) async fn wait(self, debounce: Duration) {
        let now = Instant::now();
        let end = self.end.max(now + debounce);
        if now < end {
            sleep_until(end).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_change_soon_after_a_long_run_is_delayed() {
        let delay = async |run_ms, change_after_ms| {
            let run_start = Instant::now();
            sleep(Duration::from_millis(run_ms)).await;
            let cooldown = Cooldown::after(run_start);
            sleep(Duration::from_millis(change_after_ms)).await;
            let changed = Instant::now();
            cooldown.wait(Duration::from_millis(20)).await;
            changed.elapsed().as_millis()
        };
        assert_eq!(delay(1, 0).await, 20);
        assert_eq!(delay(50, 30).await, 170);
        assert_eq!(delay(50, 1_000).await, 20);
        assert_eq!(delay(10_000, 0).await, 500);
    }
}
