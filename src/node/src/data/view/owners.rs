//! Data with a recorded owner, which keeps all its replicas on one node.
//!
//! Data gets that record when it moves, and when it is copied to standby nodes, also if only along with another volume.
//! The second reason can end: the setting is removed, or the project moves to the mesh and its services no longer share
//! a node. Data that has never left its node is then like any other again.

use std::collections::BTreeMap;

use fizz_cluster::state::{MovePhase, VolumeRecord};
use fizz_model::{NodeId, ServiceName, Slot};

use super::DataView;
use crate::{
    data::{records::data_key, replica_volumes::volumes_of_replica},
    projects::parsed_project::ParsedProject,
    store::Store,
};

/// Why data still needs the record of its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnerReason {
    /// It has had another owner, or a move has begun. Other nodes may have earlier or partial copies.
    Moved,
    /// A standby node has died, and may have taken over unseen. Only the record's later term overrules that.
    StandbyNodeDied,
    /// It may get standby copies.
    Copied,
    /// The owner has lost it, reverts it, or has no runtime to look at it. A standby copy may be the only one.
    Unconfirmed,
    /// This member is dead, and may have taken over unseen.
    DeadNode(NodeId),
    /// This member has data of the same name, and has yet to set it aside.
    OtherCopy(NodeId),
}

impl OwnerReason {
    /// The reason as it follows "because".
    fn describe(self, store: &Store) -> String {
        match self {
            Self::Moved => "it has been moved, or a move was attempted".to_owned(),
            Self::StandbyNodeDied => {
                "a standby node has died, and may have taken over with an outdated copy".to_owned()
            }
            Self::Copied => "it may get standby copies".to_owned(),
            Self::Unconfirmed => "that node can't confirm that it has the data".to_owned(),
            Self::DeadNode(node) => {
                let node = store.state.node_name(node);
                format!("{node} is dead and may have a copy; start or remove {node} first")
            }
            Self::OtherCopy(node) => {
                format!("{} has not set its copy aside yet", store.state.node_name(node))
            }
        }
    }
}

/// Why this node may not use data that has an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    /// This other node uses it.
    On(NodeId),
    /// No node may use it until it has arrived on this one.
    MovingTo(NodeId),
}

/// Data that keeps containers from running on this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Barrier<'a> {
    /// The volumes and paths.
    pub(crate) data: &'a [String],
    pub(crate) absence: Absence,
    /// Whether all data of the containers has moved away. Until then they are kept, as a move may fail.
    pub(crate) is_final: bool,
}

/// The data of some containers that has an owner.
pub(crate) struct OwnedData<'a> {
    store: &'a Store,
    records: Vec<&'a VolumeRecord>,
}

impl<'a> DataView<'a> {
    /// The data that ties a colocation group to its owners. Global services are not tied, as they have their own data
    /// on each node.
    pub(crate) fn owned_data(self, group: &[ServiceName]) -> OwnedData<'a> {
        let Self { store, parsed } = self;
        let mut owned = OwnedData { store, records: vec![] };
        if store.state.volumes().next().is_none() {
            return owned;
        }
        for service in group {
            let spec = parsed.spec.services.get(service);
            if spec.is_none_or(|spec| spec.deploy.mode.is_global()) {
                continue;
            }
            let Some(rules) = parsed.rules.get(service) else { continue };
            for name in rules.local_volumes_and_paths() {
                if let Some(record) = store.state.volume(name)
                    && self.awaits(service, record.owner)
                {
                    owned.records.push(record);
                }
            }
        }
        owned
    }

    /// The `per_replica` volumes of one replica that have an owner.
    pub(crate) fn owned_data_of_replica(self, service: &ServiceName, slot: Slot) -> OwnedData<'a> {
        let store = self.store;
        let names = volumes_of_replica(store, &self.key(service), slot);
        let records = names.iter().filter_map(|name| store.state.volume(name));
        OwnedData { store, records: records.map(AsRef::as_ref).collect() }
    }

    /// The replicas of a service that may not use their `per_replica` volumes on this node.
    pub(crate) fn replica_barriers(self, service: &ServiceName) -> BTreeMap<Slot, Barrier<'a>> {
        let mut barriers = BTreeMap::new();
        let rules = self.parsed.rules.get(service);
        let Some(rules) = rules.filter(|rules| rules.replica_volumes().next().is_some()) else {
            return barriers;
        };
        for (name, record) in self.store.state.volumes() {
            if let Some(slot) = rules.replica_of(name)
                && self.awaits(service, record.owner)
                && let Some(barrier) = self.owned_data_of_replica(service, slot).barrier_of(record)
            {
                barriers.entry(slot).or_insert(barrier);
            }
        }
        barriers
    }

    /// Why a volume or path of this project needs the record of its owner. `None` if it has none, or can do without.
    pub(crate) fn owner_reason(self, name: &str) -> Option<OwnerReason> {
        let record = self.store.state.volume(name)?;
        if record.previous_owner.is_some() || record.last_move.is_some() {
            return Some(OwnerReason::Moved);
        }
        if record.term.number > 0 {
            return Some(OwnerReason::StandbyNodeDied);
        }
        if self.may_be_copied(name) {
            return Some(OwnerReason::Copied);
        }
        if !is_confirmed(self.store, record) {
            return Some(OwnerReason::Unconfirmed);
        }
        for (id, node) in self.store.state.members() {
            if !self.store.is_alive(id) {
                return Some(OwnerReason::DeadNode(id));
            }
            if id != record.owner && node.local_resources.contains(name) {
                return Some(OwnerReason::OtherCopy(id));
            }
        }
        None
    }

    /// Why a volume or path keeps all replicas of a service on its owner, as text for users. `None` if it does not.
    pub(crate) fn explain_owner(self, service: &ServiceName, name: &str) -> Option<String> {
        let owner = self.store.state.volume(name)?.owner;
        if !self.awaits(service, owner) {
            return None;
        }
        let reason = self.owner_reason(name)?.describe(self.store);
        Some(format!(
            "it keeps all replicas on {}, because {reason}",
            self.store.state.node_name(owner)
        ))
    }

    /// Whether data may get standby copies, by this project or by another one.
    fn may_be_copied(self, name: &str) -> bool {
        let projects = &self.store.projects;
        let others = projects.with_singletons().iter().filter(|it| **it != self.parsed.spec.name);
        may_be_copied_in(self.parsed, name)
            || others.filter_map(|it| projects.get(it)).any(|other| may_be_copied_in(other, name))
    }
}

impl<'a> OwnedData<'a> {
    /// Whether a node owns all of it.
    pub(crate) fn is_owned_by(&self, node: NodeId) -> bool {
        self.records.iter().all(|record| record.owner == node)
    }

    /// What keeps its containers from running on this node, if anything does.
    pub(crate) fn barrier(&self) -> Option<Barrier<'a>> {
        self.records.iter().find_map(|record| self.barrier_of(record))
    }

    /// Whether any of it has moved away from this node.
    pub(crate) fn has_any_moved_away(&self) -> bool {
        self.records.iter().any(|record| self.has_moved_away(record))
    }

    /// Whether a move has brought it to this node. Its previous owner has then stopped the services before it gave the
    /// data away, and no other node may use the data.
    pub(crate) fn has_moved_here(&self) -> bool {
        let me = self.store.me;
        self.records.iter().any(|record| {
            let last_move = record.last_move.as_ref().filter(|it| it.phase == MovePhase::Done);
            record.owner == me
                && record.failover_copy_time.is_none()
                && last_move.is_some_and(|it| it.to == me && Some(it.from) == record.previous_owner)
        })
    }

    fn barrier_of(&self, record: &'a VolumeRecord) -> Option<Barrier<'a>> {
        if record.is_usable_on(self.store.me) {
            return None;
        }
        let absence = if record.is_usable_on(record.owner) {
            Absence::On(record.owner)
        } else {
            Absence::MovingTo(record.outgoing_move().map_or(record.owner, |moving| moving.to))
        };
        let is_final = self.records.iter().all(|record| self.has_moved_away(record));
        Some(Barrier { data: &record.group, absence, is_final })
    }

    /// Whether another node that is not dead owns the data, and has put its copy in place.
    fn has_moved_away(&self, record: &VolumeRecord) -> bool {
        record.owner != self.store.me
            && record.copy_to_install.is_none()
            && self.store.is_alive(record.owner)
    }
}

/// Whether a project may give data standby copies. Only data whose services are all singletons gets them.
fn may_be_copied_in(parsed: &ParsedProject, name: &str) -> bool {
    parsed.spec.volume_named(name).is_some_and(|volume| volume.x_fizz.standby.is_some())
        || parsed.users_of(name).any(|service| parsed.is_singleton(service))
}

/// Whether the owner is known to have all data of a record's group, and is not replacing any.
fn is_confirmed(store: &Store, record: &VolumeRecord) -> bool {
    let state = &store.state;
    state.joined_node(record.owner).is_some_and(|owner| owner.runtime.is_some())
        && record.group.iter().all(|name| {
            state.data_loss(&data_key(name, record.owner)).is_none()
                && !state.reverts().get(name).is_some_and(|revert| revert.is_in_progress())
        })
}
