//! The output of a step of the event loop: the updates of the replicated state first, then the other effects.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{StateUpdate, Write};
use fizz_model::NodeId;

use crate::{ApiEvent, Effect, EventSubject};

/// The maximum number of writes in a step that also reconciles. After more writes, the next step reconciles.
const WRITES_MAX: usize = 256;

/// The updates and effects of the current step.
#[derive(Debug, Default)]
pub(crate) struct PendingOutput {
    updates: Vec<StateUpdate>,
    /// The number of writes in the updates.
    write_count: usize,
    /// This node's own writes, to send to the other nodes by gossip.
    writes: Vec<Write>,
    /// The nodes whose records this node has written since the membership was last updated.
    written_nodes: BTreeSet<NodeId>,
    effects: Vec<Effect>,
    /// The number of batches of updates since the start. The updates of one step are a batch.
    batch_count: u64,
}

impl PendingOutput {
    /// Adds an effect, which is carried out once this step's updates are durable.
    pub(crate) fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Adds several effects, in order.
    pub(crate) fn extend(&mut self, effects: impl IntoIterator<Item = Effect>) {
        self.effects.extend(effects);
    }

    /// Publishes an event to the clients of the API.
    pub(crate) fn notify(
        &mut self,
        kind: &'static str,
        subject: EventSubject,
        state: Option<String>,
        reason: Option<Arc<str>>,
    ) {
        self.report([ApiEvent::new(kind, subject, state, reason)]);
    }

    /// Publishes several events to the clients of the API, in order.
    pub(crate) fn report(&mut self, api_events: impl IntoIterator<Item = ApiEvent>) {
        self.effects.extend(api_events.into_iter().map(Effect::Notify));
    }

    /// Adds a state update, which the daemon makes durable.
    pub(crate) fn persist(&mut self, update: StateUpdate) {
        self.write_count += update.new_writes().len().max(1);
        self.updates.push(update);
    }

    /// Queues this node's writes for the other nodes.
    pub(super) fn queue_for_gossip(&mut self, writes: &[Write]) {
        self.writes.extend_from_slice(writes);
    }

    /// Takes the writes to send to the other nodes.
    pub(crate) fn take_writes_to_gossip(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    /// Records that this node has written a node's record, so that the membership is updated.
    pub(super) fn note_node_written(&mut self, node: NodeId) {
        self.written_nodes.insert(node);
    }

    /// The nodes whose records this node has written since the last call.
    pub(super) fn take_written_nodes(&mut self) -> BTreeSet<NodeId> {
        std::mem::take(&mut self.written_nodes)
    }

    /// Whether this step has so many writes that reconciling is left to the next one.
    pub(crate) fn is_full(&self) -> bool {
        self.write_count > WRITES_MAX
    }

    /// The number of this step's batch of updates. `None` if it has no updates.
    pub(crate) fn write_batch_seq(&self) -> Option<u64> {
        (!self.updates.is_empty()).then_some(self.batch_count + 1)
    }

    /// Returns the step's effects and clears them.
    pub(crate) fn flush(&mut self) -> Vec<Effect> {
        let effects = std::mem::take(&mut self.effects);
        if self.updates.is_empty() {
            return effects;
        }
        self.batch_count += 1;
        self.write_count = 0;
        let mut ordered_effects = vec![Effect::Persist(std::mem::take(&mut self.updates))];
        ordered_effects.extend(effects);
        ordered_effects
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn updates_come_first_and_are_counted_by_batch() {
        let mut pending_output = PendingOutput::default();
        pending_output.push(Effect::LeftCluster);
        assert_eq!(
            (pending_output.write_batch_seq(), pending_output.flush()),
            (None, vec![Effect::LeftCluster])
        );
        for batch in 1..=2 {
            pending_output.push(Effect::LeftCluster);
            pending_output.persist(StateUpdate::default());
            pending_output.persist(StateUpdate::default());
            assert_eq!(pending_output.write_batch_seq(), Some(batch));
            let updates = vec![StateUpdate::default(), StateUpdate::default()];
            assert_eq!(pending_output.flush(), [Effect::Persist(updates), Effect::LeftCluster]);
        }
        assert_eq!((pending_output.write_batch_seq(), pending_output.flush()), (None, vec![]));
    }
}
