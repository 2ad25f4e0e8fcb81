//! This node's writes to the replicated state, and the API events that report them.

use std::sync::Arc;

use fizz_cluster::state::{
    Change, ChangedRecord, ClusterState, ContainerReason, ContainerRecord, Feature, StateUpdate,
};
use fizz_model::{ContainerEvent, ContainerId, ContainerState, NodeId, NodeState};

use super::Store;
use crate::{Activity, ApiEvent, EventSubject, Now};

impl Store {
    /// The replicated state, for a change. Existing snapshots keep the old state.
    pub(crate) fn state_mut(&mut self) -> &mut ClusterState {
        Arc::make_mut(&mut self.state)
    }

    /// Whether this node may write the records of a feature. During the trial of an upgrade it may not, even if all
    /// members read them.
    pub(crate) fn can_write(&self, feature: Feature) -> bool {
        feature.encoding_version <= self.state.encoding_version_max()
            && self.state.supports(feature).is_ok()
    }

    /// Writes a change.
    pub(crate) fn write(&mut self, change: Change, now: Now) {
        self.write_batch(vec![change], now);
    }

    /// Writes several changes with the same timestamp. If two nodes write batches concurrently, the same batch wins for
    /// every key that both change.
    pub(crate) fn write_batch(&mut self, changes: Vec<Change>, now: Now) {
        if changes.is_empty() {
            return;
        }
        if let Some(rehearsed) = &mut self.rehearsed {
            rehearsed.extend_from_slice(&changes);
            return drop(self.state_mut().write_changes(changes, now.wall));
        }
        let api_events = self.prepare_write(&changes);
        let update = self.state_mut().write_changes(changes, now.wall);
        self.finish_write(update, api_events, now);
    }

    /// Writes a change that a node has computed by itself, such as a status. A concurrent write for a user's request
    /// wins over it.
    pub(crate) fn write_low_priority(&mut self, change: Change, now: Now) {
        if self.rehearsed.is_some() {
            return self.write(change, now);
        }
        let api_events = self.prepare_write(std::slice::from_ref(&change));
        let update = self.state_mut().write_derived_change(change, now.wall);
        self.finish_write(update, api_events, now);
    }

    /// Marks what the changes affect, before they are written. Returns the API events that report them.
    fn prepare_write(&mut self, changes: &[Change]) -> Vec<ApiEvent> {
        let mut api_events = vec![];
        for change in changes {
            if let Change::Service(key, new_record) = change {
                let current = self.state.services().get(key).map(AsRef::as_ref);
                api_events.extend(self.last_published_status.service_written(
                    key,
                    current,
                    new_record.as_deref(),
                ));
            }
            let Some(record) = change.changed_record() else { continue };
            match record {
                ChangedRecord::Node(id) => {
                    self.pending_output.note_node_written(id);
                    self.node_cache.mark_dirty([id]);
                }
                ChangedRecord::Project(project) => self.work_queue.enqueue(project),
                ChangedRecord::Secret(path) => {
                    if let Some(name) = path.project() {
                        self.work_queue.enqueue(name);
                    }
                }
                ChangedRecord::Volume(name) => self.volume_changed(name),
                ChangedRecord::Container(_)
                | ChangedRecord::Data(_)
                | ChangedRecord::Revision(_)
                | ChangedRecord::Address(_)
                | ChangedRecord::Upgrade
                | ChangedRecord::Grant(_)
                | ChangedRecord::Certificate(_) => {}
            }
        }
        api_events
    }

    /// Handles an update of the state that this node has written: makes it durable, sends it to the other nodes by
    /// gossip, and publishes its API events.
    fn finish_write(&mut self, update: StateUpdate, api_events: Vec<ApiEvent>, now: Now) {
        for write in update.new_writes() {
            if let Change::Container(id, _) = write.change {
                self.update_cluster_container(id, now.monotonic);
            }
            if let Some(ChangedRecord::Data(key)) = write.change.changed_record() {
                self.data_changed(key);
            }
            if let Change::Revert(name, _) = &write.change {
                self.volume_changed(name);
            }
        }
        self.pending_output.report(self.last_published_status.state_updated(
            &update,
            &self.state,
            self.me,
        ));
        self.pending_output.report(api_events);
        if self.cluster.is_joined() {
            self.pending_output.queue_for_gossip(update.new_writes());
        }
        self.pending_output.persist(update);
    }

    /// Writes a container's record if `change` changes anything.
    pub(crate) fn update_container_record(
        &mut self,
        id: ContainerId,
        now: Now,
        change: impl FnOnce(&mut ContainerRecord),
    ) {
        let Some(current) = self.state.container(id) else { return };
        let mut record = (**current).clone();
        change(&mut record);
        if record != **current {
            self.write(Change::Container(id, Some(Arc::new(record))), now);
        }
    }

    /// Applies an event to a container's state. Events that the state machine does not allow are ignored, as reports
    /// may be late.
    pub(crate) fn transition(
        &mut self,
        id: ContainerId,
        event: ContainerEvent,
        reason: Option<ContainerReason<'_>>,
        now: Now,
    ) {
        let Some(record) = self.state.container(id) else { return };
        if (record.state, event) == (ContainerState::Healthy, ContainerEvent::Failed) {
            // The state machine has no transition from healthy to failed, so the container becomes unhealthy first.
            self.transition(id, ContainerEvent::BecameUnhealthy, reason, now);
        }
        let Some(record) = self.state.container(id) else { return };
        let Ok(state) = record.state.next(event) else { return };
        if state == record.state {
            return;
        }
        let reason = reason.map(on_one_line);
        // Why it was restarted stays the reason until this run has one of its own.
        let keeps_reason = reason.is_none()
            && state.is_up()
            && record.parsed_reason().is_some_and(ContainerReason::is_restart);
        self.update_container_record(id, now, |record| {
            record.state = state;
            record.state_since = now.wall;
            if !keeps_reason {
                record.reason.clone_from(&reason);
            }
        });
        self.notify_container_state(id, state, reason);
    }

    /// Publishes a container's new state.
    pub(crate) fn notify_container_state(
        &mut self,
        id: ContainerId,
        state: ContainerState,
        reason: Option<Arc<str>>,
    ) {
        let Some(record) = self.state.container(id) else { return };
        let subject = EventSubject::container(record);
        let exit_code = if state.has_ended() { record.exit_code } else { None };
        let api_event = ApiEvent::container_state(subject, state, reason, exit_code);
        self.pending_output.report([api_event]);
    }

    /// Publishes what is being done with a container now: pulling, starting, waiting.
    pub(crate) fn notify_activity(&mut self, id: ContainerId, activity: Activity) {
        if let Some(subject) = self.event_subject(id) {
            self.pending_output.report([ApiEvent::container_activity(subject, activity)]);
        }
    }

    /// Publishes the new state of another node.
    pub(crate) fn notify_node_state(&mut self, node: NodeId, state: NodeState) {
        let name = self.state.nodes().get(&node).map(|node| node.name.clone());
        let Some(name) = name else { return };
        self.pending_output.notify(
            "node.state",
            EventSubject::Peer(node, name),
            Some(state.to_string()),
            None,
        );
    }

    /// A container as the subject of an API event.
    pub(crate) fn event_subject(&self, id: ContainerId) -> Option<EventSubject> {
        self.state.container(id).map(|container| EventSubject::container(container))
    }
}

/// The text of a reason with its lines joined, as listings show only one. Health checks and runtimes often report several.
fn on_one_line(reason: ContainerReason<'_>) -> Arc<str> {
    let text = reason.to_string();
    if !text.contains('\n') {
        return text.into();
    }
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.collect::<Vec<_>>().join("; ").into()
}
