//! Counts the processes that the kernel kills for lack of memory in Podman's containers. The other runtimes report each
//! kill as an event.

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use fizz_alerts::Run;
use fizz_io::tick;
use fizz_model::WallTime;
use tokio::time::sleep;

use super::AlertManager;
use crate::{activity::Activity, containers::counters::Source};

const INTERVAL: Duration = Duration::from_secs(5);

/// The most kills that one reading reports.
const KILLS_MAX: u64 = 1_000;

/// The counters of a running container, and the number of kills that has been reported.
struct Watched {
    source: Source,
    kills: u64,
}

impl AlertManager {
    pub(crate) async fn watch_oom_kills(self: Arc<Self>, activity: Activity) {
        let started = self.clock.now().wall;
        loop {
            match self.runtime.info().await {
                Ok(runtime) if runtime.name == "podman" => break,
                Ok(_) => return pending().await,
                Err(_) => sleep(INTERVAL).await,
            }
        }
        let mut watched = BTreeMap::new();
        loop {
            watched = activity.run(self.count_oom_kills(watched, started)).await;
            sleep(tick::until_next(INTERVAL)).await;
        }
    }

    async fn count_oom_kills(
        &self,
        mut before: BTreeMap<Run, Watched>,
        started: WallTime,
    ) -> BTreeMap<Run, Watched> {
        let view = self.node.view();
        let running: Vec<_> =
            view.state.containers_on(view.me).filter(|it| it.state.is_up()).collect();
        let mut watched = BTreeMap::new();
        for container in running {
            let run = (container.id, container.restart_count);
            let Some(id) = &container.runtime_id else { continue };
            let known = match before.remove(&run) {
                Some(known) => known,
                None => {
                    let process = self.main_process(id).await;
                    let Some(source) = process.and_then(|it| Source::find(&it, &id.0)) else {
                        continue;
                    };
                    // The previous daemon has reported the earlier kills.
                    let kills =
                        if container.state_since < started { source.oom_kills() } else { 0 };
                    Watched { source, kills }
                }
            };
            let kills = known.source.oom_kills().max(known.kills);
            for _ in 0..(kills - known.kills).min(KILLS_MAX) {
                self.evidence.lock().record_oom_kill(container.id);
            }
            watched.insert(run, Watched { kills, ..known });
        }
        watched
    }
}
