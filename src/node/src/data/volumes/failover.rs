//! Failovers: a standby copy takes the place of data whose owner is dead or has lost it.
//!
//! A copy takes over by itself only if its services are to run, its holder could start them, and it is not
//! [outdated](StandbyCopy::is_outdated). The services are singletons, and a holder takes over only when it could start
//! one, so the old owner has stopped them by then. `docs/decisions/031-data-has-one-owner.md` has the reasons.

use fizz_cluster::state::{MovePhase, StandbyCopy, VolumeRecord};
use fizz_model::{Millis, WallTime};

use super::{
    VolumeController,
    colocated::{
        VolumeGroup, advertises, check_destination, in_next_term, is_any_lost, records_of,
        update_volumes, volume_group, write_volumes,
    },
    lost_writes::raise_lost_writes,
    standby_specs::standby_specs,
    standby_status::record_own_obstacle,
};
use crate::{
    Now, VolumeAction, VolumeTask, agent::ContainerAgent, data::records::data_key, store::Store,
};

/// How long data must be lost before a copy takes over. A disk may be mounted a moment after the daemon has started,
/// and a failover loses the writes since the copy.
const LOST_DATA_DELAY: Millis = Millis::from_secs(10);

impl VolumeController {
    /// Takes over the group of a volume whose owner is dead, if this node has the newest data and no other node can
    /// still write to it.
    pub(super) fn take_over(
        &self,
        store: &mut Store,
        agent: &ContainerAgent,
        volume: &str,
        record: &VolumeRecord,
        now: Now,
    ) {
        let group = volume_group(store, volume, record.owner);
        if !may_take_over(store, agent, now) || !is_recorded_together(store, record, &group) {
            return;
        }
        // The previous owner keeps its data until the new owner has installed the copy, by renaming it into place.
        // Until then its data is the newest.
        let is_uninstalled = records_of(store, record).all(|it| it.copy_to_install.is_some());
        if is_uninstalled
            && let Some(previous) = record.previous_owner
            && store.is_alive(previous)
            && advertises(store, previous, volume)
        {
            if previous == store.me {
                become_successor(store, record, None, now);
            }
            return;
        }
        // The data of stopped services waits for its owner, unless that can't return.
        let is_due = store.state.has_left(record.owner)
            || (group.should_run(store, now) && self.tasks.could_start(&record.group));
        if !is_due {
            return;
        }
        // A node that has failed its check does not compete with one that may be taking over already.
        if best_copy(store, record, &group, now).is_some_and(|copy| !copy.is_ready()) {
            record_own_obstacle(store, &record.group, None, now);
        }
        let own = best_copy(store, record, &group, now).filter(|copy| copy.holder == store.me);
        if let Some(time) = own.map(|copy| copy.time) {
            become_successor(store, record, Some(time), now);
        }
    }

    /// The task that checks whether this node could start the services of a dead owner. It runs while the node waits
    /// until it may take over. If it fails, the owner keeps the data, and no write is lost when it returns.
    pub(super) fn failover_check(
        &self,
        store: &Store,
        volume: &String,
        record: &VolumeRecord,
    ) -> Option<VolumeTask> {
        let is_due = !store.is_alive(record.owner)
            && record.group.first() == Some(volume)
            && record.standby.get(&store.me).is_some_and(Option::is_some)
            && !self.tasks.could_start(&record.group);
        is_due.then(|| VolumeTask {
            group: record.group.clone(),
            volumes_with_files: vec![],
            action: VolumeAction::CheckFailover {
                services: volume_group(store, volume, record.owner).services().collect(),
            },
        })
    }
}

/// Hands a group of this node over to the newest standby copy, if its services are to run and a volume that asks for
/// copies is lost. Other data of the group that is still here is set aside, as after any failover.
pub(super) fn fail_over_lost_data(store: &mut Store, volume: &str, group: &VolumeGroup, now: Now) {
    let Some(record) = store.state.volume(volume).cloned() else { return };
    let is_due =
        standby_specs(store).filter(|(name, _)| record.group.contains(name)).any(|(name, _)| {
            let data = store.state.data(name, store.me);
            is_any_lost(store, std::slice::from_ref(name))
                && data.is_some_and(|data| now.wall >= data.since + LOST_DATA_DELAY)
        });
    let is_possible = record.has_stable_owner() && is_recorded_together(store, &record, group);
    if !(is_due && is_possible && group.should_run(store, now)) {
        return;
    }
    let best = best_copy(store, &record, group, now).filter(StandbyCopy::is_ready);
    let Some(StandbyCopy { holder, time: copy, .. }) = best else { return };
    update_volumes(store, &record.group, now, |record| {
        record.hand_over(holder, Some(copy), now.wall);
        record.failover_copy_time = Some(copy);
        record.standby_copy_failure = None;
    });
    raise_lost_writes(store, volume, now);
}

/// Takes over with this node's standby copy because a person asks for it, even if the copy is outdated.
pub(super) fn adopt_standby_copy(
    store: &mut Store,
    agent: &ContainerAgent,
    volume: &str,
    now: Now,
) -> Result<(), String> {
    let record = store.state.volume(volume).cloned();
    let own = record.as_ref().and_then(|record| {
        store.state.standby_copies(record).find(|copy| copy.holder == store.me).map(|it| it.time)
    });
    let Some((record, copy)) = record.zip(own) else {
        return Err(format!("this node has no complete standby copy of `{volume}`"));
    };
    let owner = store.state.node_name(record.owner);
    let is_lost = |name: &String| store.state.data_loss(&data_key(name, record.owner)).is_some();
    let has_lost_data = record.group.iter().any(is_lost) && !store.state.has_left(record.owner);
    if store.is_alive(record.owner) && !has_lost_data {
        return Err(format!(
            "{owner} is alive and has newer data than the standby copy: move it with `fizz volume mv`"
        ));
    }
    if !may_take_over(store, agent, now) {
        return Err(format!(
            "{owner} may still be running the services. This node needs a majority of the nodes, and waits 30 s \
             after {owner} is dead: try again then"
        ));
    }
    store.refresh_node_cache();
    let group = volume_group(store, volume, record.owner);
    if !is_recorded_together(store, &record, &group) {
        return Err(format!(
            "the standby copy lacks other data that the services of `{volume}` use"
        ));
    }
    check_destination(store, &group, (record.owner, store.me), now)?;
    become_successor(store, &record, Some(copy), now);
    if has_lost_data {
        raise_lost_writes(store, volume, now);
    }
    Ok(())
}

/// Whether no node that this one can't reach still runs a singleton.
fn may_take_over(store: &Store, agent: &ContainerAgent, now: Now) -> bool {
    agent.is_minority_fenced(store, now)
        && store.cluster.partition_recovery_until(now.monotonic).is_none()
}

/// Whether the records of a group have all its data, and agree on the owner. They may arrive one by one.
fn is_recorded_together(store: &Store, record: &VolumeRecord, group: &VolumeGroup) -> bool {
    group.volumes.iter().all(|name| record.group.contains(name))
        && records_of(store, record).filter(|it| it.owner == record.owner).count()
            == record.group.len()
}

/// The copy that is to take over: the newest, preferably on a node that passed its checks.
fn best_copy<'a>(
    store: &'a Store,
    record: &'a VolumeRecord,
    group: &VolumeGroup,
    now: Now,
) -> Option<StandbyCopy<'a>> {
    let usable = store.state.standby_copies(record).filter(|copy| {
        !copy.is_outdated
            && store.is_alive(copy.holder)
            && check_destination(store, group, (record.owner, copy.holder), now).is_ok()
    });
    usable.max_by_key(|copy| (copy.is_ready(), copy.time, copy.holder))
}

/// Makes this node the owner of a group in a new term, with its copy of this time, or with the data that it still has.
fn become_successor(store: &mut Store, record: &VolumeRecord, copy: Option<WallTime>, now: Now) {
    let failure =
        MovePhase::Failed(format!("{} is dead", store.state.node_name(record.owner)).into());
    let mut records = in_next_term(store, record, now);
    for (_, taken) in &mut records {
        let was_moving = !taken.has_stable_owner() && taken.failover_copy_time.is_none();
        if was_moving && let Some(last_move) = &mut taken.last_move {
            last_move.phase = failure.clone();
        }
        taken.standby.retain(|node, _| store.is_alive(*node));
        taken.standby_copy_failure = None;
        taken.hand_over(store.me, copy, now.wall);
        taken.failover_copy_time = copy;
    }
    write_volumes(store, records, now);
}
