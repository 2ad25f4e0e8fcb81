//! API events about moves and failovers of volumes. Every node reports each change once, with the same text.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{ClusterState, DataCondition, MovePhase, VolumeRecord};
use fizz_model::NodeId;

use crate::{ApiEvent, EventSubject};

/// The records of volumes as this node has last reported them.
#[derive(Debug)]
pub(super) struct ReportedVolumes(BTreeMap<String, Arc<VolumeRecord>>);

impl ReportedVolumes {
    /// The records at the node's start. They count as reported.
    pub(crate) fn from_state(state: &ClusterState) -> Self {
        Self(state.volumes().map(|(name, record)| (name.clone(), record.clone())).collect())
    }

    /// The event about a record that may have changed.
    pub(crate) fn updated(&mut self, name: &str, state: &ClusterState) -> Option<ApiEvent> {
        let Some(after) = state.volume(name) else {
            self.0.remove(name);
            return None;
        };
        let before = self.0.insert(name.to_owned(), after.clone());
        let (new_state, reason) = describe_change(name, before.as_deref(), after, state)?;
        let subject = EventSubject::Volume(name.to_owned());
        Some(ApiEvent::new(
            "volume.state",
            subject,
            Some(new_state.to_owned()),
            Some(reason.into()),
        ))
    }
}

/// The `state` and the `reason` of the event about a change, if the change has one.
fn describe_change(
    volume: &str,
    before: Option<&VolumeRecord>,
    after: &VolumeRecord,
    state: &ClusterState,
) -> Option<(&'static str, String)> {
    let name = |id: NodeId| state.node_name(id);
    if let Some((copy, previous)) = after.failover_copy_time.zip(after.previous_owner)
        && before.is_none_or(|before| before.since != after.since)
    {
        let has_lost_data = state.data_named(volume).any(|(key, data)| {
            key.node == previous && matches!(data.condition, DataCondition::Lost(_))
        });
        let cause = if has_lost_data { "has lost the data" } else { "is down" };
        let effect = match state.writes_lost_after(after) {
            Some(_) => "writes after that time are lost",
            None => "the services were stopped, so no write is lost",
        };
        let reason = format!(
            "{} {cause}: {} continues with its standby copy from {}; {effect}",
            name(previous),
            name(after.owner),
            copy.utc()
        );
        return Some(("failed_over", reason));
    }
    if let Some(failure) = &after.standby_copy_failure
        && before.is_none_or(|before| before.standby_copy_failure.is_none())
    {
        return Some(("standby_failed", failure.to_string()));
    }
    let last_move = after.last_move.as_ref()?;
    let known = before.and_then(|before| before.last_move.as_ref());
    if known
        .is_some_and(|known| known.started == last_move.started && known.phase == last_move.phase)
    {
        return None;
    }
    let route = format!("from {} to {}", name(last_move.from), name(last_move.to));
    match &last_move.phase {
        MovePhase::Precopy => Some(("moving", route)),
        MovePhase::LastPass | MovePhase::Installing => None,
        MovePhase::Done => Some(("moved", route)),
        MovePhase::Failed(reason) => Some(("move_failed", reason.to_string())),
    }
}
