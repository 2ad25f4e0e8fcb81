//! Reads the records of data: which nodes have a volume or path, and whether it is lost.

use std::sync::Arc;

use fizz_model::NodeId;

use super::{
    cluster::ClusterState,
    encoding_version::{EncodingVersion, Feature},
    records::{DataCondition, DataKey, DataLoss, DataRecord},
};

/// No node records data while a member could not read the records.
pub const DATA_RECORDS: Feature =
    Feature { name: "data records", encoding_version: EncodingVersion(7), first_release: "0.3" };

impl ClusterState {
    /// The record of a volume or path on a node.
    #[must_use]
    pub fn data(&self, name: &str, node: NodeId) -> Option<&Arc<DataRecord>> {
        self.data_records().get(&DataKey { name: name.to_owned(), node })
    }

    /// The records of all data, sorted by name and node.
    pub fn all_data(&self) -> impl Iterator<Item = (&DataKey, &Arc<DataRecord>)> {
        self.data_records().iter()
    }

    /// The records of a volume or path on all nodes.
    pub fn data_named<'a>(
        &'a self,
        name: &'a str,
    ) -> impl Iterator<Item = (&'a DataKey, &'a Arc<DataRecord>)> {
        let first = DataKey { name: name.to_owned(), node: NodeId(0) };
        self.data_records().from(first).take_while(move |(key, _)| key.name == name)
    }

    /// Whether a record is of the copy that counts. Of data that has moved, only that of the new owner does.
    #[must_use]
    pub fn is_current_data(&self, key: &DataKey) -> bool {
        self.volume(&key.name).is_none_or(|volume| volume.owner == key.node)
    }

    /// How data was lost, if it is lost.
    #[must_use]
    pub fn data_loss(&self, key: &DataKey) -> Option<DataLoss> {
        let record = self.data_records().get(key)?;
        if !record.is_needed() || !self.is_current_data(key) {
            return None;
        }
        match record.condition {
            _ if self.has_left(key.node) => Some(DataLoss::NodeRemoved),
            DataCondition::Lost(loss) => Some(loss),
            DataCondition::Present | DataCondition::MayBeEmpty | DataCondition::Released => None,
        }
    }
}
