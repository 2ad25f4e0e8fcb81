//! Finds the replicas on this node that look for their peers by multicast, which the mesh does not carry.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use fizz_alerts::{Run, multicast_peer};
use fizz_io::tick;
use fizz_model::ContainerId;
use fizz_network::{Namespace, multicast};
use tokio::time::{Instant, sleep, timeout};

use super::{AlertManager, CHECK_INTERVAL, INSPECT_TIMEOUT};
use crate::{activity::Activity, containers::sandbox::namespace_path, tasks};

/// The time between two looks at a container doubles up to this, as programs look for their peers when they start.
const INTERVAL_MAX: Duration = Duration::from_secs(120);

struct Watched {
    interval: Duration,
    due: Instant,
}

impl AlertManager {
    pub(crate) async fn watch_multicast(self: Arc<Self>, activity: Activity) {
        let mut watched = BTreeMap::new();
        loop {
            activity.run(self.look_for_multicast(&mut watched)).await;
            sleep(tick::until_next(CHECK_INTERVAL)).await;
        }
    }

    /// Looks at the containers that are due.
    async fn look_for_multicast(&self, watched: &mut BTreeMap<Run, Watched>) {
        let view = self.node.view();
        let mut before = std::mem::take(watched);
        let running: Vec<_> =
            view.state.containers_on(view.me).filter(|it| it.state.is_up()).collect();
        for container in running {
            let run = (container.id, container.restart_count);
            let due = Instant::now() + CHECK_INTERVAL / 2;
            let new = Watched { interval: CHECK_INTERVAL, due };
            let mut watch = before.remove(&run).unwrap_or(new);
            if watch.due <= Instant::now() {
                watch.due = Instant::now() + watch.interval;
                watch.interval = (2 * watch.interval).min(INTERVAL_MAX);
                if multicast_peer(&view, container).is_some()
                    && self.uses_multicast(container.id).await
                {
                    self.evidence.lock().record_multicast(run);
                }
            }
            watched.insert(run, watch);
        }
    }

    /// False also if the container has just ended.
    async fn uses_multicast(&self, container: ContainerId) -> bool {
        let path = timeout(INSPECT_TIMEOUT, namespace_path(&*self.runtime, container)).await;
        let Ok(Ok(path)) = path else { return false };
        let Ok(namespace) = Namespace::open(&path) else { return false };
        matches!(tasks::blocking(move || multicast::is_used(&namespace)).await, Ok(Ok(true)))
    }
}
