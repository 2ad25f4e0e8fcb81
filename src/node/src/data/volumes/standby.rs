//! Standby copies (`x-fizz.standby`): which nodes keep a copy of a volume, and when they get a new one. Such a node is a
//! *holder*. `docs/decisions/031-data-has-one-owner.md` has the reasons.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DataCondition, VolumeRecord};
use fizz_model::{NodeId, NodeState, WallTime, spec::StandbyCopySpec};

use super::{
    VolumeController,
    colocated::{
        VolumeGroup, advertises, check_destination, global_user_of, is_any_lost, is_any_reverting,
        records_for, update_volumes, volume_group, volumes_with_files, write_volumes,
    },
    dropped_holders::{may_drop_holders, write_holders},
    failover::fail_over_lost_data,
    lost_writes::{report_lost_writes, report_overruled_move},
    standby_specs::{STANDBY, standby_spec_of, standby_specs, takes_part_in_volume_failover},
    standby_status::{Rejections, record_stops, record_unready_holders},
};
use crate::{Now, VolumeAction, VolumeTask, agent::ContainerAgent, store::Store};

/// The nodes that keep copies, each with the time of its complete copy, if it has one.
type Holders = BTreeMap<NodeId, Option<WallTime>>;

impl VolumeController {
    /// Chooses the nodes for the copies of this node's volumes, and takes over the volumes of dead nodes.
    pub(crate) fn reconcile_standby_copies(
        &mut self,
        store: &mut Store,
        agent: &ContainerAgent,
        now: Now,
    ) {
        let is_needed =
            standby_specs(store).next().is_some() || takes_part_in_volume_failover(store);
        let is_ready = store.cluster.is_joined()
            && store.host.runtime.is_up()
            && store.projects.awaiting_decode().next().is_none();
        if !is_ready {
            return;
        }
        // A failover may become known only after the copies have ended.
        report_lost_writes(store, now);
        if !is_needed {
            return;
        }
        store.refresh_node_cache();
        let volumes: Vec<String> = standby_specs(store).map(|(name, _)| name.clone()).collect();
        // A node may lose power right after a stop, so this waits for no interval.
        for volume in &volumes {
            record_stops(store, agent, volume, now);
            report_overruled_move(store, volume, now);
        }
        if !self.tasks.take_due_standby_check(now.monotonic) {
            return;
        }
        let mut wanted = BTreeSet::new();
        for volume in volumes {
            if wanted.contains(&volume) {
                continue;
            }
            match store.state.volume(&volume).cloned() {
                None => claim_volume(store, &volume, now),
                Some(record) if is_any_reverting(store, &record.group) => {
                    wanted.extend(record.group.iter().cloned());
                }
                Some(record) if record.owner == store.me => {
                    let group = volume_group(store, &volume, store.me);
                    if is_any_lost(store, &record.group) {
                        fail_over_lost_data(store, &volume, &group, now);
                    } else {
                        let unsuitable = self.tasks.unsuitable(&group.volumes, now.monotonic);
                        choose_holders(store, agent, &volume, &group, &unsuitable, now);
                        self.leave_draining_node(store, &volume, now);
                    }
                    wanted.extend(group.volumes);
                }
                Some(record) if !store.is_alive(record.owner) => {
                    self.take_over(store, agent, &volume, &record, now);
                }
                Some(_) => {}
            }
        }
        let unwanted = store.state.volumes().filter(|(name, record)| {
            !wanted.contains(*name)
                && record.has_stable_owner()
                && !is_any_lost(store, &record.group)
        });
        let unwanted: Vec<String> = unwanted.map(|(name, _)| name.clone()).collect();
        for volume in unwanted {
            if awaits_its_services(store, &volume) {
                record_stops(store, agent, &volume, now);
            } else {
                end_copies(store, agent, &volume, None, now);
            }
        }
    }
}

/// Whether this node has copied data that no service mounts for now, as after `fizz down`. Its copies stay until the data is
/// deleted, or is deployed without them.
fn awaits_its_services(store: &Store, volume: &str) -> bool {
    let has_copies = store.state.volume(volume).is_some_and(|record| !record.standby.is_empty());
    let data = store.state.data(volume, store.me);
    has_copies
        && data.is_some_and(|data| data.condition != DataCondition::Released)
        && !store.projects.is_needed(volume)
}

/// Drops the holders of a volume, if this node owns it. `failure` says why it can't have the copies that it asks for.
fn end_copies(
    store: &mut Store,
    agent: &ContainerAgent,
    volume: &str,
    failure: Option<&str>,
    now: Now,
) {
    let own = store.state.volume(volume).filter(|record| record.owner == store.me);
    let Some(current) = own else { return };
    let record = VolumeRecord {
        standby: Holders::new(),
        standby_copy_failure: failure.map(Into::into),
        ..VolumeRecord::clone(current)
    };
    write_holders(store, agent, vec![(volume.to_owned(), record)], now);
}

/// Writes the first record of a volume, once a container runs with it here. The volume's existence is not enough: a
/// runtime creates an empty volume even for a container that never starts.
fn claim_volume(store: &mut Store, volume: &str, now: Now) {
    if !advertises(store, store.me, volume) || store.state.supports(STANDBY).is_err() {
        return;
    }
    let group = volume_group(store, volume, store.me);
    let mut running_on = BTreeSet::new();
    for key in group.services() {
        let replicas =
            store.containers.of_service(&key).filter(|container| container.one_off.is_none());
        running_on.extend(
            replicas.filter(|container| container.state.is_up()).map(|container| container.node),
        );
    }
    if running_on == [store.me].into() && global_user_of(store, volume).is_none() {
        let record = VolumeRecord {
            group: vec![volume.to_owned()],
            ..VolumeRecord::new(store.me, now.wall)
        };
        write_volumes(store, vec![(volume.to_owned(), record)], now);
    }
}

/// Updates the nodes that keep copies of a volume group of this node.
fn choose_holders(
    store: &mut Store,
    agent: &ContainerAgent,
    volume: &str,
    group: &VolumeGroup,
    unsuitable: &Rejections,
    now: Now,
) {
    let Some(spec) = standby_spec_of(store, &group.volumes) else { return };
    let non_singleton = group.services().find(|key| !store.projects.is_singleton(key));
    let records = records_for(store, group, now).and_then(|records| match non_singleton {
        Some(key) => Err(format!(
            "{key} shares the data but is not a singleton: set `x-fizz.partition: singleton` on it"
        )),
        None => Ok(records),
    });
    let mut records = match records {
        Ok(records) if records.iter().all(|(_, record)| record.has_stable_owner()) => records,
        Ok(_) => return,
        Err(reason) => return end_copies(store, agent, volume, Some(reason.as_str()), now),
    };
    let mut holders = common_holders(records.iter().map(|(_, record)| record));
    if may_drop_holders(store, agent, now) {
        holders.retain(|node, _| store.cluster.is_alive(*node));
    }
    let had_none = holders.is_empty();
    let mut rejections = adjust_holders(store, &mut holders, group, spec, unsuitable, now);
    for (_, record) in &mut records {
        record.standby = holders.clone();
        if had_none {
            let last_rejection =
                rejections.values().last().map_or("there is no other node", String::as_str);
            record.standby_copy_failure = holders
                .is_empty()
                .then(|| format!("no node can keep a standby copy: {last_rejection}").into());
        }
    }
    write_holders(store, agent, records, now);
    let written = store.state.volume(volume);
    rejections.retain(|node, _| written.is_some_and(|record| record.standby.contains_key(node)));
    record_unready_holders(store, &group.volumes, rejections, now);
}

/// Adds holders until there are enough suitable ones. Drops the other holders once all suitable ones have a complete
/// copy. The nodes in `unsuitable` could not start the services. Returns the nodes that were found unsuitable.
fn adjust_holders(
    store: &Store,
    holders: &mut Holders,
    group: &VolumeGroup,
    spec: StandbyCopySpec,
    unsuitable: &Rejections,
    now: Now,
) -> Rejections {
    let mut rejections = Rejections::new();
    let wanted = usize::from(spec.copies);
    let mut chosen = vec![];
    for &node in holders.keys() {
        // A dead holder may soon return, so it counts as suitable. Only a new term removes it.
        if store.cluster.is_alive(node)
            && let Err(reason) = check_holder(store, group, unsuitable, node, now)
        {
            rejections.insert(node, reason);
        } else {
            chosen.push(node);
        }
    }
    chosen.truncate(wanted);
    if chosen.len() < wanted {
        let copies_on = |node: NodeId| {
            store.state.volumes().filter(|(_, record)| record.standby.contains_key(&node)).count()
        };
        let others =
            store.state.nodes().iter().map(|(id, _)| *id).filter(|id| !holders.contains_key(id));
        let living = others.filter(|id| {
            *id != store.me && store.cluster.node_state(*id) == Some(NodeState::Alive)
        });
        let by_load: BTreeSet<(usize, NodeId)> = living.map(|id| (copies_on(id), id)).collect();
        for (_, node) in by_load {
            if chosen.len() == wanted {
                break;
            }
            if let Err(reason) = check_holder(store, group, unsuitable, node, now) {
                rejections.insert(node, reason);
            } else {
                chosen.push(node);
            }
        }
    }
    for node in &chosen {
        holders.entry(*node).or_default();
    }
    if chosen.len() == wanted {
        // A replaced holder without a copy would only repeat its failure.
        holders.retain(|node, copy| {
            copy.is_some() || !unsuitable.contains_key(node) || !store.cluster.is_alive(*node)
        });
    }
    let is_complete = chosen.len() == wanted && chosen.iter().all(|node| holders[node].is_some());
    if is_complete {
        holders.retain(|node, _| chosen.contains(node) || !store.cluster.is_alive(*node));
    }
    rejections
}

/// Checks that a node could keep the copy of a group, and start its services.
fn check_holder(
    store: &Store,
    group: &VolumeGroup,
    unsuitable: &Rejections,
    node: NodeId,
    now: Now,
) -> Result<(), String> {
    if let Some(volume) = group.volumes.iter().find(|volume| advertises(store, node, volume)) {
        return Err(format!("{} still has `{volume}`", store.state.node_name(node)));
    }
    if let Some(reason) = unsuitable.get(&node) {
        return Err(reason.clone());
    }
    check_destination(store, group, (store.me, node), now)
}

/// The tasks that renew the copies of a group of this node, one for each living holder.
pub(super) fn refresh_tasks(
    store: &Store,
    volume: &String,
    record: &VolumeRecord,
) -> Vec<VolumeTask> {
    let is_due = record.owner == store.me
        && record.has_stable_owner()
        && !record.standby.is_empty()
        && !is_any_lost(store, &record.group)
        && !is_any_reverting(store, &record.group);
    if !is_due {
        return vec![];
    }
    let Some(spec) = standby_spec_of(store, &record.group) else { return vec![] };
    let Some(volumes_with_files) = volumes_with_files(store, volume, record) else { return vec![] };
    let services: Vec<_> = volume_group(store, volume, store.me).services().collect();
    let cutoff = store.state.standby_cutoff(record);
    let deployments = services.iter().filter_map(|key| store.state.deployments().get(&key.project));
    let deployments = deployments.fold(0, |sum: u64, it| sum.wrapping_add(it.version));
    let living = record.standby.iter().filter(|(node, _)| store.cluster.is_alive(**node));
    let tasks = living.map(|(to, previous)| VolumeTask {
        group: record.group.clone(),
        volumes_with_files: volumes_with_files.clone(),
        action: VolumeAction::Refresh {
            to: *to,
            previous: *previous,
            every: spec.every,
            services: services.clone(),
            cutoff,
            deployments,
        },
    });
    tasks.collect()
}

/// Records a holder's new complete copy, or why there is none.
pub(super) fn refresh_finished(
    store: &mut Store,
    volumes: &[String],
    to: NodeId,
    result: &Result<WallTime, String>,
    now: Now,
) {
    let living: BTreeSet<NodeId> =
        store.state.members().map(|(id, _)| id).filter(|id| store.cluster.is_alive(*id)).collect();
    update_volumes(store, volumes, now, |record| match result {
        Ok(time) => record_copy(record, to, *time, &living),
        Err(reason) => record.standby_copy_failure = Some(reason.as_str().into()),
    });
}

/// Records a holder's new copy.
///
/// A failure stays while another living holder has missed a whole round, as it may be about that one.
fn record_copy(record: &mut VolumeRecord, to: NodeId, time: WallTime, living: &BTreeSet<NodeId>) {
    let previous = record.standby.insert(to, Some(time)).flatten();
    let mut holders = record.standby.iter().filter(|(node, _)| living.contains(node));
    if !holders.any(|(_, copy)| copy.is_none() || *copy < previous) {
        record.standby_copy_failure = None;
    }
}

/// The holders of any of a group's volumes. A copy is complete only if all volumes have it, of the same time.
fn common_holders<'a>(records: impl Iterator<Item = &'a VolumeRecord> + Clone) -> Holders {
    let mut holders = Holders::new();
    for (node, copy) in records.clone().flat_map(|record| &record.standby) {
        let is_complete = records.clone().all(|record| record.standby.get(node) == Some(copy));
        holders.insert(*node, if is_complete { *copy } else { None });
    }
    holders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_counts_only_if_it_has_all_volumes_of_one_time() {
        let record = |copies: &[(u128, u64)]| VolumeRecord {
            standby: copies
                .iter()
                .map(|(node, time)| (NodeId(*node), Some(WallTime(*time))))
                .collect(),
            ..VolumeRecord::new(NodeId(0), WallTime(0))
        };
        let records = [record(&[(1, 5), (2, 5), (3, 5)]), record(&[(1, 5), (2, 6)])];
        let expected = [(NodeId(1), Some(WallTime(5))), (NodeId(2), None), (NodeId(3), None)];
        assert_eq!(common_holders(records.iter()), expected.into());
    }

    #[test]
    fn one_holders_copy_does_not_hide_anothers_failure() {
        let working = NodeId(1);
        let failing = NodeId(2);
        let mut record = VolumeRecord {
            standby: [(working, Some(WallTime(20))), (failing, Some(WallTime(10)))].into(),
            standby_copy_failure: Some("no space left".into()),
            ..VolumeRecord::new(NodeId(0), WallTime(0))
        };
        record_copy(&mut record, working, WallTime(30), &[working, failing].into());
        assert!(record.standby_copy_failure.is_some());
        record_copy(&mut record, failing, WallTime(31), &[working, failing].into());
        assert_eq!(record.standby_copy_failure, None);
    }
}
