//! Standby copies that a person has removed from their node.
//!
//! Only the owner writes a volume's record, and it may be dead. So the holder writes a record of its own, whose time is
//! that of the copy. Every node then disregards that copy, and the owner makes a new one.

use fizz_cluster::state::{DataCondition, DataKind, DataRecord};
use fizz_model::copied_data_name;

use super::colocated::update_volumes;
use crate::{Now, store::Store};

/// The record that replaces this node's record of a removed volume. Only a standby copy has one.
pub(crate) fn record_of_removed_copy(store: &Store, name: &str) -> Option<DataRecord> {
    let volume = copied_data_name(name)?;
    let copy = (*store.state.volume(volume)?.standby.get(&store.me)?)?;
    let (_, data) = store.state.data_named(volume).next()?;
    let record = DataRecord::new(data.project.clone(), DataKind::StandbyCopies, copy);
    Some(DataRecord { condition: DataCondition::Released, ..record })
}

/// Takes the removed copies out of the records of this node's volumes, which makes new ones due.
pub(super) fn forget_removed_copies(store: &mut Store, now: Now) {
    let mut removed = vec![];
    for (name, record) in store.state.volumes().filter(|(_, record)| record.owner == store.me) {
        let holders = record.standby.iter().filter(|(holder, copy)| {
            copy.is_some_and(|copy| store.state.is_copy_removed(name, **holder, copy))
        });
        removed.extend(holders.map(|(holder, _)| (name.clone(), *holder)));
    }
    for (name, holder) in removed {
        update_volumes(store, &[name], now, |record| {
            record.standby.insert(holder, None);
        });
    }
}
