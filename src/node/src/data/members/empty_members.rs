//! The rule that an empty member starts only once a member with the data is healthy, unless its group is
//! [new](super::bootstrap). Otherwise it could create a new database, and become the primary.

use std::collections::BTreeSet;

use fizz_cluster::state::{ContainerRecord, DataCondition, DataKey, GroupKey};
use fizz_reconcile::Absence;

use super::bootstrap::{DataMount, data_mounts};
use crate::{
    Now,
    data::records::data_key,
    groups::members::{group_of, member_of, responds},
    store::Store,
};

/// The data of a group's members.
pub(crate) struct MemberData<'a> {
    store: &'a Store,
    key: &'a GroupKey,
    mounts: Vec<DataMount<'a>>,
}

/// Why an empty member does not start.
pub(crate) struct EmptyMember {
    /// What it waits for.
    pub(crate) awaited: String,
    /// The explanation for users, if no member with the data is about to become healthy.
    pub(crate) stuck: Option<String>,
}

impl<'a> MemberData<'a> {
    pub(crate) fn of(store: &'a Store, key: &'a GroupKey) -> Self {
        Self { store, key, mounts: data_mounts(store, key) }
    }

    /// The paths of the data that the group is creating. `is_launching`: this node is about to create or start a member.
    pub(crate) fn next_bootstrap(&self, is_launching: bool) -> BTreeSet<String> {
        let all = self.mounts.iter().map(|mount| mount.target);
        let new = all.filter(|target| {
            let begins = is_launching && self.copies(target).is_empty();
            (begins || self.is_new(target)) && !self.is_served(target)
        });
        new.cloned().collect()
    }

    /// Why a container of the group may not start, if it may not.
    pub(crate) fn wait_of(&self, container: &ContainerRecord, now: Now) -> Option<EmptyMember> {
        let is_empty = !self.mounts_of(container).any(|mount| self.has_data(container, mount));
        let mount = self.mounts_of(container).find(|mount| {
            // A volume that the member has mounted and left empty is no sign that it lacks anything.
            let record = self.store.state.data(&mount.name_for(container.slot), container.node);
            let is_fresh = record.is_none_or(|it| it.condition == DataCondition::Released);
            (is_empty || is_fresh)
                && !self.is_new(mount.target)
                && !self.copies(mount.target).is_empty()
                && !self.is_served(mount.target)
        })?;
        let copies = self.copies(mount.target);
        let names: BTreeSet<&str> = copies.iter().map(|key| key.name.as_str()).collect();
        let awaited =
            format!("a member with the data ({}) to be healthy", Vec::from_iter(names).join(", "));
        let stuck = (!self.may_be_served(mount.target, now)).then(|| {
            format!(
                "{} is empty and could start a new database, so it waits for {awaited}; if that needs the empty \
                 members, run `fizz volume reset {} --force`",
                member_of(container),
                mount.name_for(container.slot)
            )
        });
        Some(EmptyMember { awaited, stuck })
    }

    fn mounts_of(&self, container: &ContainerRecord) -> impl Iterator<Item = &DataMount<'a>> {
        self.mounts.iter().filter(|mount| *mount.service == container.service.service)
    }

    fn has_data(&self, container: &ContainerRecord, mount: &DataMount<'_>) -> bool {
        let state = &self.store.state;
        let key = data_key(&mount.name_for(container.slot), container.node);
        state.data(&key.name, key.node).is_some_and(|record| record.is_needed())
            && state.data_loss(&key).is_none()
    }

    fn is_new(&self, target: &str) -> bool {
        let record = self.store.state.bootstraps().get(self.key);
        record.is_some_and(|record| record.targets.contains(target))
    }

    /// The members' data at a path. Lost data counts until a person gives it up.
    fn copies(&self, target: &str) -> Vec<&'a DataKey> {
        let state = &self.store.state;
        let copies = state.all_data().filter(|(key, record)| {
            self.mounts.iter().any(|mount| mount.target == target && mount.has_name(&key.name))
                && record.ties_to_node()
                && state.is_current_data(key)
        });
        copies.map(|(key, _)| key).collect()
    }

    /// Whether a member with the data at a path is healthy, or is the primary.
    fn is_served(&self, target: &str) -> bool {
        self.store.containers.of_project(&self.key.project).any(|container| {
            container.one_off.is_none()
                && (container.is_healthy() || container.is_primary())
                && responds(self.store, container.node)
                && self
                    .mounts_of(container)
                    .any(|mount| mount.target == target && self.has_data(container, mount))
        })
    }

    /// Whether a member with the data at a path may become healthy without a person's help.
    fn may_be_served(&self, target: &str, now: Now) -> bool {
        let mut copies = self.copies(target);
        copies.retain(|key| {
            self.store.is_alive(key.node) && self.store.state.data_loss(key).is_none()
        });
        let group = group_of(self.store, &self.key.project, &self.key.group, now);
        let mut hopeful = group
            .members
            .iter()
            .filter(|member| member.is_wanted && member.absence != Some(Absence::Unhealthy));
        hopeful.any(|member| {
            let mut mounts = self
                .mounts
                .iter()
                .filter(|mount| *mount.service == member.id.service && mount.target == target);
            mounts.any(|mount| {
                copies.iter().any(|key| {
                    key.name == mount.name_for(member.id.slot)
                        && (member.nodes.is_empty() || member.nodes.contains(&key.node))
                })
            })
        })
    }
}
