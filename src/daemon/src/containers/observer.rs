//! Observes the container runtime: lists all containers once, follows the events, and lists all again after an outage.
//!
//! It also sends a short request every ten seconds, to detect a runtime that hangs. And it inspects each running container
//! once a minute, as Docker drops events on an overloaded machine (moby/moby#36928).

use std::{
    collections::{BTreeMap, BTreeSet},
    future::ready,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use fizz_cluster::state::ContainerRecord;
use fizz_io::tick;
use fizz_model::{ContainerId, NodeId, RuntimeId};
use fizz_node::{Event, NodeInventory, NodeView};
use fizz_runtime::{Runtime, RuntimeError, RuntimeEvent, RuntimeEventKind};
use fizz_scheduler::TakenPortOrName;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream, FuturesUnordered},
};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep, sleep_until},
};
use tracing::{debug, info, warn};

use super::{
    container_inspector::ContainerInspector,
    container_runtime::RememberedRuntime,
    liveness::{ANSWER_TIMEOUT, despite_timeouts, while_answering},
    oom_events::OomEvents,
    other_containers::OtherContainers,
};
use crate::{activity::Activity, evidence::SharedEvidence, services::Services};

/// Events of a container within this time cause a single inspection.
const DEBOUNCE: Duration = Duration::from_millis(15);

/// How many containers are inspected at once. Docker describes one only once its start has ended, which must not delay
/// the report that another one has exited.
const INSPECTIONS_MAX: usize = 16;

/// How often to check whether the runtime still answers.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The most changes of networks that one report covers.
const CHANGES_MAX: usize = 256;

/// The number of checks within which each running container is inspected.
const CHECKS_PER_ROUND: usize = 6;

/// The name of a container that does not exist. Every runtime answers a request for it at once.
const MISSING_CONTAINER: &str = "fizz-liveness-check";

/// After this time all containers are listed a second time, to catch changes made before the event stream was live.
const SECOND_LIST_DELAY: Duration = Duration::from_secs(2);

/// The maximum number of attempts to list containers while they keep changing.
const LIST_ATTEMPTS_MAX: u32 = 5;

/// The shortest and the longest delay before the next attempt to reach the runtime. It doubles with each attempt.
const RETRY_DELAY_MIN: Duration = Duration::from_millis(100);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(3);

/// Reports the containers of the runtime to the node.
pub(crate) struct Observer {
    node: NodeId,
    runtime: Arc<dyn Runtime>,
    remembered_runtime: RememberedRuntime,
    inspector: Arc<ContainerInspector>,
    views: watch::Receiver<Arc<NodeView>>,
    events: mpsc::Sender<Event>,
    /// Counts the kills for lack of memory.
    evidence: SharedEvidence,
}

/// Why the observer lost a connection.
enum Disconnected {
    /// The runtime does not answer, for this reason.
    Runtime(String),
    /// The node has stopped.
    Node,
}

impl From<RuntimeError> for Disconnected {
    fn from(error: RuntimeError) -> Self {
        Self::Runtime(error.to_string())
    }
}

impl Observer {
    pub(crate) fn new(services: &Services) -> Self {
        Self {
            node: services.me,
            runtime: Arc::clone(&services.runtime),
            remembered_runtime: RememberedRuntime::in_directory(&services.config.data_dir),
            inspector: Arc::clone(&services.inspector),
            views: services.node.views.clone(),
            events: services.node.events.clone(),
            evidence: services.evidence.clone(),
        }
    }

    /// Follows the runtime until the node stops.
    pub(crate) async fn run(self, activity: Activity) {
        let mut retry_delay = RETRY_DELAY_MIN;
        let mut last_reason = None;
        loop {
            let mut has_connected = false;
            let Err(disconnected) = self.follow_events(&mut has_connected, &activity).await;
            match disconnected {
                Disconnected::Node => return,
                Disconnected::Runtime(why) => {
                    if has_connected {
                        retry_delay = RETRY_DELAY_MIN;
                        last_reason = None;
                    }
                    if last_reason.as_ref() != Some(&why) {
                        warn!(
                            why,
                            "the container runtime is not responding; containers keep running while this node waits for \
                             it"
                        );
                        if self.send(Event::RuntimeLost(why.as_str().into())).await.is_err() {
                            return;
                        }
                        last_reason = Some(why);
                    }
                }
            }
            sleep(retry_delay).await;
            retry_delay = (retry_delay * 2).min(RETRY_DELAY_MAX);
        }
    }

    async fn follow_events(
        &self,
        has_connected: &mut bool,
        activity: &Activity,
    ) -> Result<!, Disconnected> {
        let first_run = activity.begin_run();
        let runtime = self.query_version().await?;
        let taken = self.ask(|| self.inspector.taken_by_containers()).await?;
        let inventory = self.query_inventory(&taken).await?;
        let evidence = self.evidence.clone();
        let mut oom_events = OomEvents::default();
        let events = self.runtime.events(self.node).inspect(move |event| {
            if let Ok(RuntimeEvent { container, kind: RuntimeEventKind::OutOfMemory, .. }) = event
                && oom_events.record(*container, Instant::now())
            {
                evidence.lock().record_oom_kill(*container);
            }
        });
        let inspector = Arc::clone(&self.inspector);
        let events = events.filter(move |event| {
            ready(match event {
                Ok(event) => inspector.creations.record(event),
                Err(_) => true,
            })
        });
        let mut stream = events.boxed();
        let mut pending = BTreeMap::new();
        // A runtime counts as available only once it has listed its containers.
        let listed = self.list_containers(&mut stream, &mut pending).await?;
        self.report_runtime(&runtime, inventory).await?;
        self.send(listed).await?;
        info!(%runtime, "connected to the container runtime");
        *has_connected = true;
        drop(first_run);
        tokio::select! {
            disconnected = self.inspect_changes(stream, pending, activity) => disconnected,
            disconnected = self.check_inventory(&runtime, activity) => disconnected,
        }
    }

    /// Inspects the containers that have events, and a share of all others at each check.
    async fn inspect_changes(
        &self,
        mut stream: BoxStream<'static, Result<RuntimeEvent, RuntimeError>>,
        mut pending: BTreeMap<ContainerId, RuntimeId>,
        activity: &Activity,
    ) -> Result<!, Disconnected> {
        let mut second_list_at = Some(Instant::now() + SECOND_LIST_DELAY);
        let mut next_check = Instant::now() + CHECK_INTERVAL;
        let mut due = Instant::now() + DEBOUNCE;
        let mut last_inspected = None;
        let mut inspections = FuturesUnordered::new();
        let mut in_progress = BTreeMap::new();
        loop {
            let next = if in_progress.len() < INSPECTIONS_MAX {
                pending.keys().copied().find(|it| !in_progress.contains_key(it))
            } else {
                None
            };
            tokio::select! {
                event = stream.next() => {
                    if pending.is_empty() {
                        due = Instant::now() + DEBOUNCE;
                    }
                    record_event(&mut pending, event)?;
                }
                () = sleep_until(due), if next.is_some() => {
                    if let Some((container, id)) = next.and_then(|it| pending.remove_entry(&it)) {
                        in_progress.insert(container, id.clone());
                        inspections.push(activity.run(self.report_container(container, id)));
                    }
                }
                Some(reported) = inspections.next() => drop(in_progress.remove(&reported?)),
                () = sleep_until(second_list_at.unwrap_or(next_check)) => {
                    if second_list_at.take().is_some() {
                        // Their results would be older than the list.
                        inspections.clear();
                        pending.append(&mut in_progress);
                        let listed = activity.run(self.list_containers(&mut stream, &mut pending));
                        self.send(listed.await?).await?;
                    } else {
                        let running = self.own_containers(|it| it.state.is_up());
                        pending.extend(next_share(running, &mut last_inspected));
                        // A start that fails causes no event.
                        pending.extend(self.own_containers(ContainerRecord::was_stopped_outside));
                        next_check = Instant::now() + tick::until_next(CHECK_INTERVAL);
                    }
                }
            }
        }
    }

    /// Reports the inventory at each check, which also finds a runtime that hangs. A new network is reported at once, as
    /// users deploy right after they have created one.
    async fn check_inventory(
        &self,
        runtime: &Arc<str>,
        activity: &Activity,
    ) -> Result<!, Disconnected> {
        let is_in_mesh = self.views.borrow().address_plan.is_some();
        let mut network_changes = match self.runtime.docker_api() {
            Some(docker) if is_in_mesh => {
                docker.network_changes().ready_chunks(CHANGES_MAX).boxed()
            }
            Some(_) | None => stream::empty().boxed(),
        }
        .fuse();
        let mut others = OtherContainers::new(&*self.runtime, self.node);
        let mut delay = CHECK_INTERVAL;
        loop {
            tokio::select! {
                () = sleep(delay) => {}
                Some(_) = network_changes.next() => {}
                () = others.follow_changes() => {}
            }
            let run = activity.begin_run();
            let taken = others.taken(self.ask(|| self.inspector.taken_by_containers())).await?;
            let inventory = self.query_inventory(&taken).await?;
            drop(run);
            self.report_runtime(runtime, inventory).await?;
            delay = tick::until_next(CHECK_INTERVAL);
        }
    }

    /// Inspects a container, and reports it to the node. Returns its id.
    async fn report_container(
        &self,
        container: ContainerId,
        id: RuntimeId,
    ) -> Result<ContainerId, Disconnected> {
        let observation = self.ask(|| self.inspector.inspect(&id)).await?;
        self.send(Event::ContainerObserved(container, observation)).await?;
        Ok(container)
    }

    /// This node's containers whose records are selected.
    fn own_containers(
        &self,
        is_selected: fn(&ContainerRecord) -> bool,
    ) -> BTreeMap<ContainerId, RuntimeId> {
        let view = Arc::clone(&self.views.borrow());
        let selected = view.state.containers_on(self.node).filter(|it| is_selected(it));
        selected.filter_map(|it| Some((it.id, it.runtime_id.clone()?))).collect()
    }

    /// Asks for the runtime's name and version. Once for each connection is enough, as upgrading the runtime closes its
    /// event stream. Podman starts several programs to answer, which takes long on a busy machine.
    async fn query_version(&self) -> Result<Arc<str>, Disconnected> {
        let info = self.ask(|| self.runtime.info()).await?;
        // The containers are still observed while the disk hangs.
        let (remembered, name) = (self.remembered_runtime.clone(), info.name);
        drop(tokio::task::spawn_blocking(move || remembered.store(name)));
        // Without a runtime the version is empty, which leaves a trailing space.
        Ok(format!("{} {}", info.name, info.version).trim_end().into())
    }

    /// Asks for the node's volumes, images, devices and taken ports, as there are no events for these.
    async fn query_inventory(
        &self,
        taken_by_containers: &BTreeSet<TakenPortOrName>,
    ) -> Result<NodeInventory, Disconnected> {
        let inventory =
            self.ask(|| self.inspector.runtime_inventory(taken_by_containers.clone())).await?;
        Ok(self.inspector.with_paths_and_images(inventory).await)
    }

    /// Reports the runtime and the inventory to the node.
    async fn report_runtime(
        &self,
        runtime: &Arc<str>,
        inventory: NodeInventory,
    ) -> Result<(), Disconnected> {
        self.send(Event::RuntimeFound(runtime.clone())).await?;
        self.send(Event::NodeInventory(inventory)).await
    }

    /// Lists all containers. Repeats it if there were changes meanwhile, which the list may or may not have. If
    /// they go on, their `pending` inspections correct the list.
    async fn list_containers(
        &self,
        stream: &mut BoxStream<'static, Result<RuntimeEvent, RuntimeError>>,
        pending: &mut BTreeMap<ContainerId, RuntimeId>,
    ) -> Result<Event, Disconnected> {
        let start = Instant::now();
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut changed = false;
            let mut inspection = pin!(self.ask(|| self.inspector.inspect_all(self.node)));
            let (listed, image_health_checks) = loop {
                tokio::select! {
                    answer = &mut inspection => break answer?,
                    event = stream.next() => {
                        changed = true;
                        record_event(pending, event)?;
                    }
                }
            };
            // Another attempt of a slow runtime would have changes, too, and prolong its outage.
            if !changed || attempts >= LIST_ATTEMPTS_MAX || start.elapsed() >= ANSWER_TIMEOUT {
                debug!(containers = listed.len(), "listed the containers");
                return Ok(Event::ContainersListed(listed, image_health_checks));
            }
        }
    }

    /// Waits for requests to the runtime, each of which has its own timeout.
    async fn ask<T, Requests: Future<Output = Result<T, RuntimeError>>>(
        &self,
        requests: impl Fn() -> Requests,
    ) -> Result<T, Disconnected> {
        let missing = RuntimeId(MISSING_CONTAINER.into());
        let answer =
            while_answering(despite_timeouts(requests), || self.runtime.observe(&missing)).await;
        Ok(answer.ok_or_else(timeout_error)??)
    }

    async fn send(&self, event: Event) -> Result<(), Disconnected> {
        self.events.send(event).await.map_err(|_| Disconnected::Node)
    }
}

/// The containers to inspect in this check: those that follow `last`, which is then advanced.
fn next_share<Id: Copy + Ord, T>(
    containers: BTreeMap<Id, T>,
    last: &mut Option<Id>,
) -> Vec<(Id, T)> {
    let mut share: Vec<(Id, T)> = containers.into_iter().collect();
    let first = share.partition_point(|(id, _)| Some(*id) <= *last);
    share.rotate_left(first);
    share.truncate(share.len().div_ceil(CHECKS_PER_ROUND));
    *last = share.last().map(|(id, _)| *id);
    share
}

fn record_event(
    pending: &mut BTreeMap<ContainerId, RuntimeId>,
    event: Option<Result<RuntimeEvent, RuntimeError>>,
) -> Result<(), Disconnected> {
    let event = event.ok_or_else(|| {
        Disconnected::Runtime("the container runtime closed the connection".to_owned())
    })??;
    pending.insert(event.container, event.runtime_id);
    Ok(())
}

fn timeout_error() -> Disconnected {
    Disconnected::Runtime(format!(
        "the container runtime did not respond within {} s",
        ANSWER_TIMEOUT.as_secs()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_round_of_checks_inspects_all_containers() {
        for count in 0..30 {
            let containers: BTreeMap<u32, ()> = (0..count).map(|id| (id, ())).collect();
            let mut last = None;
            for _ in 0..3 {
                let checks = std::iter::repeat_with(|| next_share(containers.clone(), &mut last));
                let inspected: BTreeMap<u32, ()> =
                    checks.take(CHECKS_PER_ROUND).flatten().collect();
                assert_eq!(inspected, containers);
            }
        }
    }
}
