//! The event loop: passes events to the node and carries out the effects that it returns, after its writes are durable.
//!
//! All queued events are handled as one batch, and a commit includes all writes since the last one began. Only durable
//! state becomes visible: first in the view, then to the client, then to the executor. SWIM messages are sent without
//! waiting for the disk. During an outage of the disk, no effect waits for it (see `commits`).
//!
//! The loop has a thread and a runtime of its own, with its timers and the socket for datagrams. So it answers pings
//! while all workers are busy, and an idle node wakes only one thread for each.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use fizz_api::{EventLog, Metrics, PendingRequest};
use fizz_model::{Millis, MonotonicTime, NodeName};
use fizz_node::{Effect, Event, Node, NodeView, Refusal, RequestId, Response};
use tokio::{
    runtime::{Builder, Handle},
    sync::{mpsc, oneshot, watch},
    task::{block_in_place, yield_now},
    time::{Instant, sleep_until},
};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, warn};

use super::{
    clock::Clock,
    event_log,
    members::{Datagrams, MemberClient},
};
use crate::{
    containers::{
        executor::Executor,
        prober::{ProbeTarget, Prober},
    },
    host::{priority, systemd},
    persistence::commits::{Commits, FailedWrite},
    stall,
    view_schedule::{ViewSchedule, ViewUpdate},
};

/// The largest number of events in one batch.
const BATCH_MAX: usize = 256;

/// How long one step handles events. The rest of the batch waits for the next step, so that datagrams and commits are
/// handled in between.
const STEP_TIME_MAX: Millis = Millis(10);

/// The shortest time between two ticks, so that a node whose next tick is always due does not keep a CPU core busy.
const TICK_INTERVAL: Millis = Millis(2);

/// How long a commit may still take when the loop has ended. The disk may hang.
const LAST_COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Steps that take longer are logged, in milliseconds.
const SLOW_STEP_MS: u64 = 250;

/// The event loop, with the node and everything that it is connected to.
pub(super) struct EventLoop {
    /// The node.
    pub(super) node: Node,
    /// The node's name, for API events.
    pub(super) name: NodeName,
    /// Writes the node's updates to the disk, and holds the actions that wait for them.
    pub(super) commits: Commits<DeferredAction>,
    /// Sends to the other members, if the node is in a cluster.
    pub(super) members: Option<MemberClient>,
    /// Carries out effects on containers.
    pub(super) executor: Executor,
    /// Runs health checks.
    pub(super) prober: Prober,
    /// Publishes snapshots of the node.
    pub(super) view: watch::Sender<Arc<NodeView>>,
    /// Publishes when the node's singletons must be killed.
    pub(super) fence: watch::Sender<fizz_node::Fence>,
    /// The events for the API's clients.
    pub(super) log: Arc<EventLog>,
    /// The daemon's metrics.
    pub(super) metrics: Arc<Metrics>,
    /// The daemon's clock.
    pub(super) clock: Clock,
    /// Requests from the API.
    pub(super) requests: mpsc::Receiver<PendingRequest>,
    /// Events for the node.
    pub(super) events: mpsc::Receiver<Event>,
    /// The runtime on which effects are carried out.
    pub(super) workers: Handle,
    /// How often to notify systemd's watchdog, if it has one.
    pub(super) watchdog: Option<Duration>,
}

/// An action that is deferred until the writes before it are durable.
pub(super) enum DeferredAction {
    /// Publish this view of the node.
    PublishView(Arc<NodeView>),
    /// Publish this view. If only its measurements are new, no task is woken.
    RefreshView(Arc<NodeView>),
    /// Carry out this effect.
    Effect(Effect),
}

impl DeferredAction {
    /// Whether it is carried out during a [stall], although the writes before it are not durable. If a user's change is among these
    /// writes, nothing may follow from it yet, and the node only stops containers, as it must when it is cut off.
    fn is_urgent(&self, has_user_change: bool) -> bool {
        match self {
            Self::Effect(Effect::Stop { .. }) => true,
            Self::Effect(Effect::Reply(..) | Effect::Send { .. } | Effect::LeftCluster) => false,
            Self::Effect(_) | Self::PublishView(_) | Self::RefreshView(_) => !has_user_change,
        }
    }
}

/// Why the loop ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum StopReason {
    /// The daemon was asked to stop.
    Stopped,
    /// The node must restart with the identity or cluster that is on disk now.
    Restart,
    /// The node has left its cluster.
    LeftCluster,
    /// A write failed. The node continues from the state on disk, as nothing newer was published.
    WriteFailed(FailedWrite),
}

/// The requests that are not answered yet.
#[derive(Default)]
struct PendingReplies {
    last_id: u64,
    senders: BTreeMap<RequestId, oneshot::Sender<Result<Response, Refusal>>>,
    /// Those of them that are users' changes.
    user_changes: BTreeSet<RequestId>,
    /// Removals that wait for an attempt to write, during an outage of the disk.
    removals: Vec<PendingRequest>,
}

impl PendingReplies {
    /// Turns a request into an event, and stores its reply channel by the request's id. During an outage of the disk,
    /// requests that change the state are refused at once, except for removals: these may need so little space that the
    /// disk can still take them.
    fn register(
        &mut self,
        pending: PendingRequest,
        commits: &mut Commits<DeferredAction>,
    ) -> Option<Event> {
        if pending.request.is_mutation()
            && let Some(stall) = commits.stall()
        {
            refuse(pending, &stall::describe(stall).into());
            return None;
        }
        let is_removal = pending.request.is_removal();
        if is_removal && commits.outage_reason().is_some() && self.removals.len() < BATCH_MAX {
            commits.retry_for_removal();
            self.removals.push(pending);
            return None;
        }
        let refusal = if is_removal { commits.outage_reason() } else { commits.read_only_reason() };
        if pending.request.is_mutation()
            && let Some(why) = refusal
        {
            refuse(pending, why);
            return None;
        }
        self.last_id += 1;
        let id = RequestId(self.last_id);
        self.senders.insert(id, pending.reply);
        if pending.request.is_user_change() {
            self.user_changes.insert(id);
        }
        Some(Event::Requested(id, pending.request))
    }

    fn answer(&mut self, id: RequestId, answer: Result<Response, Refusal>) {
        self.user_changes.remove(&id);
        match self.senders.remove(&id) {
            // The client may have disconnected.
            Some(reply) => drop(reply.send(answer)),
            None => error!(request = id.0, "got a reply to an unknown request"),
        }
    }

    /// Takes the removals that waited for another attempt to write. If it succeeded, returns their events; otherwise
    /// refuses them.
    fn take_removals(&mut self, commits: &mut Commits<DeferredAction>) -> Vec<Event> {
        let removals = std::mem::take(&mut self.removals);
        if let Some(why) = commits.outage_reason() {
            removals.into_iter().for_each(|pending| refuse(pending, why));
            return vec![];
        }
        removals.into_iter().filter_map(|pending| self.register(pending, commits)).collect()
    }
}

/// Refuses a request because of an outage of the disk. The client may have disconnected.
fn refuse(pending: PendingRequest, why: &Arc<str>) {
    drop(pending.reply.send(Err(Refusal::StorageUnavailable(Arc::clone(why)))));
}

impl EventLoop {
    /// Runs until the daemon must stop or restart, or a write fails. Blocks the current thread.
    pub(super) fn run(
        self,
        stop: CancellationToken,
        restart: CancellationToken,
    ) -> io::Result<StopReason> {
        block_in_place(|| {
            if let Err(error) = priority::raise_for_thread() {
                debug!(%error, "can't raise the priority of the event loop");
            }
            let runtime = Builder::new_current_thread().thread_name("fizz").enable_all().build()?;
            let stop_reason = runtime.block_on(async {
                let socket = self.members.as_ref().map(|members| &members.socket);
                let datagrams = Datagrams::new(socket)?;
                Ok(self.handle_events(&datagrams, stop, restart).await)
            });
            runtime.shutdown_timeout(LAST_COMMIT_TIMEOUT);
            stop_reason
        })
    }

    async fn handle_events(
        mut self,
        datagrams: &Datagrams,
        stop: CancellationToken,
        restart: CancellationToken,
    ) -> StopReason {
        let mut replies = PendingReplies::default();
        let mut last_tick = MonotonicTime::default();
        let mut views = ViewSchedule::default();
        let mut watchdog = self.watchdog.map(|interval| (interval, Instant::now()));
        let mut batch = VecDeque::new();
        loop {
            let tick = self.node.next_wake().map(|at| at.max(last_tick + TICK_INTERVAL));
            tokio::select! {
                biased;
                () = stop.cancelled() => return StopReason::Stopped,
                () = restart.cancelled() => return StopReason::Restart,
                () = wait_for_watchdog(watchdog) => {
                    // A worker sends it, so that systemd also restarts a daemon whose workers all hang.
                    self.workers.spawn(async { systemd::alive() });
                    watchdog = watchdog.map(|(interval, _)| (interval, Instant::now() + interval));
                    continue;
                }
                durable_seq = self.commits.wait_for_commit() => {
                    let durable_seq = match durable_seq {
                        Ok(durable_seq) => durable_seq,
                        Err(failed) => return self.fail_pending(failed, replies),
                    };
                    batch.push_back(Event::Persisted(durable_seq));
                    batch.extend(replies.take_removals(&mut self.commits));
                    for action in self.commits.take_due(durable_seq) {
                        if self.carry_out(action, &mut replies) == Some(StopReason::LeftCluster) {
                            return StopReason::LeftCluster;
                        }
                    }
                }
                // Further events wait in the queues, which are bounded.
                datagram = datagrams.next(), if batch.len() < BATCH_MAX => batch.extend(datagram),
                Some(event) = self.events.recv(), if batch.len() < BATCH_MAX => {
                    batch.push_back(event);
                }
                Some(pending) = self.requests.recv(), if batch.len() < BATCH_MAX => {
                    batch.extend(replies.register(pending, &mut self.commits));
                }
                () = wait_until(self.clock, tick) => {}
                () = yield_now(), if !batch.is_empty() => {}
            }
            self.fill_batch(&mut batch, datagrams, &mut replies);
            let now = self.clock.now().monotonic;
            if tick.is_some_and(|at| at <= now) && !batch.iter().any(is_tick) {
                batch.push_back(Event::Tick);
                last_tick = now;
            }
            if self.handle_batch(&mut batch, &mut views, &mut replies)
                == Some(StopReason::LeftCluster)
            {
                return StopReason::LeftCluster;
            }
        }
    }

    /// Refuses all pending requests after a failed write. None of their writes was published.
    fn fail_pending(&mut self, failed: FailedWrite, mut replies: PendingReplies) -> StopReason {
        let refusal = Refusal::StorageUnavailable(Arc::clone(&failed.why));
        for action in self.commits.take_all() {
            if let DeferredAction::Effect(Effect::Reply(id, answer)) = action
                && let Some(reply) = replies.senders.remove(&id)
            {
                drop(reply.send(answer.and(Err(refusal.clone()))));
            }
        }
        // Requests that the node has not answered yet are refused, too.
        for reply in replies.senders.into_values() {
            drop(reply.send(Err(refusal.clone())));
        }
        replies.removals.into_iter().for_each(|pending| refuse(pending, &failed.why));
        while let Ok(pending) = self.requests.try_recv() {
            refuse(pending, &failed.why);
        }
        StopReason::WriteFailed(failed)
    }

    /// Fills the batch with queued events.
    fn fill_batch(
        &mut self,
        batch: &mut VecDeque<Event>,
        datagrams: &Datagrams,
        replies: &mut PendingReplies,
    ) {
        while batch.len() < BATCH_MAX {
            let event = self.events.try_recv().ok();
            let pending = self.requests.try_recv().ok();
            let datagram = datagrams.try_next();
            if event.is_none() && pending.is_none() && datagram.is_none() {
                return;
            }
            let request = pending.and_then(|pending| replies.register(pending, &mut self.commits));
            batch.extend(event.into_iter().chain(request).chain(datagram));
        }
    }

    /// Handles events of a batch for up to [`STEP_TIME_MAX`].
    fn handle_batch(
        &mut self,
        batch: &mut VecDeque<Event>,
        views: &mut ViewSchedule,
        replies: &mut PendingReplies,
    ) -> Option<StopReason> {
        let start = self.clock.now().monotonic;
        let event_count = batch.len();
        let mut update = ViewUpdate::Keep;
        let mut deferred = vec![];
        let stall = self.commits.stall();
        while let Some(event) = batch.pop_front() {
            if stall::silences(stall) && matches!(event, Event::Datagram(..)) {
                continue;
            }
            update = update.max(ViewUpdate::after_event(&event));
            for effect in self.node.handle(event, self.clock.now()) {
                update = update.max(ViewUpdate::after_effect(&effect));
                if let Effect::Persist(updates) = effect {
                    self.commits.persist(updates);
                } else if let Effect::Send { to, datagram, once_durable: false } = effect {
                    if !stall::silences(stall) {
                        self.send(to, &datagram);
                    }
                } else if let Effect::Send { .. } = effect {
                    // During an outage or a stall of the disk, datagrams that must wait for a commit are dropped. The
                    // other members get the writes later, by anti-entropy.
                    if self.commits.outage_reason().is_none() && stall.is_none() {
                        deferred.push(effect);
                    }
                } else {
                    deferred.push(effect);
                }
            }
            if self.clock.now().monotonic - start >= STEP_TIME_MAX {
                break;
            }
        }
        if *self.fence.borrow() != *self.node.fence() {
            self.fence.send_replace(self.node.fence().clone());
        }
        self.metrics.record_loop_iteration((event_count - batch.len()) as u64);
        let mut actions = match views.next(update, start) {
            ViewUpdate::Keep => vec![],
            ViewUpdate::Refresh => vec![DeferredAction::RefreshView(Arc::new(self.node.view()))],
            ViewUpdate::Publish => vec![DeferredAction::PublishView(Arc::new(self.node.view()))],
        };
        actions.extend(deferred.into_iter().map(DeferredAction::Effect));
        let mut stop_reason = None;
        for action in actions {
            if let Some(action) = self.commits.defer(action) {
                stop_reason = stop_reason.or(self.carry_out(action, replies));
            }
        }
        if stall.is_some() {
            let has_user_change = !replies.user_changes.is_empty();
            for action in self.commits.take_urgent(|it| it.is_urgent(has_user_change)) {
                self.carry_out(action, replies);
            }
        }
        self.commits.start_commit();
        let duration = self.clock.now().monotonic - start;
        if duration.0 > SLOW_STEP_MS {
            warn!(%duration, "an event loop step was slow");
        }
        stop_reason
    }

    fn send(&self, to: SocketAddr, datagram: &[u8]) {
        if let Some(members) = &self.members {
            members.send(to, datagram);
        }
    }

    fn carry_out(
        &self,
        action: DeferredAction,
        replies: &mut PendingReplies,
    ) -> Option<StopReason> {
        match action {
            DeferredAction::PublishView(view) => drop(self.view.send_replace(view)),
            DeferredAction::RefreshView(view) => {
                self.view.send_if_modified(|current| {
                    !std::mem::replace(current, view).has_same_decisions(current)
                });
            }
            DeferredAction::Effect(effect) => return self.carry_out_effect(effect, replies),
        }
        None
    }

    fn carry_out_effect(&self, effect: Effect, replies: &mut PendingReplies) -> Option<StopReason> {
        let _workers = self.workers.enter();
        match effect {
            Effect::Persist(_) => {}
            Effect::Reply(id, answer) => replies.answer(id, answer),
            Effect::Notify(api_event) => {
                event_log::publish(&self.log, &self.name, api_event, self.clock.now().wall);
            }
            Effect::Probe { container, runtime_id, address, test, timeout } => {
                let target = ProbeTarget { container, runtime_id, address };
                self.prober.start_probe(target, test, timeout);
            }
            Effect::ProbePrimary { container, runtime_id, address, check } => {
                self.prober
                    .start_primary_probe(ProbeTarget { container, runtime_id, address }, check);
            }
            Effect::Send { to, datagram, .. } => self.send(to, &datagram),
            Effect::Fetch(fetch) => {
                if let Some(members) = &self.members {
                    members.fetch(fetch);
                }
            }
            Effect::Reconnect(attempt) => {
                if let Some(members) = &self.members {
                    members.reconnect(*attempt);
                }
            }
            Effect::RestartAbove(incarnation) => {
                self.members.iter().for_each(|members| members.restart_above(incarnation));
            }
            Effect::UnwrapKey(epoch, sealed) => {
                if let Some(members) = &self.members {
                    members.unwrap_key(epoch, sealed);
                }
            }
            Effect::WrapKey(epoch, node, recipient) => {
                if let Some(members) = &self.members {
                    members.wrap_key(epoch, node, recipient);
                }
            }
            Effect::RotateKey => self.members.iter().for_each(|members| members.rotate_key()),
            Effect::FetchLockKey(lock) => {
                if let Some(members) = &self.members {
                    members.fetch_lock_key(lock);
                }
            }
            Effect::SetSecretsKey(opened) => {
                if let Some(members) = &self.members {
                    members.open_vault(opened);
                }
            }
            Effect::LeftCluster => return Some(StopReason::LeftCluster),
            effect @ (Effect::Launch(_)
            | Effect::Start(_)
            | Effect::ReconnectNetworks(_)
            | Effect::Stop { .. }
            | Effect::Signal { .. }
            | Effect::Remove { .. }
            | Effect::TearDown { .. }
            | Effect::ReattachOverlay { .. }
            | Effect::PrefetchImage(_)
            | Effect::Inspect(..)) => self.executor.execute(effect),
        }
        None
    }
}

fn is_tick(event: &Event) -> bool {
    matches!(event, Event::Tick)
}

async fn wait_for_watchdog(watchdog: Option<(Duration, Instant)>) {
    match watchdog {
        Some((_, at)) => sleep_until(at).await,
        None => std::future::pending().await,
    }
}

async fn wait_until(clock: Clock, at: Option<MonotonicTime>) {
    match at {
        Some(at) => clock.sleep_until(at).await,
        None => std::future::pending().await,
    }
}
