//! Runs `x-fizz.monitor` in this node's containers. The results are evidence for the status, and never reach the node.

use std::{sync::Arc, time::Duration};

use fizz_model::{ContainerId, RuntimeId, spec::Monitor};
use fizz_node::NodeView;
use tokio_util::sync::CancellationToken;

use super::prober::{ProbeTarget, Prober};
use crate::{
    clock::Clock, duty::Duty, evidence::SharedEvidence, node_handle::NodeHandle,
    services::Services, tasks::Tasks,
};

/// The limit of concurrent monitors.
const RUNS_MAX: usize = 32;

/// The delay after a run that finds no monitor, because the view has changed since the containers were listed.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) struct Monitors {
    node: NodeHandle,
    prober: Prober,
    evidence: SharedEvidence,
    clock: Clock,
}

/// A running container whose definition has a monitor.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Monitored {
    container: ContainerId,
    runtime_id: RuntimeId,
    /// A change of the definition starts the monitor again.
    definition: Arc<str>,
}

impl Monitors {
    pub(crate) fn new(services: &Services, tasks: &Tasks) -> Self {
        Self {
            node: services.node.clone(),
            prober: Prober::new(services, tasks),
            evidence: services.evidence.clone(),
            clock: services.clock,
        }
    }

    /// The monitor of the template that a container runs.
    fn monitor_of(&self, container: ContainerId) -> Option<Monitor> {
        let view = self.node.view();
        view.extension_of(view.state.container(container)?)?.monitor.clone()
    }
}

impl Duty for Monitors {
    type Item = Monitored;

    // Each monitor has its own time limit.
    const RUN_TIME_MAX: Option<Duration> = None;

    fn list(&self, view: &NodeView) -> Option<Vec<Monitored>> {
        let mut items = vec![];
        for container in view.state.containers_on(view.me) {
            let Some(service) = view.state.services().get(&container.service) else { continue };
            let definition = &service.template_of(container.template_hash).definition;
            if container.state.is_up()
                && container.one_off.is_none()
                && view.extension_of(container).is_some_and(|it| it.monitor.is_some())
                && let Some(runtime_id) = container.runtime_id.clone()
            {
                items.push(Monitored {
                    container: container.id,
                    runtime_id,
                    definition: Arc::clone(definition),
                });
            }
        }
        self.evidence.lock().retain_monitors(&items.iter().map(|item| item.container).collect());
        Some(items)
    }

    fn may_start(item: &Monitored, running: &[Monitored]) -> bool {
        running.len() < RUNS_MAX && running.iter().all(|other| other.container != item.container)
    }

    async fn run(&self, item: &Monitored, unlisted: &CancellationToken) -> Option<Duration> {
        let Some(monitor) = self.monitor_of(item.container) else { return Some(RETRY_DELAY) };
        let target = ProbeTarget {
            container: item.container,
            runtime_id: item.runtime_id.clone(),
            address: None,
        };
        if let Some(result) = self.prober.run_test(&target, monitor.test, monitor.timeout).await
            && !unlisted.is_cancelled()
        {
            self.evidence.lock().record_monitor(
                item.container,
                &result,
                monitor.retries,
                self.clock.now().wall,
            );
        }
        Some(Duration::from_millis(monitor.interval.0))
    }
}
