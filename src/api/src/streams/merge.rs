//! Merges the streams of many containers, such as logs. Streams are opened for new containers, and reopened when a
//! container restarts.
//!
//! There is no task and no queue: reading the merged stream polls the runtime's streams, so a slow reader slows only
//! its own stream.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use fizz_cluster::state::ContainerRecord;
use fizz_model::{ContainerId, RuntimeId, WallTime};
use fizz_node::NodeView;
use fizz_runtime::RuntimeError;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream, SelectAll},
};
use tokio::{
    sync::watch,
    time::{Interval, MissedTickBehavior, interval},
};
use tracing::debug;

use crate::{app::App, lookup::Filter};

/// How often failed streams are reopened.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// A stream of items from the container runtime.
pub(crate) type ItemStream<T> = BoxStream<'static, Result<T, RuntimeError>>;

/// Streams of the same kind that containers have, and how to open them.
pub(crate) trait ContainerStreamSource: Send + 'static {
    /// An item from the runtime.
    type Item: Send + 'static;
    /// An item in the merged stream.
    type Output;

    /// Whether a container has any output.
    fn has_output(&self, record: &ContainerRecord) -> bool;

    /// Opens a container's stream. `is_initial` is set for containers that existed when the merged stream was created.
    fn open(
        &mut self,
        record: &ContainerRecord,
        id: &RuntimeId,
        is_initial: bool,
    ) -> ItemStream<Self::Item>;

    /// Converts an item for the merged stream. `None` drops it.
    fn convert(&mut self, record: &ContainerRecord, item: Self::Item) -> Option<Self::Output>;

    /// Whether the merged stream ends once every container's stream has ended.
    fn is_bounded(&self) -> bool;
}

/// An item of a container's stream, or `None` at its end.
type ContainerItem<T> = (ContainerId, Option<Result<T, RuntimeError>>);

/// The merged stream of many containers.
pub(crate) struct MergedStreams<S: ContainerStreamSource> {
    source: S,
    filter: Filter,
    views: watch::Receiver<Arc<NodeView>>,
    view: Arc<NodeView>,
    containers: BTreeMap<ContainerId, StreamedContainer>,
    streams: SelectAll<BoxStream<'static, ContainerItem<S::Item>>>,
    reopen_interval: Interval,
}

/// A container whose stream was opened.
struct StreamedContainer {
    record: Arc<ContainerRecord>,
    is_open: bool,
    /// Identifies the run of the container that the stream is from: the number of restarts, and the time of the last
    /// change of state.
    run: (u32, WallTime),
}

impl<S: ContainerStreamSource> MergedStreams<S> {
    pub(crate) fn new(app: &App, filter: Filter, source: S) -> Self {
        let mut views = app.backend.views.subscribe();
        let view = Arc::clone(&views.borrow_and_update());
        let mut reopen_interval = interval(REOPEN_INTERVAL);
        reopen_interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let containers = BTreeMap::new();
        let streams = SelectAll::new();
        let mut merged = Self { source, filter, views, view, containers, streams, reopen_interval };
        merged.open_new_streams(true);
        merged
    }

    /// The next item of any container; `None` when no more can come.
    pub(crate) async fn next(&mut self) -> Option<S::Output> {
        while !self.is_finished() {
            tokio::select! {
                Some((id, item)) = self.streams.next(), if !self.streams.is_empty() => {
                    if let Some(output) = self.handle_item(id, item) {
                        return Some(output);
                    }
                }
                changed = self.views.changed() => {
                    if changed.is_err() {
                        // The daemon stops. This waits until the server aborts the response, as the client would take
                        // an end for a regular one.
                        return std::future::pending().await;
                    }
                    self.view = Arc::clone(&self.views.borrow_and_update());
                    self.open_new_streams(false);
                }
                _ = self.reopen_interval.tick() => self.open_new_streams(false),
            }
        }
        None
    }

    /// Updates the state of a container's stream. Returns the item for the merged stream, if any.
    fn handle_item(
        &mut self,
        id: ContainerId,
        item: Option<Result<S::Item, RuntimeError>>,
    ) -> Option<S::Output> {
        let container = self.containers.get_mut(&id)?;
        match item {
            Some(Ok(item)) => self.source.convert(&container.record, item),
            Some(Err(why)) => {
                debug!(container = %container.record.name, %why, "a stream was interrupted");
                None
            }
            None => {
                container.is_open = false;
                None
            }
        }
    }

    /// Opens the streams of containers that are new or restarted, or whose stream has failed.
    fn open_new_streams(&mut self, is_initial: bool) {
        for record in self.filter.containers(&self.view) {
            let Some(id) = record.runtime_id.clone() else { continue };
            if record.node != self.view.me || !self.source.has_output(&record) {
                continue;
            }
            let run = (record.restart_count, record.state_since);
            let is_current = self.containers.get(&record.id).is_some_and(|container| {
                container.is_open || (container.run == run && !record.state.is_up())
            });
            if is_current {
                continue;
            }
            let container_id = record.id;
            let items = self.source.open(&record, &id, is_initial).map(Some);
            let items =
                items.chain(stream::once(async { None })).map(move |item| (container_id, item));
            self.streams.push(items.boxed());
            self.containers.insert(container_id, StreamedContainer { record, is_open: true, run });
        }
        let view = &self.view;
        self.containers
            .retain(|id, container| container.is_open || view.state.container(*id).is_some());
    }

    fn is_finished(&self) -> bool {
        if !self.streams.is_empty() {
            return false;
        }
        self.source.is_bounded()
            || self.filter.container.is_some_and(|id| self.has_ended(id))
            || !self.filter.project_exists(&self.view)
    }

    fn has_ended(&self, id: ContainerId) -> bool {
        match self.view.state.container(id) {
            Some(record) => record.state.has_ended() && !self.view.activities.contains_key(&id),
            None => true,
        }
    }
}
