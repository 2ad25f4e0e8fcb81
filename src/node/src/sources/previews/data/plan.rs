//! Chooses the node that copies each piece of the origin's data. A standby is preferred, so that no writer is paused.

use std::collections::BTreeMap;

use fizz_cluster::state::{
    DataCondition, DataKey, DataRecord, PreviewCopyRecord, PreviewCopyStage,
};
use fizz_model::{NodeId, ProjectName, WallTime};

use super::{CopyObstacle, awaited_origin, selection::Selected};
use crate::{NodeView, data::records::data_key};

impl NodeView {
    /// The parts of a new copy for a preview, by their nodes. There are none if the origin has no data to give.
    pub fn plan_copy(
        &self,
        preview: &ProjectName,
        now: WallTime,
    ) -> Result<BTreeMap<NodeId, PreviewCopyRecord>, CopyObstacle> {
        let selection = self.select_data(preview)?;
        let mut parts = BTreeMap::new();
        let Some(origin) = awaited_origin(&self.state, preview) else { return Ok(parts) };
        if self.is_migrating(&origin.project) {
            let why =
                format!("`{}` runs a migration, so its data is not copied yet", origin.project);
            return Err(CopyObstacle::Temporary(why));
        }
        for data in &selection.data {
            let Some(DataKey { name, node }) = self.place_to_copy(data)? else { continue };
            let part = parts.entry(node).or_insert_with(|| PreviewCopyRecord {
                requested: now,
                origin: origin.clone(),
                data: BTreeMap::new(),
                stage: PreviewCopyStage::Pending,
            });
            part.data.insert(name, data.target.clone());
        }
        Ok(parts)
    }

    /// The name of the data to copy, and the node that has it or its standby copy. `None` if it has never existed.
    fn place_to_copy(&self, data: &Selected) -> Result<Option<DataKey>, CopyObstacle> {
        let records = self.state.all_data().filter(|(key, record)| {
            data.has_name(&key.name) && exists(record) && self.state.is_current_data(key)
        });
        let mut records: Vec<_> = records.collect();
        if records.iter().any(|(_, record)| record.is_used) {
            records.retain(|(_, record)| record.is_used);
        }
        // The same order for each volume of a service, so that all come from one replica.
        records.sort_by_key(|(key, _)| (data.replica_of(&key.name), key.node));
        let Some((first, _)) = records.first() else { return Ok(None) };
        let place = if let Some(volume) = self.group_volume_of(&first.name) {
            volume.member_to_back_up(self, None).filter(|key| self.can_copy(key))
        } else if let Some(holder) = self.standby_holder(&first.name) {
            Some(data_key(&first.name, holder))
        } else {
            records.iter().map(|(key, _)| *key).find(|key| self.can_copy(key)).cloned()
        };
        let unavailable = || {
            CopyObstacle::Temporary(format!(
                "`{}` is not available, so it is not copied yet\n  hint: see `fizz volume ls`",
                first.name
            ))
        };
        place.map(Some).ok_or_else(unavailable)
    }

    /// Whether a node responds and has data in its place.
    pub(super) fn can_copy(&self, key: &DataKey) -> bool {
        let state = &self.state;
        self.unreachable_state(key.node).is_none()
            && state.data(&key.name, key.node).is_some_and(|record| exists(record))
            && state.data_loss(key).is_none()
            && state.volume(&key.name).is_none_or(|volume| volume.is_usable_on(key.node))
            && !state.reverts().get(&key.name).is_some_and(|revert| revert.is_in_progress())
    }

    /// A node that responds, and whose standby copy could take over.
    fn standby_holder(&self, name: &str) -> Option<NodeId> {
        let volume = self.state.volume(name)?;
        let mut copies = self.state.standby_copies(volume);
        let copy = copies.find(|it| it.is_ready() && self.unreachable_state(it.holder).is_none());
        copy.map(|copy| copy.holder)
    }
}

/// A record is written before its data is created.
fn exists(record: &DataRecord) -> bool {
    record.condition != DataCondition::Released && (record.is_used || record.identity.is_some())
}
