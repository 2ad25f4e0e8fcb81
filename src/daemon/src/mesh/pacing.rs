//! Decides when the mesh follows the next view. Changes are collected for a while, unless the start or the stop of a container
//! waits for them.

use std::time::Duration;

use tokio::sync::watch;

use crate::cooldown::Cooldown;

/// How long to wait for further changes before they are applied together.
const DEBOUNCE: Duration = Duration::from_millis(20);

/// Counts the operations that wait for the mesh's configuration.
#[derive(Default)]
pub(super) struct Pacing {
    waiters: watch::Sender<usize>,
}

/// One operation that waits.
struct Waiter<'a>(&'a Pacing);

impl Pacing {
    /// Waits for a change of the configuration, which is applied sooner meanwhile.
    pub(super) async fn hurry<T>(&self, change: impl Future<Output = T>) -> T {
        self.waiters.send_modify(|count| *count += 1);
        let _waiter = Waiter(self);
        change.await
    }

    /// Waits until the next view may be applied: after the cooldown, and after the debounce unless an operation waits.
    pub(super) async fn wait(&self, cooldown: Cooldown) {
        let hurried = async {
            // There is no error, as `self` has the sender.
            let _ = self.waiters.subscribe().wait_for(|count| *count > 0).await;
            cooldown.wait(Duration::ZERO).await;
        };
        tokio::select! {
            () = cooldown.wait(DEBOUNCE) => {}
            () = hurried => {}
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.waiters.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_waiting_operation_ends_the_debounce_and_one_that_has_ended_does_not() {
        let pacing = Pacing::default();
        let start = Instant::now();
        let cooldown = Cooldown::after(start);
        let delay = Duration::from_millis(5);
        let operation = async {
            sleep(delay).await;
            pacing.hurry(std::future::pending::<()>()).await;
        };
        tokio::select! {
            () = pacing.wait(cooldown) => {}
            () = operation => {}
        }
        assert_eq!(start.elapsed(), delay);
        pacing.wait(cooldown).await;
        assert_eq!(start.elapsed(), delay + DEBOUNCE);
    }
}
