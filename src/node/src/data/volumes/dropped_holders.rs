//! When an owner may drop a holder from the record of its data.
//!
//! A holder may have taken over without any other node receiving that write, which then wins when the holder returns.
//! Only a new term overrules it, and only the record tells the owner that one is needed. So a holder stays in the record
//! until the owner knows whether it is alive, and a dead one is dropped only in a new term.

use std::collections::BTreeSet;

use fizz_cluster::state::VolumeRecord;

use super::colocated::{next_term, write_volumes};
use crate::{Now, agent::ContainerAgent, store::Store};

/// Whether this node may drop holders now. A node that has just started takes dead nodes for alive, and a new term of a
/// node without a quorum would overrule a takeover that the majority relies on.
pub(super) fn may_drop_holders(store: &Store, agent: &ContainerAgent, now: Now) -> bool {
    agent.is_minority_fenced(store, now)
}

/// Writes records of one group of this node that may have fewer holders than the current ones. Holders that may not be
/// dropped yet stay, so the caller tries again with its next check.
pub(super) fn write_holders(
    store: &mut Store,
    agent: &ContainerAgent,
    mut records: Vec<(String, VolumeRecord)>,
    now: Now,
) {
    let may_drop = may_drop_holders(store, agent, now);
    let mut drops_dead_holder = false;
    let mut group: BTreeSet<&String> = BTreeSet::new();
    for (name, record) in &mut records {
        let Some(current) = store.state.volume(name) else { continue };
        group.extend(&current.group);
        for (holder, copy) in &current.standby {
            if !may_drop {
                record.standby.entry(*holder).or_insert(*copy);
            } else if !record.standby.contains_key(holder) && !store.is_alive(*holder) {
                drops_dead_holder = true;
            }
        }
    }
    if drops_dead_holder {
        // A takeover has the whole group as it was recorded. To overrule only a part of it would split the data.
        group.retain(|name| records.iter().all(|(written, _)| written != *name));
        for name in group {
            let own = store.state.volume(name).filter(|record| record.owner == store.me);
            records.extend(own.map(|record| (name.clone(), VolumeRecord::clone(record))));
        }
        let term = next_term(records.iter().map(|(_, record)| record), now);
        for (_, record) in &mut records {
            record.term = term;
        }
    }
    write_volumes(store, records, now);
}
