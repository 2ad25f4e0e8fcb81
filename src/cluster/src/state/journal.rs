//! The recent changes of a state in memory. A reader that has an earlier copy of the state asks what has changed since
//! then, and reads everything again if that is no longer known, as with the watch cache of Kubernetes.

use std::{collections::BTreeSet, net::Ipv4Addr, ptr};

use fizz_model::ContainerId;
use rpds::ListSync;

use super::change::Collection;

/// The number of changes after which the journal starts again. Each reader then reads the whole state once.
const ENTRIES_MAX: usize = 1_024;

/// The changes, the newest first. Copies of the state share the entries that they have in common.
#[derive(Clone, Debug, Default)]
pub(super) struct Journal(ListSync<Entry>);

/// What a write has changed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Entry {
    /// The record or an address of a container.
    Container(ContainerId),
    /// The record of a former address. It changes as often as containers do, so it must not count as another collection.
    FormerAddress(Ipv4Addr),
    /// A record of another collection.
    Other(Collection),
}

/// What may differ between two copies of a state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateChanges {
    /// The containers whose records or addresses have changed.
    pub containers: BTreeSet<ContainerId>,
    /// The former addresses whose records have changed.
    pub former_addresses: BTreeSet<Ipv4Addr>,
    /// The other collections that have changed.
    pub collections: BTreeSet<Collection>,
}

impl Journal {
    pub(super) fn push(&mut self, entry: Entry) {
        if self.0.len() >= ENTRIES_MAX {
            *self = Self::default();
        }
        self.0.push_front_mut(entry);
    }

    /// The changes since an `earlier` copy. `None` if this journal does not continue that one.
    pub(super) fn since(&self, earlier: &Self) -> Option<StateChanges> {
        let count = self.0.len().checked_sub(earlier.0.len())?;
        let common = self.0.iter().nth(count).map(ptr::from_ref);
        let is_continued = common == earlier.0.first().map(ptr::from_ref);
        // Any journal would seem to continue an empty one.
        if !is_continued || (earlier.0.is_empty() && count != 0) {
            return None;
        }
        let mut changes = StateChanges::default();
        for entry in self.0.iter().take(count) {
            match *entry {
                Entry::Container(id) => changes.containers.insert(id),
                Entry::FormerAddress(address) => changes.former_addresses.insert(address),
                Entry::Other(collection) => changes.collections.insert(collection),
            };
        }
        Some(changes)
    }
}

/// States are equal if they have the same content, however they got it.
impl PartialEq for Journal {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Journal {}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(journal: &Journal, ids: impl IntoIterator<Item = u128>) -> Journal {
        let mut next = journal.clone();
        ids.into_iter().for_each(|id| next.push(Entry::Container(ContainerId(id))));
        next
    }

    #[test]
    fn only_a_later_copy_of_the_same_journal_knows_the_changes() {
        let empty = Journal::default();
        let first = after(&empty, [1]);
        let second = after(&first, [2, 3, 2]);
        assert_eq!(second.since(&first).unwrap().containers, [2, 3].map(ContainerId).into());
        assert_eq!(second.since(&second), Some(StateChanges::default()));
        assert_eq!(empty.since(&empty), Some(StateChanges::default()));

        assert_eq!(first.since(&second), None, "it is older");
        assert_eq!(second.since(&after(&first, [2])), None, "both have changed");
        assert_eq!(second.since(&empty), None);
        assert_eq!(after(&first, [1; ENTRIES_MAX]).since(&first), None, "it has started again");
    }
}
