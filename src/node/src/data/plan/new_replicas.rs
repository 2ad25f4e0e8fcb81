//! Chooses the directories of the replicas that a request adds, and describes them for its plan. This is the only place
//! where a replica can get a directory that another one has.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{BindingKey, Change, DataKind, ServiceRecord};
use fizz_model::{NodeId, ServiceKey, Slot, spec::replica_volume_name};
use fizz_scheduler::{MountedData, NodeInfo, Schedulability};

use crate::{
    DataChange, DataEffect, Now,
    data::{
        bindings::can_bind,
        content::exists_anywhere,
        loss::describe_data,
        records::{can_record_data, data_key},
        view::{DataView, Directories, Layout},
    },
    deployments::planned_groups::planned_colocation_groups,
    placement::{inputs::NewReplicas, services::simulate_placement_with},
    projects::parsed_project::ParsedProject,
    store::Store,
};

/// The settings that a plan suggests for a volume without one.
const CHOICES: &str = "choose with `x-fizz.sharing`: `per_replica` (a volume for each replica), `per_node` (one for \
                       each node) or `shared` (one for all)";

/// What a request does to the data of one service's replicas.
#[derive(Default)]
pub(crate) struct ReplicaPlan {
    /// The lines of the plan.
    pub(crate) changes: Vec<DataChange>,
    /// The bindings to write if the request is carried out.
    pub(crate) bindings: Vec<Change>,
}

/// Plans the replicas of a service that have no data yet, and sets their target nodes in `record`, its next record.
/// `is_scaled`: whether a person has asked for this number of replicas, so that those which wait may share, too.
pub(crate) fn plan_new_replicas(
    store: &Store,
    parsed: &ParsedProject,
    key: &ServiceKey,
    record: &mut ServiceRecord,
    is_scaled: bool,
    now: Now,
) -> ReplicaPlan {
    let replicas_before = store.state.services().get(key).map(|current| current.replicas);
    let mut plan = ReplicaPlan {
        changes: new_replica_volumes(store, parsed, key, replicas_before, record.replicas),
        ..ReplicaPlan::default()
    };
    let untargeted = ServiceRecord { target_nodes: [].into(), ..record.clone() };
    let before = DataView::new(store, parsed).directories(&key.service, &untargeted);
    if before.data.is_empty() || record.replicas < 2 || !can_record_data(store) {
        return plan;
    }
    let planner = Planner { store, parsed, key, before, replicas_before, now };
    let group = planner.group();
    let is_bindable = store.cluster.is_joined() && can_bind(store);
    if is_bindable && group.len() == 1 {
        planner.set_targets(record, is_scaled);
        plan.bindings = planner.bindings(record);
    }
    plan.changes.extend(planner.describe(&group, record));
    plan
}

/// The lines for the `per_replica` volumes that a larger number of replicas creates.
fn new_replica_volumes(
    store: &Store,
    parsed: &ParsedProject,
    key: &ServiceKey,
    replicas_before: Option<u32>,
    replicas: u32,
) -> Vec<DataChange> {
    let added = replicas_before.map_or(replicas, |before| before.max(1)) + 1..=replicas;
    let volumes =
        parsed.rules.get(&key.service).into_iter().flat_map(|rules| rules.replica_volumes());
    let names = volumes.flat_map(|volume| {
        added.clone().map(move |slot| (slot, replica_volume_name(volume, Slot(slot))))
    });
    let new = names.filter(|(_, name)| !exists_anywhere(store, name));
    let changes = new.map(|(slot, name)| DataChange {
        effect: DataEffect::Sharing,
        subject: describe_data(&name, &DataKind::Volume),
        message: format!("new and empty, for {}-{slot}", key.service),
        last_backup: None,
    });
    changes.collect()
}

/// Whether a replica without data gets the directory of the others when its service is deployed again.
pub(super) fn shares_after_down(store: &Store, before: &Directories<'_>) -> bool {
    before.bindings.taken.len() < before.bindings.bound.len()
        || store.state.members().count() == 1
        || (before.nodes.len() == 1 && before.data.iter().all(|data| data.kind == DataKind::Path))
}

struct Planner<'a> {
    store: &'a Store,
    parsed: &'a ParsedProject,
    key: &'a ServiceKey,
    /// The directories before the request.
    before: Directories<'a>,
    /// `None` if the service is not deployed.
    replicas_before: Option<u32>,
    now: Now,
}

impl Planner<'_> {
    /// The services that must share a node with this one, including this one.
    fn group(&self) -> Vec<ServiceKey> {
        let groups = planned_colocation_groups(self.store, self.parsed);
        let group = groups.iter().find(|group| group.contains(&self.key.service));
        let key = |service| ServiceKey { project: self.key.project.clone(), service };
        group.into_iter().flatten().cloned().map(key).collect()
    }

    /// The directories that the service has with this record.
    fn directories(&self, record: &ServiceRecord) -> Directories<'_> {
        DataView::new(self.store, self.parsed).directories(&self.key.service, record)
    }

    /// Whether no replica has a directory yet.
    fn is_first_placement(&self) -> bool {
        self.before.bindings.bound.is_empty()
    }

    /// Whether a replica has neither a directory nor a container.
    fn is_new(&self, slot: Slot) -> bool {
        !self.before.bindings.bound.contains_key(&slot)
            && !self.store.containers.of_service(self.key).any(|container| container.slot == slot)
    }

    /// Whether the request adds a replica. After `down` the earlier number is not known, and a replica may be one that
    /// has lost its data, so it counts as added only where sharing is usual.
    fn is_added(&self, slot: Slot) -> bool {
        match self.replicas_before {
            Some(before) => slot.0 > before,
            None => shares_after_down(self.store, &self.before),
        }
    }

    fn set_targets(&self, record: &mut ServiceRecord, is_scaled: bool) {
        let new: BTreeSet<Slot> =
            (1..=record.replicas).map(Slot).filter(|slot| self.is_new(*slot)).collect();
        if new.is_empty() {
            return;
        }
        if !self.is_first_placement() {
            // A target node lets a replica share, so only those of a request that is still in progress stay.
            let current = self.store.state.services().get(self.key);
            record.target_nodes.retain(|slot, node| {
                !new.contains(slot)
                    || current.is_some_and(|current| {
                        slot.0 <= current.replicas && current.target_nodes.get(slot) == Some(node)
                    })
            });
        }
        let may_share = |slot: Slot| is_scaled || self.is_first_placement() || self.is_added(slot);
        if let Some(node) = self.node_for_all(record) {
            // A replica that does not fit there waits, as it would start empty anywhere else.
            record
                .target_nodes
                .extend(new.iter().filter(|slot| may_share(**slot)).map(|slot| (*slot, node)));
            return;
        }

        // Replicas that the file keeps apart share one directory as far as they fit. Those with separate directories first
        // get the unclaimed ones, and then the free nodes.
        let rounds: &[NewReplicas] = if self.before.nodes.len() <= 1 {
            &[NewReplicas::MayShare, NewReplicas::Separate]
        } else {
            &[NewReplicas::Separate, NewReplicas::Separate, NewReplicas::MayShare]
        };
        for round in rounds {
            let directories = self.directories(record);
            let is_allowed = |slot: Slot, node: NodeId| match round {
                NewReplicas::Separate => true,
                NewReplicas::MayShare if directories.nodes.is_empty() => may_share(slot),
                NewReplicas::MayShare => {
                    may_share(slot)
                        && directories.nodes.contains(&node)
                        && directories.bindings.unclaimed.iter().all(|other| *other == node)
                }
            };
            for (slot, node) in self.place(std::slice::from_ref(self.key), record, *round) {
                if new.contains(&slot) && is_allowed(slot, node) {
                    record.target_nodes.entry(slot).or_insert(node);
                }
            }
        }
    }

    /// The node whose directory all replicas use, as with Docker Compose: the only one that the service has, or that its
    /// first replica is going to get. `None` if it has several, or if the file keeps the replicas apart.
    fn node_for_all(&self, record: &ServiceRecord) -> Option<NodeId> {
        if self.parsed.rules.get(&self.key.service)?.keeps_apart(record.replicas) {
            return None;
        }
        match self.before.nodes.len() {
            0 if self.replicas_before.is_some_and(|before| before <= 1) => {
                let alone = ServiceRecord { replicas: 1, ..record.clone() };
                let placed =
                    self.place(std::slice::from_ref(self.key), &alone, NewReplicas::MayShare);
                placed.first().map(|(_, node)| *node)
            }
            1 => self.before.nodes.first().copied(),
            _ => None,
        }
    }

    /// The nodes of the service's replicas. Replicas that may share the only directory wait for its node, rather than
    /// start empty because that node is cordoned or dead at the moment.
    fn place(
        &self,
        group: &[ServiceKey],
        record: &ServiceRecord,
        new: NewReplicas,
    ) -> Vec<(Slot, NodeId)> {
        let mut table = self.store.node_cache.nodes().clone();
        if new == NewReplicas::MayShare
            && self.before.nodes.len() == 1
            && let Some(node) = self.before.nodes.first().and_then(|id| table.get(*id)).cloned()
        {
            table.set(
                node.id,
                Some(NodeInfo { schedulability: Schedulability::Schedulable, ..node }),
            );
        }
        let mut records = vec![];
        for key in group {
            if key == self.key {
                records.push((key.clone(), Arc::new(record.clone())));
            } else if let Some(deployed) = self.store.state.services().get(key) {
                records.push((key.clone(), Arc::clone(deployed)));
            }
        }
        let placement =
            simulate_placement_with(self.store, self.parsed, records, &table, new, self.now);
        let own = placement.assignments.into_iter().filter(|it| it.service == self.key.service);
        own.map(|assignment| (assignment.slot, assignment.node)).collect()
    }

    /// The bindings of new replicas to directories that exist. They last, whereas a target node is dropped when its
    /// node stops accepting containers.
    fn bindings(&self, record: &ServiceRecord) -> Vec<Change> {
        let after = self.directories(record);
        let new = after
            .bindings
            .bound
            .iter()
            .filter(|(slot, _)| slot.0 <= record.replicas && self.is_new(**slot));
        let keys = new.flat_map(|(slot, data)| {
            data.iter().filter_map(|data| {
                let data = data_key(&data.name, *data.nodes.first()?);
                Some(BindingKey { data, slot: *slot, service: self.key.clone() })
            })
        });
        keys.map(|key| Change::Binding(key, Some(Arc::default()))).collect()
    }

    fn describe(&self, group: &[ServiceKey], record: &ServiceRecord) -> Vec<DataChange> {
        let is_resumed =
            |slot: Slot| self.replicas_before.is_some_and(|before| before > 0 && slot.0 > before);
        let is_listed =
            |slot: Slot| self.is_first_placement() || self.is_new(slot) || is_resumed(slot);
        if !(1..=record.replicas).map(Slot).any(is_listed) {
            return vec![];
        }
        let mut replicas = if group.len() > 1 {
            self.place_together(group, record)
        } else {
            self.place(group, record, NewReplicas::Separate)
        };
        // A replica that waits for its node has its directory there nevertheless.
        for (slot, data) in self.directories(record).bindings.bound {
            if !replicas.iter().any(|(placed, _)| *placed == slot) {
                replicas.extend(data.iter().find_map(|data| Some((slot, *data.nodes.first()?))));
            }
        }
        replicas.sort_unstable();
        let nodes: BTreeSet<NodeId> = replicas.iter().map(|(_, node)| *node).collect();
        let mut parts = vec![];
        for node in nodes {
            let slots = replicas.iter().filter(|(_, other)| *other == node).map(|(slot, _)| *slot);
            let slots: Vec<Slot> = slots.collect();
            let is_listed = |slot: &Slot| slot.0 <= record.replicas && is_listed(*slot);
            let (listed, others): (Vec<Slot>, Vec<Slot>) = slots.into_iter().partition(is_listed);
            parts.extend(self.describe_node(node, &listed, &others));
        }
        parts.sort_by(|a, b| a.1.cmp(&b.1));
        let local = self.before.data.iter();
        let local =
            local.filter(|data| !self.store.host.advertised_inventory.is_shared(&data.name));
        local.filter_map(|data| self.change(data, &parts)).collect()
    }

    /// The nodes of the replicas of a service that must share a node with others, which may be new, too.
    fn place_together(&self, group: &[ServiceKey], record: &ServiceRecord) -> Vec<(Slot, NodeId)> {
        if self.before.layout(true) != Layout::Unbound {
            return self.place(group, record, NewReplicas::Separate);
        }
        let alone = ServiceRecord { replicas: 1, ..record.clone() };
        let placed = self.place(group, &alone, NewReplicas::MayShare);
        let Some(&(_, node)) = placed.first() else { return vec![] };
        (1..=record.replicas).map(|slot| (Slot(slot), node)).collect()
    }

    /// What happens to the directory of a node, if that is news: `listed` replicas get it, and `others` have it.
    fn describe_node(
        &self,
        node: NodeId,
        listed: &[Slot],
        others: &[Slot],
    ) -> Option<(DataEffect, String)> {
        let names = self.names(listed);
        let place = self.store.state.node_name(node);
        let exists = self.before.nodes.contains(&node);
        Some(match (listed, others) {
            ([], _) => return None,
            (_, [_, ..]) => (
                DataEffect::SecondWriter,
                format!(
                    "{names} will write to the same directory as {} on {place}",
                    self.names(others)
                ),
            ),
            ([_, _, ..], []) => (
                DataEffect::SecondWriter,
                format!("{names} will write to one directory on {place}"),
            ),
            ([slot], []) if self.before.bindings.bound.contains_key(slot) => return None,
            ([_], []) if exists => {
                (DataEffect::Sharing, format!("{names} gets the data on {place}"))
            }
            ([_], []) => (DataEffect::StartsEmpty, format!("{names} starts empty on {place}")),
        })
    }

    /// The line for one volume or path. A first placement needs no confirmation, as no replica has data to lose.
    fn change(&self, data: &MountedData, parts: &[(DataEffect, String)]) -> Option<DataChange> {
        let has = |effect| parts.iter().any(|(other, _)| *other == effect);
        let is_shared = has(DataEffect::SecondWriter);
        let effect = if self.is_first_placement() {
            DataEffect::Sharing
        } else if is_shared {
            DataEffect::SecondWriter
        } else if has(DataEffect::StartsEmpty) {
            DataEffect::StartsEmpty
        } else {
            DataEffect::Sharing
        };
        let mut texts: Vec<String> = parts.iter().map(|(_, text)| text.clone()).collect();
        if self.is_first_placement()
            && !is_shared
            && self.before.nodes.is_empty()
            && !parts.is_empty()
        {
            texts = vec![format!(
                "each replica of {} gets its own on its node, and stays with it",
                self.key.service
            )];
        }
        let view = DataView::new(self.store, self.parsed);
        texts.extend(view.explain_owner(&self.key.service, &data.name));
        let has_choices = data.kind != DataKind::Path && (self.is_first_placement() || is_shared);
        if has_choices && !parts.is_empty() {
            texts.push(CHOICES.to_owned());
        }
        (!texts.is_empty()).then(|| DataChange {
            effect,
            subject: describe_data(&data.name, &data.kind),
            message: texts.join("; "),
            last_backup: None,
        })
    }

    /// The names of replicas: `db-1, db-2 and db-4`. Many are counted instead.
    fn names(&self, slots: &[Slot]) -> String {
        const NAMES_MAX: usize = 5;
        let service = &self.key.service;
        let names: Vec<String> = slots.iter().map(|slot| format!("{service}-{slot}")).collect();
        if names.len() > NAMES_MAX {
            return format!("{} replicas of {service}", names.len());
        }
        match names.split_last() {
            Some((last, rest)) if !rest.is_empty() => format!("{} and {last}", rest.join(", ")),
            Some(_) | None => names.concat(),
        }
    }
}
