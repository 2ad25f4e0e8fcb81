//! Standby copies (`x-fizz.standby`): which nodes keep a copy of a volume, and when one of them takes over.
//!
//! The services of such a volume are singletons, so they run only in a quorum. A node begins a new term of the volume's
//! record under the condition under which it would start a singleton: then no other node can still run one.
//! `docs/decisions/031-data-has-one-owner.md` has the reasons.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    FieldError, Node, Now,
    volume_group::VolumeGroup,
    volume_request::{VolumeAction, VolumeTask},
};
use crate::{
    model::{
        NodeId, NodeState, WallTime,
        spec::{DeployMode, MountKind, ProjectSpec, StandbySpec, is_node_local_volume},
    },
    state::{EncodingVersion, Feature, MovePhase, Term, VolumeRecord},
};

/// Older releases ignore `x-fizz.standby`, and would run its services outside a quorum.
const STANDBY: Feature =
    Feature { name: "standby copies", encoding_version: EncodingVersion(6), first_release: "0.2" };

/// The nodes that keep copies, each with the time of its complete one.
type Holders = BTreeMap<NodeId, Option<WallTime>>;

impl Node {
    /// Errors for the standby copies of a project that could never be made.
    pub(super) fn standby_errors(&self, project: &ProjectSpec) -> Vec<FieldError> {
        let volumes =
            project.volumes.iter().filter(|(_, volume)| volume.extension.standby.is_some());
        let errors = volumes.filter_map(|(key, volume)| {
            let is_volume = |kind: &MountKind| matches!(kind, MountKind::Volume { name: Some(name), .. } if name == key);
            let mut users = project.services.values().filter(|service| service.container.mounts.iter().any(|mount| is_volume(&mount.kind)));
            let message = if let Err(error) = self.state.supports(STANDBY) {
                error.to_string()
            } else if !is_node_local_volume(volume.driver.as_deref(), &volume.driver_options) {
                "its data is not on a node, so no node can keep a copy".to_owned()
            } else {
                let service = users.find(|service| !matches!(service.deploy.mode, DeployMode::Replicated(0 | 1) | DeployMode::ReplicatedJob(_)))?;
                format!("`{}` mounts it and has several replicas, each of which may have its own; give it one", service.name)
            };
            Some(FieldError::new(&["volumes", key, "x-fizz", "standby"], message))
        });
        errors.collect()
    }

    /// The volumes of all projects that are to have standby copies.
    fn standby_specs(&self) -> impl Iterator<Item = (&String, StandbySpec)> {
        let projects =
            self.projects.with_singletons().iter().filter_map(|name| self.projects.get(name));
        let volumes = projects.flat_map(|parsed| parsed.spec.volumes.values());
        volumes.filter_map(|volume| Some((&volume.name, volume.extension.standby?)))
    }

    /// The settings for a group: the most copies and the shortest interval that any of its volumes has.
    fn standby_spec_of(&self, volumes: &[String]) -> Option<StandbySpec> {
        let specs =
            self.standby_specs().filter(|(name, _)| volumes.contains(name)).map(|(_, spec)| spec);
        specs.reduce(|a, b| StandbySpec {
            copies: a.copies.max(b.copies),
            every: a.every.min(b.every),
        })
    }

    /// Whether this node may have to begin a term, so that it must know whether it is part of a quorum.
    pub(super) fn has_standby_role(&self) -> bool {
        self.state.volumes().any(|(_, record)| {
            let may_take_back = record.previous_owner == Some(self.me) && !record.is_settled();
            // An owner without holders counts, too: if it lost track of its quorum after a takeover, its containers
            // would wait for the dead node a second time.
            let has_standby =
                || !record.standby.is_empty() || self.standby_spec_of(&record.group).is_some();
            record.standby.contains_key(&self.me)
                || ((record.owner == self.me || may_take_back) && has_standby())
        })
    }

    /// Chooses the nodes for the copies of this node's volumes, and takes over the volumes of dead nodes.
    pub(super) fn reconcile_standby(&mut self, now: Now) {
        let is_needed = self.standby_specs().next().is_some() || self.has_standby_role();
        let is_ready = self.cluster.is_joined()
            && self.runtime.is_up()
            && self.projects.dirty().next().is_none();
        if !is_needed || !is_ready || !self.volume_tasks.take_due_standby_check(now.moment) {
            return;
        }
        self.refresh_node_cache();
        let mut wanted = BTreeSet::new();
        for volume in self.standby_specs().map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            match self.state.volume(&volume).cloned() {
                _ if wanted.contains(&volume) => {}
                None => self.claim_volume(&volume, now),
                Some(record) if record.owner == self.me => {
                    let group = self.volume_group(&volume, self.me);
                    self.choose_holders(&volume, &group, now);
                    wanted.extend(group.volumes);
                }
                Some(record) if !self.is_owner_alive(&record) => {
                    self.take_over(&volume, &record, now)
                }
                Some(_) => {}
            }
        }
        let unwanted = self
            .state
            .volumes()
            .filter(|(name, record)| !wanted.contains(*name) && record.is_settled());
        let unwanted: Vec<String> = unwanted.map(|(name, _)| name.clone()).collect();
        self.update_volumes(&unwanted, now, |record| {
            (record.standby, record.standby_failure) = (Holders::new(), None);
        });
    }

    /// Writes the first record of a volume, once a container runs with it here. That it exists is not enough: a runtime
    /// creates an empty one for a container that never starts.
    fn claim_volume(&mut self, volume: &str, now: Now) {
        if !self.advertises(self.me, volume) || self.state.supports(STANDBY).is_err() {
            return;
        }
        let group = self.volume_group(volume, self.me);
        let mut running_on = BTreeSet::new();
        for key in group.services() {
            let replicas =
                self.containers.of_service(&key).filter(|container| container.one_off.is_none());
            running_on.extend(
                replicas
                    .filter(|container| container.state.is_up())
                    .map(|container| container.node),
            );
        }
        if running_on == [self.me].into() && self.global_user_of(volume).is_none() {
            let record = VolumeRecord {
                group: vec![volume.to_owned()],
                ..VolumeRecord::new(self.me, now.wall)
            };
            self.write_volumes(vec![(volume.to_owned(), record)], now);
        }
    }

    /// Updates the nodes that keep copies of a group of this node.
    fn choose_holders(&mut self, volume: &str, group: &VolumeGroup, now: Now) {
        let Some(spec) = self.standby_spec_of(&group.volumes) else { return };
        let unprotected = group.services().find(|key| !self.projects.is_singleton(key));
        let records = self.records_for(group, now).and_then(|records| match unprotected {
            Some(key) => Err(format!(
                "{key} shares the data and is no singleton: give it `x-fizz.partition: singleton`"
            )),
            None => Ok(records),
        });
        let mut records = match records {
            Ok(records) if records.iter().all(|(_, record)| record.is_settled()) => records,
            Ok(_) => return,
            Err(reason) => {
                return self.update_volumes(&[volume.to_owned()], now, |record| {
                    (record.standby, record.standby_failure) =
                        (Holders::new(), Some(reason.as_str().into()));
                });
            }
        };
        let mut holders = common_holders(records.iter().map(|(_, record)| record));
        // A dead holder may have taken over just before it died, with nobody hearing of it. A new term overrules that.
        let has_lost_holder = holders.keys().any(|node| !self.cluster.is_alive(*node))
            && self.has_exclusive_quorum(now);
        let term =
            has_lost_holder.then(|| next_term(records.iter().map(|(_, record)| record), now));
        holders.retain(|node, _| term.is_none() || self.cluster.is_alive(*node));
        let had_none = holders.is_empty();
        let obstacle = self.adjust_holders(&mut holders, group, spec, now);
        for (_, record) in &mut records {
            (record.standby, record.term) = (holders.clone(), term.unwrap_or(record.term));
            if had_none {
                let obstacle = obstacle.as_deref().unwrap_or("there is no other node");
                record.standby_failure = holders
                    .is_empty()
                    .then(|| format!("no node can keep a copy: {obstacle}").into());
            }
        }
        self.write_volumes(records, now);
    }

    /// Adds nodes until enough suitable ones keep copies, and drops the others once those have theirs. Returns the reason
    /// against a node that was passed over.
    fn adjust_holders(
        &self,
        holders: &mut Holders,
        group: &VolumeGroup,
        spec: StandbySpec,
        now: Now,
    ) -> Option<String> {
        let mut obstacle = None;
        let mut is_suitable = |node: NodeId| {
            let checked = match group.volumes.iter().find(|volume| self.advertises(node, volume)) {
                Some(volume) => Err(format!("{} still has `{volume}`", self.state.node_name(node))),
                None => self.check_destination(group, (self.me, node), now),
            };
            checked.map_err(|reason| obstacle = Some(reason)).is_ok()
        };
        let wanted = usize::from(spec.copies);
        // A dead holder may soon return, and leaves only with a new term.
        let suitable = holders
            .keys()
            .copied()
            .filter(|node| !self.cluster.is_alive(*node) || is_suitable(*node));
        let mut chosen: Vec<NodeId> = suitable.take(wanted).collect();
        if chosen.len() < wanted {
            let copies_on = |node: NodeId| {
                self.state
                    .volumes()
                    .filter(|(_, record)| record.standby.contains_key(&node))
                    .count()
            };
            let others =
                self.state.nodes().iter().map(|(id, _)| *id).filter(|id| !holders.contains_key(id));
            let living = others.filter(|id| {
                *id != self.me && self.cluster.node_state(*id) == Some(NodeState::Alive)
            });
            let by_load: BTreeSet<(usize, NodeId)> = living.map(|id| (copies_on(id), id)).collect();
            let added = by_load.into_iter().map(|(_, id)| id).filter(|id| is_suitable(*id));
            chosen.extend(added.take(wanted - chosen.len()).collect::<Vec<_>>());
        }
        for node in &chosen {
            holders.entry(*node).or_default();
        }
        let is_complete =
            chosen.len() == wanted && chosen.iter().all(|node| holders[node].is_some());
        holders.retain(|node, _| {
            !is_complete || chosen.contains(node) || !self.cluster.is_alive(*node)
        });
        obstacle
    }

    /// Takes over the group of a volume whose owner is dead, if this node has the newest data and no other node can
    /// still write to it.
    fn take_over(&mut self, volume: &str, record: &VolumeRecord, now: Now) {
        let records = record
            .group
            .iter()
            .map(|name| self.state.volume(name).filter(|other| other.owner == record.owner));
        let Some(records) = records.collect::<Option<Vec<_>>>() else { return };
        if !self.has_exclusive_quorum(now) || self.cluster.settling_until(now.moment).is_some() {
            return;
        }
        let group = self.volume_group(volume, record.owner);
        if !group.volumes.iter().all(|volume| record.group.contains(volume)) {
            return;
        }
        let is_alive = |node: NodeId| node == self.me || self.cluster.is_alive(node);
        let mut holders = common_holders(records.iter().map(|record| &***record));
        holders.retain(|node, _| is_alive(*node));
        // A node sets its data aside only after the new owner has installed the copy. Until then it has the newest.
        let uninstalled = records.iter().all(|record| record.pending_copy.is_some());
        let previous = record
            .previous_owner
            .filter(|node| uninstalled && is_alive(*node) && self.advertises(*node, volume));
        let complete =
            holders.iter().filter(|(_, copy)| copy.is_some()).map(|(node, copy)| (*copy, *node));
        let newest = complete
            .filter(|(_, node)| self.check_destination(&group, (record.owner, *node), now).is_ok())
            .max();
        let successor = previous.map(|node| (None, node)).or(newest);
        let Some((copy, _)) = successor.filter(|(_, node)| *node == self.me) else { return };
        let term = next_term(records.iter().map(|record| &***record), now);
        let failure =
            MovePhase::Failed(format!("{} is dead", self.state.node_name(record.owner)).into());
        let taken = records.into_iter().map(|record| {
            let mut taken = VolumeRecord {
                term,
                standby: holders.clone(),
                standby_failure: None,
                ..(**record).clone()
            };
            if let Some(last_move) = taken
                .last_move
                .as_mut()
                .filter(|_| !record.is_settled() && record.restored_from.is_none())
            {
                last_move.phase = failure.clone();
            }
            taken.hand_over(self.me, copy, now.wall);
            VolumeRecord { restored_from: copy, ..taken }
        });
        self.write_volumes(record.group.iter().cloned().zip(taken).collect(), now);
    }

    /// The tasks that renew the copies of a group of this node, one for each living holder.
    pub(super) fn refresh_tasks(&self, volume: &String, record: &VolumeRecord) -> Vec<VolumeTask> {
        let is_due = record.owner == self.me && record.is_settled() && !record.standby.is_empty();
        let Some(spec) = self.standby_spec_of(&record.group).filter(|_| is_due) else {
            return vec![];
        };
        let Some(with_files) = self.volumes_with_files(volume, record) else { return vec![] };
        let services: Vec<_> = self.volume_group(volume, self.me).services().collect();
        let task = |(to, previous): (&NodeId, &Option<WallTime>)| VolumeTask {
            group: record.group.clone(),
            with_files: with_files.clone(),
            action: VolumeAction::Refresh {
                to: *to,
                previous: *previous,
                every: spec.every,
                services: services.clone(),
            },
        };
        record.standby.iter().filter(|(node, _)| self.cluster.is_alive(**node)).map(task).collect()
    }

    /// Records a holder's new complete copy, or why there is none.
    pub(super) fn refresh_finished(
        &mut self,
        volumes: &[String],
        to: NodeId,
        result: &Result<WallTime, String>,
        now: Now,
    ) {
        self.update_volumes(volumes, now, |record| {
            record.standby.extend(result.as_ref().ok().map(|time| (to, Some(*time))));
            record.standby_failure = result.as_ref().err().map(|reason| reason.as_str().into());
        });
    }
}

/// The holders of any of a group's volumes. A copy is complete only if all volumes have it, of the same time.
fn common_holders<'a>(records: impl Iterator<Item = &'a VolumeRecord> + Clone) -> Holders {
    let all = records.clone().flat_map(|record| &record.standby);
    all.map(|(node, copy)| {
        (
            *node,
            copy.filter(|_| records.clone().all(|record| record.standby.get(node) == Some(copy))),
        )
    })
    .collect()
}

fn next_term<'a>(records: impl Iterator<Item = &'a VolumeRecord>, now: Now) -> Term {
    Term {
        number: records.map(|record| record.term.number + 1).max().unwrap_or(0),
        began: now.wall,
    }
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
}
