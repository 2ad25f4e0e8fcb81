//! Tests of the driver of duties, on Tokio's paused clock.

use std::sync::Mutex;

use fizz_cluster::state::{ClusterState, NodeRecord, WriterId};
use fizz_model::{NodeId, NodeState, WallTime};
use fizz_node::Node;
use tokio::time::sleep;

use super::*;
use crate::{activity::Activities, tasks::Tasks};

/// A duty that recovers for 1 s and allows two runs at a time. A run takes 10 s, and the next one follows after 20 s,
/// except for the items `once` and `eager`. Only the item `interruptible` stops when it is unlisted.
struct Recorder<const DEBOUNCE_S: u64 = 0, const INTERVAL_S: u64 = 0> {
    start: Instant,
    items: Mutex<Option<Vec<&'static str>>>,
    log: Mutex<Vec<String>>,
}

impl<const DEBOUNCE_S: u64, const INTERVAL_S: u64> Recorder<DEBOUNCE_S, INTERVAL_S> {
    fn note(&self, what: &str) {
        self.log.lock().unwrap().push(format!("{} {what}", self.start.elapsed().as_secs()));
    }
}

/// Calls its function when it is dropped.
struct OnDrop<F: Fn()>(F);

impl<F: Fn()> Drop for OnDrop<F> {
    fn drop(&mut self) {
        self.0();
    }
}

impl<const DEBOUNCE_S: u64, const INTERVAL_S: u64> Duty for Recorder<DEBOUNCE_S, INTERVAL_S> {
    type Item = &'static str;

    const DEBOUNCE: Duration = seconds(DEBOUNCE_S);
    const LIST_INTERVAL: Option<Duration> =
        if INTERVAL_S == 0 { None } else { Some(seconds(INTERVAL_S)) };

    fn list(&self, _: &NodeView) -> Option<Vec<Self::Item>> {
        self.items.lock().unwrap().clone()
    }

    fn may_start(_: &Self::Item, running: &[Self::Item]) -> bool {
        running.len() < 2
    }

    async fn run(&self, item: &Self::Item, unlisted: &CancellationToken) -> Option<Duration> {
        self.note(&format!("+{item}"));
        let _end = OnDrop(|| self.note(&format!("-{item}")));
        tokio::select! {
            () = sleep(seconds(10)) => {}
            () = unlisted.cancelled(), if *item == "interruptible" => {}
        }
        (*item != "once").then_some(seconds(if *item == "eager" { 0 } else { 20 }))
    }

    async fn recover(&self) {
        sleep(seconds(1)).await;
    }

    async fn shut_down(&self) {
        self.note("stop");
    }
}

const fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// What happens to a duty.
enum Step {
    /// Its list changes with a new view.
    View(&'static [&'static str]),
    /// Its list changes without a new view.
    Time(&'static [&'static str]),
    /// A new view comes, for which it has no list.
    Suspend,
}
use Step::{Suspend, Time, View};

/// Takes these steps at their seconds, and stops the daemon at `end`. Returns the starts (`+`) and ends (`-`) of runs.
async fn record<const DEBOUNCE_S: u64, const INTERVAL_S: u64>(
    steps: &[(u64, Step)],
    end: u64,
) -> String {
    let name = "here".parse().unwrap();
    let record = NodeRecord::without_machine_facts(name, NodeState::Alive, WallTime(0));
    let node = Node::new(NodeId(1), record, ClusterState::new(WriterId(1)), 1);
    let (sender, views) = watch::channel(Arc::new(node.view()));
    let start = Instant::now();
    let tasks = Tasks::new(1);
    let (items, log) = <_>::default();
    let duty = Arc::new(Recorder::<DEBOUNCE_S, INTERVAL_S> { start, items, log });
    let activity = Activities::default().add("recorder", None);
    tasks.spawn_graceful("recorder", run(Arc::clone(&duty), views, activity, tasks.stopping()));
    for (second, step) in steps {
        sleep_until(start + seconds(*second)).await;
        *duty.items.lock().unwrap() = match step {
            View(items) | Time(items) => Some(items.to_vec()),
            Suspend => None,
        };
        sender.send_if_modified(|_| !matches!(step, Time(_)));
    }
    sleep_until(start + seconds(end)).await;
    tasks.stop(seconds(1)).await;
    duty.log.lock().unwrap().join(", ")
}

#[tokio::test(start_paused = true)]
async fn runs_follow_the_recovery_and_their_delay_and_are_dropped_before_the_shutdown() {
    let steps = [(0, View(&["a"])), (5, View(&["a"])), (15, View(&["a"]))];
    assert_eq!(record::<0, 0>(&steps, 35).await, "1 +a, 11 -a, 31 +a, 35 -a, 35 stop");
}

#[tokio::test(start_paused = true)]
async fn a_finished_item_runs_again_only_if_it_is_listed_anew() {
    let once = || View(&["once"]);
    let steps = [(2, once()), (50, once()), (60, View(&[])), (70, once())];
    assert_eq!(
        record::<0, 0>(&steps, 200).await,
        "2 +once, 12 -once, 70 +once, 80 -once, 200 stop"
    );
}

#[tokio::test(start_paused = true)]
async fn an_unlisted_run_decides_when_it_ends_and_is_not_repeated() {
    let steps = [(2, View(&["a"])), (3, View(&["interruptible"])), (5, View(&[]))];
    let expected = "2 +a, 3 +interruptible, 5 -interruptible, 12 -a, 99 stop";
    assert_eq!(record::<0, 0>(&steps, 99).await, expected);
}

#[tokio::test(start_paused = true)]
async fn the_end_of_an_unlisted_run_does_not_schedule_the_item_that_is_listed_again() {
    let steps = [(2, View(&["eager"])), (3, View(&[])), (5, View(&["eager"]))];
    let expected = "2 +eager, 5 +eager, 12 -eager, 15 -eager, 15 +eager, 16 -eager, 16 stop";
    assert_eq!(record::<0, 0>(&steps, 16).await, expected);
}

#[tokio::test(start_paused = true)]
async fn the_most_urgent_item_starts_when_there_is_room() {
    let steps = [(2, View(&["a"])), (4, View(&["a", "d", "c", "b"]))];
    let expected = "2 +a, 4 +d, 12 -a, 12 +c, 14 -d, 14 +b, 22 -c, 24 -b, 25 stop";
    assert_eq!(record::<0, 0>(&steps, 25).await, expected);
}

#[tokio::test(start_paused = true)]
async fn without_a_list_nothing_starts_and_delays_are_kept() {
    let a = || View(&["a"]);
    let steps = [(2, a()), (15, Suspend), (20, a()), (25, Suspend), (40, a())];
    assert_eq!(record::<0, 0>(&steps, 55).await, "2 +a, 12 -a, 40 +a, 50 -a, 55 stop");
}

#[tokio::test(start_paused = true)]
async fn changes_of_the_view_are_debounced() {
    let steps = [(10, View(&["a"])), (12, View(&["b"]))];
    assert_eq!(record::<3, 0>(&steps, 30).await, "13 +b, 23 -b, 30 stop");
}

#[tokio::test(start_paused = true)]
async fn a_list_that_depends_on_the_time_is_read_at_its_interval() {
    // The common ticks have any phase.
    let log = record::<0, 5>(&[(7, Time(&["a"]))], 25).await;
    let mut expected = (7..=12).map(|start| format!("{start} +a, {} -a, 25 stop", start + 10));
    assert!(expected.any(|expected| expected == log), "{log}");
}
