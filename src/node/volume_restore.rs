//! The owner of data that was restored from a backup.

use super::{Node, Now, Refusal, Response};
use crate::state::{Term, VolumeRecord};

impl Node {
    /// Advertises restored data, so that its services run here. If a record names a dead owner, a new term begins, and
    /// that node sets its data aside when it returns.
    pub(super) fn volume_restored(&mut self, volume: &str, now: Now) -> Result<Response, Refusal> {
        if let Some(current) = self.state.volume(volume).filter(|record| record.owner != self.me) {
            if self.is_owner_alive(current) {
                let owner = self.state.node_name(current.owner);
                return Err(Refusal::Conflict(format!("{owner} is alive, and owns the data")));
            }
            // Members of the group without files of their own have nothing to restore.
            let records = self.state.volumes().filter(|(name, record)| {
                *name == volume
                    || (!record.has_files
                        && record.owner == current.owner
                        && current.group.contains(name))
            });
            let records = records.map(|(name, record)| {
                let term = Term { number: record.term.number + 1, began: now.wall };
                let mut record =
                    VolumeRecord { term, last_move: None, ..VolumeRecord::clone(record) };
                record.hand_over(self.me, None, now.wall);
                (name.clone(), record)
            });
            self.write_volumes(records.collect(), now);
        }
        self.advertised_resources.add_moved_data(volume);
        self.write_own_record(now);
        Ok(Response::Done)
    }
}
