//! Makes this node the owner of a volume or host path that it has restored from a backup, or that a user has told it to
//! adopt.

use std::collections::BTreeSet;

use fizz_cluster::state::{Term, VolumeRecord};
use fizz_compose::lexical;
use fizz_model::ProjectName;

use super::colocated::write_volumes;
use crate::{
    Now, Refusal, Replica, Response,
    data::{
        bindings::bind_restored,
        records::data_key,
        requests::{adopt_data, check_adoption, take_over_restored_data},
    },
    store::Store,
};

/// Handles a restored volume or path. A volume that binds a path has restored that path, too.
pub(super) fn volume_restored(
    store: &mut Store,
    volume: &str,
    replicas: &BTreeSet<Replica>,
    now: Now,
) -> Result<Response, Refusal> {
    let specs = store.projects.iter().flat_map(|(_, parsed)| parsed.spec.volumes.values());
    let path = specs
        .filter(|spec| spec.name == volume)
        .find_map(|spec| spec.bind_source())
        .map(lexical::clean);
    if let Some(path) = path {
        take_over_restored(store, &path, replicas, now)?;
    }
    take_over_restored(store, volume, replicas, now)
}

fn take_over_restored(
    store: &mut Store,
    volume: &str,
    replicas: &BTreeSet<Replica>,
    now: Now,
) -> Result<Response, Refusal> {
    become_owner(store, volume, now)?;
    bind_restored(store, volume, replicas, now);
    take_over_restored_data(store, volume, now);
    Ok(Response::Done)
}

/// Handles `fizz volume adopt`. The daemon has checked that this node has the data.
pub(super) fn adopt(
    store: &mut Store,
    volume: &str,
    project: Option<ProjectName>,
    now: Now,
) -> Result<Response, Refusal> {
    check_adoption(store, volume)?;
    if store.state.volume(volume).is_some() {
        become_owner(store, volume, now)?;
    }
    adopt_data(store, volume, project, now)?;
    Ok(Response::Done)
}

/// Advertises data, so that its services run here. If the volume's record names an owner that is dead or has lost the
/// data, this node takes over in a new term, which wins over the old owner's writes as in Raft. The old owner renames
/// its data to `NAME.before-TIME` when it returns.
fn become_owner(store: &mut Store, volume: &str, now: Now) -> Result<(), Refusal> {
    if let Some(current) = store.state.volume(volume).filter(|record| record.owner != store.me) {
        let is_lost = store.state.data_loss(&data_key(volume, current.owner)).is_some();
        if store.is_alive(current.owner) && !is_lost {
            let owner = store.state.node_name(current.owner);
            return Err(Refusal::Conflict(format!("{owner} is alive and owns the data")));
        }
        // Volumes that move together with this one and have no files of their own have nothing to restore.
        let records = store.state.volumes().filter(|(name, record)| {
            *name == volume
                || (!record.has_files
                    && record.owner == current.owner
                    && current.group.contains(name))
        });
        let records = records.map(|(name, record)| {
            let term = Term { number: record.term.number + 1, began: now.wall };
            let mut record = VolumeRecord { term, last_move: None, ..VolumeRecord::clone(record) };
            record.hand_over(store.me, None, now.wall);
            (name.clone(), record)
        });
        write_volumes(store, records.collect(), now);
    }
    store.host.advertised_inventory.add_moved_data(volume);
    store.write_own_record(now);
    Ok(())
}
