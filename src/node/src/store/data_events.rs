//! API events about data that is lost, found again, or left behind. Every node reports each change once.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    ClusterState, DataCondition, DataKey, DataKind, DataRecord, DesiredState,
};

use crate::{
    ApiEvent, EventSubject,
    data::loss::{describe_data, explain_loss},
};

/// The records of data as this node has last reported them.
#[derive(Debug)]
pub(super) struct ReportedData(BTreeMap<DataKey, Arc<DataRecord>>);

impl ReportedData {
    /// The records at the node's start. They count as reported.
    pub(super) fn from_state(state: &ClusterState) -> Self {
        Self(state.all_data().map(|(key, record)| (key.clone(), record.clone())).collect())
    }

    /// The event about a record that may have changed.
    pub(super) fn updated(&mut self, key: &DataKey, state: &ClusterState) -> Option<ApiEvent> {
        let after = state.data(&key.name, key.node);
        let before = match after {
            Some(after) => self.0.insert(key.clone(), after.clone()),
            None => self.0.remove(key),
        }?;
        let condition = after.map_or(DataCondition::Released, |after| after.condition);
        let data = describe_data(&key.name, &before.kind);
        let node = state.node_name(key.node);
        let (new_state, reason) = match (before.condition, condition) {
            (DataCondition::Lost(_), DataCondition::Lost(_)) => return None,
            (_, DataCondition::Lost(_)) => ("lost", explain_loss(state, key)?),
            (DataCondition::Lost(_), DataCondition::Present | DataCondition::MayBeEmpty) => {
                ("found", format!("{data} is on {node} again"))
            }
            (_, DataCondition::Released) if is_left_behind(&before, state) => {
                let service = before.service()?;
                (
                    "left_behind",
                    format!("{service} continues without {data}, which stays on {node}"),
                )
            }
            (_, DataCondition::Present | DataCondition::MayBeEmpty | DataCondition::Released) => {
                return None;
            }
        };
        let subject = EventSubject::Volume(key.name.clone());
        Some(ApiEvent::new(
            "volume.state",
            subject,
            Some(new_state.to_owned()),
            Some(reason.into()),
        ))
    }
}

/// Whether a record that is released now was that of a used anonymous volume, whose replica keeps running.
fn is_left_behind(before: &DataRecord, state: &ClusterState) -> bool {
    let DataKind::AnonymousVolume { slot, .. } = before.kind else { return false };
    let service = before.service().and_then(|key| state.services().get(&key));
    before.is_needed()
        && service.is_some_and(|service| {
            service.desired_state == DesiredState::Run && slot.0 <= service.replicas
        })
}
