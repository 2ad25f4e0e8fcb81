//! Records what each background task is doing, so that one that has ended or hangs is noticed.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use fizz_doctor::TaskState;
use fizz_model::Millis;
use tokio::time::Instant;

/// The activities of all tasks. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Activities(Arc<Mutex<BTreeMap<&'static str, Record>>>);

#[derive(Default)]
struct Record {
    /// A run that takes longer hangs. `None` if a run may also wait for any length of time.
    run_time_max: Option<Duration>,
    /// When each run in progress began, the oldest first.
    runs: Vec<Instant>,
    last_run: Option<Instant>,
    has_ended: bool,
}

/// The activity of one task. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Activity {
    all: Activities,
    name: &'static str,
}

/// A run in progress, which ends when this is dropped.
pub(crate) struct Run<'a> {
    activity: &'a Activity,
    began: Instant,
}

impl Activities {
    pub(crate) fn add(&self, name: &'static str, run_time_max: Option<Duration>) -> Activity {
        self.lock().insert(name, Record { run_time_max, ..Record::default() });
        Activity { all: self.clone(), name }
    }

    pub(crate) fn states(&self) -> BTreeMap<&'static str, TaskState> {
        self.lock().iter().map(|(name, record)| (*name, record.state())).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<&'static str, Record>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Record {
    fn state(&self) -> TaskState {
        let age = |time: &Instant| Millis::from_secs(time.elapsed().as_secs());
        let is_overdue = |began: &Instant| self.run_time_max.is_some_and(|it| began.elapsed() > it);
        match self.runs.first() {
            _ if self.has_ended => TaskState::Ended,
            Some(began) if is_overdue(began) => TaskState::Hanging(age(began)),
            Some(_) => TaskState::Ran(Millis(0)),
            None => self.last_run.as_ref().map(age).map_or(TaskState::Waiting, TaskState::Ran),
        }
    }
}

impl Activity {
    pub(crate) fn begin_run(&self) -> Run<'_> {
        let began = Instant::now();
        self.update(|record| record.runs.push(began));
        Run { activity: self, began }
    }

    /// Does some work as one run.
    pub(crate) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let _run = self.begin_run();
        work.await
    }

    /// Records that the task will do nothing more.
    pub(crate) fn end(&self) {
        self.update(|record| record.has_ended = true);
    }

    fn update(&self, change: impl FnOnce(&mut Record)) {
        change(self.all.lock().entry(self.name).or_default());
    }
}

impl Drop for Run<'_> {
    fn drop(&mut self) {
        self.activity.update(|record| {
            if let Some(index) = record.runs.iter().position(|began| *began == self.began) {
                record.runs.remove(index);
            }
            record.last_run = Some(Instant::now());
        });
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_task_hangs_while_any_of_its_runs_is_overdue() {
        let all = Activities::default();
        let activity = all.add("copies", Some(Duration::from_secs(60)));
        assert_eq!(all.states()["copies"], TaskState::Waiting);

        let slow = activity.begin_run();
        activity.run(sleep(Duration::from_secs(60))).await;
        assert_eq!(all.states()["copies"], TaskState::Ran(Millis(0)));
        activity.run(sleep(Duration::from_secs(1))).await;
        assert_eq!(all.states()["copies"], TaskState::Hanging(Millis::from_secs(61)));

        drop(slow);
        sleep(Duration::from_secs(3600)).await;
        assert_eq!(all.states()["copies"], TaskState::Ran(Millis::from_secs(3600)));
        activity.end();
        assert_eq!(all.states()["copies"], TaskState::Ended);
    }
}
