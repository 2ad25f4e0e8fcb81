//! Moves of volumes between nodes, by pre-copy as in the live migration of virtual machines (Clark et al., 2005).
//!
//! Only a volume's owner writes its record, so each step is one atomic commit on one node. The old owner copies, stops
//! the services, copies the rest and names the new owner. The new owner installs the copy, by renaming it into place,
//! or hands the data back. `docs/decisions/031-data-has-one-owner.md` has the reasons.

use std::sync::Arc;

use fizz_cluster::state::{
    CopyProgress, DataCondition, EncodingVersion, Feature, MovePhase, VolumeMove, VolumeRecord,
};
use fizz_model::{NodeId, WallTime};

use super::{
    VolumeController,
    colocated::{
        VolumeGroup, check_destination, check_other_users, is_any_lost, is_any_reverting,
        records_for, update_volumes, volume_group, write_volumes,
    },
    standby_specs::{standby_spec_of, standby_specs},
    standby_status::record_handover,
};
use crate::{
    Now, Refusal, Response,
    data::{
        anonymous::{anonymous_volumes, explain_tie},
        loss::explain_loss,
        records::{data_key, take_over_data},
    },
    store::Store,
};

/// Moves need version 6 of the replicated state's encoding on all nodes.
const MOVES: Feature =
    Feature { name: "volume moves", encoding_version: EncodingVersion(6), first_release: "0.2" };

impl VolumeController {
    /// Starts to move a volume of this node with its group. Repeating the request changes nothing, and a move to this
    /// node cancels the one in progress.
    pub(super) fn start_move(
        &mut self,
        store: &mut Store,
        volume: &str,
        to: NodeId,
        now: Now,
    ) -> Result<Response, Refusal> {
        store.state.supports(MOVES).map_err(|error| Refusal::Conflict(error.to_string()))?;
        store.refresh_node_cache();
        if !store.node_cache.nodes_with_data_or_image(volume).any(|node| node == store.me) {
            return Err(Refusal::NotFound { what: "volume", name: volume.to_owned() });
        }
        let current = store.state.volume(volume).cloned();
        match current.as_ref().and_then(|record| Some((record, record.outgoing_move()?))) {
            Some((_, moving)) if moving.to == to => {}
            Some((record, _)) if to == store.me => {
                fail_move(store, &record.group, "it was cancelled", now)
            }
            None if to == store.me => {}
            Some(_) | None => self.begin_move(store, volume, to, now).map_err(Refusal::Conflict)?,
        }
        Ok(Response::Done)
    }

    pub(super) fn begin_move(
        &mut self,
        store: &mut Store,
        volume: &str,
        to: NodeId,
        now: Now,
    ) -> Result<(), String> {
        if !store.host.runtime.is_up() {
            return Err(format!(
                "the container runtime of {} is not responding",
                store.state.node_name(store.me)
            ));
        }
        let group = volume_group(store, volume, store.me);
        let mut records = records_for(store, &group, now)?;
        let mut keys = group.volumes.iter().map(|name| data_key(name, store.me));
        if let Some(loss) = keys.find_map(|key| explain_loss(&store.state, &key)) {
            return Err(loss);
        }
        if let Some((name, _)) = records.iter().find(|(_, record)| !record.has_stable_owner()) {
            let me = store.state.node_name(store.me);
            return Err(format!(
                "`{name}` is already being moved: wait, or cancel the move with `fizz volume mv {name} {me}`"
            ));
        }
        if is_any_reverting(store, &group.volumes) {
            return Err(format!("`{volume}` is being reverted: wait until that has finished"));
        }
        check_majority(store, &group.volumes)?;
        check_other_users(store, &group)?;
        check_anonymous_volumes(store, &group)?;
        check_destination(store, &group, (store.me, to), now)?;
        let new_move = VolumeMove {
            from: store.me,
            to,
            started: now.wall,
            stopped: None,
            phase: MovePhase::Precopy,
            progress: CopyProgress::default(),
            services: group.services().collect(),
        };
        for (_, record) in &mut records {
            record.last_move = Some(new_move.clone());
        }
        self.tasks.note_move_started(&group.volumes);
        write_volumes(store, records, now);
        Ok(())
    }

    /// Ends the moves of this node that cannot succeed any more.
    pub(super) fn fail_impossible_moves(&self, store: &mut Store, now: Now) {
        let own = store.state.volumes().filter(|(_, record)| record.owner == store.me);
        let mut failures = vec![];
        for (name, record) in own {
            let Some(moving) = record.outgoing_move() else { continue };
            let to = moving.to;
            let me = store.state.node_name(store.me);
            let reason = if !self.tasks.was_move_started(name) {
                format!("the daemon on {me} has restarted")
            } else if !store.cluster.is_alive(to) {
                format!("{} is not responding", store.state.node_name(to))
            } else if is_any_lost(store, &record.group) {
                format!("{me} has lost the data")
            } else if !store.host.runtime.is_up() {
                format!("the container runtime of {me} is not responding")
            } else {
                continue;
            };
            failures.push((name.clone(), reason));
        }
        for (name, reason) in failures {
            fail_move(store, &[name], &reason, now);
        }
    }
}

/// Ends the move of these volumes. They stay here, and their services start again.
pub(super) fn fail_move(store: &mut Store, volumes: &[String], reason: &str, now: Now) {
    let phase = MovePhase::Failed(reason.into());
    update_moves(store, volumes, now, |moving| moving.phase = phase.clone());
}

/// Changes the last move of these volumes.
pub(super) fn update_moves(
    store: &mut Store,
    volumes: &[String],
    now: Now,
    change: impl Fn(&mut VolumeMove),
) {
    update_volumes(store, volumes, now, |record| {
        if let Some(last_move) = &mut record.last_move {
            change(last_move);
        }
    });
}

/// Ends the pre-copy phase. The move enters its last pass, which stops the services.
pub(super) fn precopy_finished(store: &mut Store, volumes: &[String], to: NodeId, now: Now) {
    match check_move(store, volumes, to, now) {
        Ok(()) => update_moves(store, volumes, now, |moving| {
            moving.phase = MovePhase::LastPass;
            moving.stopped = Some(now.wall);
        }),
        Err(reason) => fail_move(store, volumes, &reason, now),
    }
}

/// Gives the volumes to the node that has their complete copy of this time.
pub(super) fn last_pass_finished(
    store: &mut Store,
    volumes: &[String],
    to: NodeId,
    copy: WallTime,
    now: Now,
) {
    if let Err(reason) = check_move(store, volumes, to, now) {
        return fail_move(store, volumes, &reason, now);
    }
    update_volumes(store, volumes, now, |record| {
        record.hand_over(to, Some(copy), now.wall);
        set_phase(record, MovePhase::Installing);
    });
    record_handover(store, volumes, now);
}

/// Checks again what a move needs, as deployments and nodes may have changed since its start.
fn check_move(store: &mut Store, volumes: &[String], to: NodeId, now: Now) -> Result<(), String> {
    store.refresh_node_cache();
    let Some(first) = volumes.first() else { return Ok(()) };
    let group = volume_group(store, first, store.me);
    if group.volumes != volumes {
        return Err("the services' volumes changed during the move".to_owned());
    }
    check_majority(store, volumes)?;
    check_anonymous_volumes(store, &group)?;
    check_destination(store, &group, (store.me, to), now)
}

/// Checks that no replica that would move has data in an anonymous volume, which would stay behind.
fn check_anonymous_volumes(store: &Store, group: &VolumeGroup) -> Result<(), String> {
    for service in group.services() {
        let mut volumes = anonymous_volumes(store, &service);
        let left_behind = volumes.find(|volume| {
            volume.key.node == store.me && volume.record.is_needed() && group.includes(volume.slot)
        });
        if let Some(volume) = left_behind {
            return Err(explain_tie(store, &service, &volume));
        }
    }
    Ok(())
}

/// Checks that no majority of the nodes is out of reach. It may fail over to a standby copy, which overrules the move.
fn check_majority(store: &Store, volumes: &[String]) -> Result<(), String> {
    let members = store.state.members().count();
    let living = store.state.members().filter(|(id, _)| store.is_alive(*id)).count();
    if standby_spec_of(store, volumes).is_none() || 2 * living > members {
        return Ok(());
    }
    Err(format!(
        "{} reaches only {living} of {members} nodes, and the others may fail over to a standby copy: bring them back, \
         or remove them with `fizz node rm`",
        store.state.node_name(store.me)
    ))
}

/// Lets the services start with the installed copy. If the installation has failed, the previous owner gets the volumes
/// back. It still has the data, as it renames that only after a successful installation.
pub(super) fn install_finished(
    store: &mut Store,
    volumes: &[String],
    result: Result<(), Arc<str>>,
    now: Now,
) {
    if result.is_ok() {
        for volume in volumes {
            store.host.advertised_inventory.add_moved_data(volume);
            take_over_moved_data(store, volume, now);
        }
    }
    let previous_owner = volumes.first().and_then(|name| store.state.volume(name)?.previous_owner);
    let living = previous_owner.filter(|node| store.cluster.is_alive(*node));
    update_volumes(store, volumes, now, |record| {
        let is_move = record.failover_copy_time.is_none();
        if is_move {
            set_phase(record, result.clone().map_or_else(MovePhase::Failed, |()| MovePhase::Done));
        } else {
            record.standby_copy_failure = result.clone().err();
        }
        // After a failover with a dead previous owner, a failed installation is retried.
        match (&result, if is_move { previous_owner } else { living }) {
            (Ok(()), _) => record.copy_to_install = None,
            (Err(_), Some(node)) => record.hand_over(node, None, now.wall),
            (Err(_), None) => {}
        }
    });
}

/// Takes over the record of data that this node has installed. A standby copy of a volume that asks for copies must have
/// content. Other data may have been empty when it was copied.
pub(super) fn take_over_moved_data(store: &mut Store, name: &str, now: Now) {
    let is_failover =
        store.state.volume(name).is_some_and(|record| record.failover_copy_time.is_some());
    let condition = if is_failover && standby_specs(store).any(|(volume, _)| volume == name) {
        DataCondition::Present
    } else {
        DataCondition::MayBeEmpty
    };
    take_over_data(store, name, condition, |_, _| true, now);
}

fn set_phase(record: &mut VolumeRecord, phase: MovePhase) {
    if let Some(last_move) = &mut record.last_move {
        last_move.phase = phase;
    }
}
