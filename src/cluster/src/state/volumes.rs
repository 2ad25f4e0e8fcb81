//! Reads the records of volumes, each of which names the volume's owner.
//!
//! Of concurrent writes, the one with the greatest term wins, as in Raft. Unlike in the other maps, the timestamp does
//! not come first: a disconnected owner keeps writing, and its later writes must not undo a failover.

use std::sync::Arc;

use super::{cluster::ClusterState, dotted_map::Sibling, records::VolumeRecord};

impl ClusterState {
    /// The record of a volume or of a bind mount's host path.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<&Arc<VolumeRecord>> {
        with_greatest_term(self.volume_records().0.siblings_of(&name.to_owned()))
    }

    /// The records of all volumes and host paths that have one, sorted by name.
    pub fn volumes(&self) -> impl Iterator<Item = (&String, &Arc<VolumeRecord>)> {
        let entries = self.volume_records().0.iter();
        entries.filter_map(|(name, siblings)| Some((name, with_greatest_term(siblings)?)))
    }
}

/// The value that counts among concurrent writes. A removal loses against any value.
fn with_greatest_term(siblings: &[Sibling<VolumeRecord>]) -> Option<&Arc<VolumeRecord>> {
    let values = siblings.iter().filter_map(|sibling| Some((sibling, sibling.value.as_ref()?)));
    let winner = values
        .max_by_key(|(sibling, record)| (record.term, record.revision, sibling.stamp, sibling.dot));
    winner.map(|(_, record)| record)
}

#[cfg(test)]
mod tests {
    use fizz_model::{NodeId, WallTime};

    use super::*;
    use crate::state::{Change, Term, WriterId};

    #[test]
    fn a_greater_term_wins_against_later_writes_and_removals() {
        let change = |owner: Option<u128>, number| {
            let record = owner.map(|owner| VolumeRecord {
                term: Term { number, began: WallTime(1) },
                ..VolumeRecord::new(NodeId(owner), WallTime(1))
            });
            Change::Volume("data".to_owned(), record.map(Arc::new))
        };
        let mut states = [1, 2, 3].map(|writer| ClusterState::new(WriterId(writer)));
        let updates = [
            states[0].write_change(change(Some(1), 1), WallTime(10)),
            states[1].write_change(change(Some(2), 0), WallTime(20)),
            states[2].write_change(change(None, 0), WallTime(30)),
        ];
        for state in &mut states {
            for write in updates.iter().flat_map(|update| update.new_writes()) {
                drop(state.apply_write(write.clone(), WallTime(40)));
            }
            assert_eq!(state.volume("data").unwrap().owner, NodeId(1));
            assert_eq!(state.volumes().count(), 1);
        }
    }
}
