//! Periodic duties, such as renewing certificates, and the loop that drives each of them.
//!
//! A [`Duty`] *lists* the items that this node must work on, and does one *run* for an item. The driver decides when.
//! If any node could do the work, the duty lists an item only in this node's [turn](fizz_scheduler::Turn).

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use fizz_io::tick;
use fizz_node::NodeView;
use futures_util::{StreamExt, future::OptionFuture, stream::FuturesUnordered};
use tokio::{
    sync::watch,
    task::yield_now,
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;

use crate::{activity::Activity, cooldown::Cooldown};

/// Work that a node repeats for as long as its view (the snapshot of its state) asks for it.
pub(crate) trait Duty: Send + Sync + 'static {
    /// What one run works on. The runs for an item follow each other for as long as it stays listed.
    type Item: Clone + Ord + Send + Sync;

    /// A run that takes longer is reported as hanging. `None` if a run may also wait for any length of time.
    const RUN_TIME_MAX: Option<Duration> = Some(Duration::from_secs(10 * 60));

    /// How long to wait for further changes of the view before the items are listed again.
    const DEBOUNCE: Duration = Duration::ZERO;

    /// The longest time between two listings, if the list also depends on the time.
    const LIST_INTERVAL: Option<Duration> = None;

    /// The items, most urgent first. A new item runs at once. `None` starts no run, and keeps the previous list.
    fn list(&self, view: &NodeView) -> Option<Vec<Self::Item>>;

    /// Whether a run may start beside those in progress, which include the runs for items that have been unlisted.
    fn may_start(_item: &Self::Item, _running: &[Self::Item]) -> bool {
        true
    }

    /// Works on an item once, and returns the delay before its next run, if it needs one. `unlisted` is cancelled when
    /// the item leaves the list; the run decides where it is safe to stop. At shutdown the run is dropped.
    fn run(
        &self,
        item: &Self::Item,
        unlisted: &CancellationToken,
    ) -> impl Future<Output = Option<Duration>> + Send;

    /// Cleans up after an earlier daemon, before the first listing.
    fn recover(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Cleans up at shutdown, after all runs have been dropped.
    fn shut_down(&self) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The state of a listed item.
struct Listed {
    unlisted: CancellationToken,
    /// `None` during a run, and after the last one.
    next_run: Option<Instant>,
}

/// Drives a duty until the daemon stops.
pub(crate) async fn run(
    duty: Arc<impl Duty>,
    views: watch::Receiver<Arc<NodeView>>,
    activity: Activity,
    stopping: CancellationToken,
) {
    stopping.run_until_cancelled(drive(&*duty, views, &activity)).await;
    duty.shut_down().await;
}

async fn drive<D: Duty>(duty: &D, mut views: watch::Receiver<Arc<NodeView>>, activity: &Activity) {
    activity.run(duty.recover()).await;
    let mut listed: BTreeMap<D::Item, Listed> = BTreeMap::new();
    let mut running = Vec::new();
    let mut runs = FuturesUnordered::new();
    loop {
        let view = Arc::clone(&views.borrow_and_update());
        let now = Instant::now();
        if let Some(items) = duty.list(&view) {
            let kept: BTreeSet<&D::Item> = items.iter().collect();
            let removed = listed.extract_if(.., |item, _| !kept.contains(item));
            removed.for_each(|(_, state)| state.unlisted.cancel());
            for item in items {
                let state = listed.entry(item.clone()).or_insert_with(|| Listed {
                    unlisted: CancellationToken::new(),
                    next_run: Some(now),
                });
                if state.next_run.is_some_and(|time| time <= now) && D::may_start(&item, &running) {
                    let unlisted = state.unlisted.clone();
                    state.next_run = None;
                    running.push(item.clone());
                    runs.push(async move {
                        (activity.run(duty.run(&item, &unlisted)).await, item, unlisted)
                    });
                }
            }
        }
        let cooldown = Cooldown::after(now).for_size_of(&view);
        drop(view);
        // An item that is due but has not started needs no timer: it waits for a run to end, or for another list.
        let next_runs = listed.values().filter_map(|state| state.next_run.filter(|at| now < *at));
        let next_list =
            D::LIST_INTERVAL.map(|interval| Instant::now() + tick::until_next(interval));
        let wake = next_runs.chain(next_list).min();
        let next_view = async {
            let changed = views.changed().await;
            cooldown.wait(D::DEBOUNCE).await;
            changed
        };
        tokio::select! {
            changed = next_view => if changed.is_err() {
                return;
            },
            Some((delay, item, unlisted)) = runs.next() => {
                if let Some(index) = running.iter().position(|other| *other == item) {
                    running.swap_remove(index);
                }
                // If the item was unlisted and listed again, its state belongs to another run.
                if !unlisted.is_cancelled()
                    && let Some(state) = listed.get_mut(&item)
                {
                    state.next_run = delay.map(|delay| Instant::now() + delay);
                }
                // Many runs that never wait must not starve the daemon's other tasks.
                yield_now().await;
            }
            Some(()) = OptionFuture::from(wake.map(sleep_until)) => {}
        }
    }
}

#[cfg(test)]
mod tests;
