//! Starts the rows of the table of background work, and records the activity of each.

use std::{sync::Arc, time::Duration};

use fizz_node::NodeView;
use tokio::sync::watch;
use tracing::warn;

use crate::{
    activity::{Activities, Activity},
    duty::{self, Duty},
    tasks::Tasks,
};

pub(super) struct Registry<'a> {
    pub(super) tasks: &'a Tasks,
    pub(super) activities: &'a Activities,
    pub(super) views: &'a watch::Receiver<Arc<NodeView>>,
}

impl Registry<'_> {
    /// Work on the items that the view asks for.
    pub(super) fn duty<D: Duty>(&self, name: &'static str, duty: Arc<D>) {
        let views = self.views.clone();
        let stopping = self.tasks.stopping();
        self.graceful(name, D::RUN_TIME_MAX, |activity| duty::run(duty, views, activity, stopping));
    }

    /// A loop that reports its runs. It is dropped at shutdown.
    pub(super) fn task<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &'static str,
        run_time_max: Option<Duration>,
        start: impl FnOnce(Activity) -> F,
    ) {
        let stopping = self.tasks.stopping();
        self.graceful(name, run_time_max, |activity| {
            let task = Box::pin(start(activity));
            async move {
                stopping.run_until_cancelled(task).await;
            }
        });
    }

    /// A loop that waits for clients or messages. It is dropped at shutdown.
    pub(super) fn server(
        &self,
        name: &'static str,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        self.task(name, None, |_| task);
    }

    /// A loop that ends by itself once [`Tasks::stopping`] is cancelled.
    pub(super) fn graceful<F: Future<Output = ()> + Send + 'static>(
        &self,
        name: &'static str,
        run_time_max: Option<Duration>,
        start: impl FnOnce(Activity) -> F,
    ) {
        let activity = self.activities.add(name, run_time_max);
        let task = Box::pin(start(activity.clone()));
        let stopping = self.tasks.stopping();
        let views = self.views.clone();
        self.tasks.group(1).spawn_graceful(name, async move {
            task.await;
            // When the node restarts, its event loop closes the views just before the tasks are stopped.
            if !stopping.is_cancelled() && views.has_changed().is_ok() {
                warn!(name, "a background task has ended");
                activity.end();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use fizz_cluster::state::{ClusterState, WriterId};
    use fizz_doctor::TaskState;
    use fizz_model::{Millis, NodeId, WallTime};
    use fizz_node::Node;

    use super::*;
    use crate::host::host_info;

    #[tokio::test(start_paused = true)]
    async fn only_a_task_that_ends_early_or_hangs_is_a_problem() {
        let record = host_info::measure("a".parse().unwrap(), <_>::default(), None, WallTime(0));
        let node = Node::new(NodeId(1), record, ClusterState::new(WriterId(1)), 1);
        let views = watch::Sender::new(Arc::new(node.view()));
        let tasks = Tasks::new(1);
        let activities = Activities::default();
        let registry =
            Registry { tasks: &tasks, activities: &activities, views: &views.subscribe() };
        registry.server("ends", async {});
        registry.server("waits", pending());
        let limit = Some(Duration::from_secs(1));
        registry.task("hangs", limit, |activity| async move { activity.run(pending()).await });

        tokio::time::sleep(Duration::from_secs(2)).await;
        let hanging = TaskState::Hanging(Millis::from_secs(2));
        let expected =
            [("ends", TaskState::Ended), ("hangs", hanging), ("waits", TaskState::Waiting)];
        assert_eq!(activities.states(), expected.into());

        let mut receiver = views.subscribe();
        registry.server("follows", async move { while receiver.changed().await.is_ok() {} });
        drop(views);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(activities.states()["follows"], TaskState::Waiting);

        tasks.stop(Duration::from_secs(1)).await;
        assert_eq!(activities.states()["waits"], TaskState::Waiting);
    }
}
