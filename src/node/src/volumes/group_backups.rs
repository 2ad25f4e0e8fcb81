//! The members of a group have the same data, so one of them makes the scheduled backups to each repository.

use fizz_cluster::state::{ContainerRecord, DataRecord};
use fizz_model::{GroupName, NodeId, WallTime};

use super::backups::ConfiguredBackup;
use crate::NodeView;

impl ConfiguredBackup<'_> {
    /// Whether another member of its group makes the scheduled backups instead of the one on this node: the first that
    /// is healthy, or else the first whose node is alive.
    #[must_use]
    #[doc(hidden)]
    pub fn is_left_to_other_member(&self, view: &NodeView, node: NodeId) -> bool {
        let equivalents = self.equivalents(view);
        let members = view.state.containers().filter(|container| {
            !view.is_dead(container.node) && equivalents.iter().any(|it| it.is_of(view, container))
        });
        let chosen = members.min_by_key(|it| (!it.is_healthy(), &it.service, it.slot));
        chosen.is_some_and(|chosen| chosen.node != node || !self.is_of(view, chosen))
    }

    /// The time of the last backup of this data, or the time by which all data of another member of its group was backed
    /// up.
    #[must_use]
    #[doc(hidden)]
    pub fn last_success(&self, view: &NodeView, data: &DataRecord) -> Option<WallTime> {
        let equivalents = self.equivalents(view);
        let last_success = |backup: &ConfiguredBackup<'_>| {
            let name = backup.source.record_name(view);
            view.state.data_named(&name).filter_map(|(_, it)| it.backup.last_success).max()
        };
        let of_member = |member: &ContainerRecord| {
            equivalents.iter().filter(|it| it.is_of(view, member)).map(last_success).min()?
        };
        let members = view.state.containers().filter(|_| !equivalents.is_empty());
        members.filter_map(|it| of_member(it)).chain(data.backup.last_success).max()
    }

    /// The scheduled backups of the members of its group to the same repository, including itself. Empty without a group.
    fn equivalents<'v>(&self, view: &'v NodeView) -> Vec<ConfiguredBackup<'v>> {
        let Some(group) = self.group() else { return vec![] };
        let all = ConfiguredBackup::all(view).filter(|other| {
            other.project.name == self.project.name
                && other.spec.repository == self.spec.repository
                && other.spec.schedule.is_some()
                && other.group() == Some(group)
        });
        all.collect()
    }

    /// The group whose member has the data.
    fn group(&self) -> Option<&GroupName> {
        let mut users = self.source.services(self.project);
        users.find_map(|key| self.project.services.get(&key.service)?.x_fizz.group.as_ref())
    }

    /// Whether a container is the member that has the data.
    fn is_of(&self, view: &NodeView, container: &ContainerRecord) -> bool {
        let spec = self.project.services.get(&container.service.service);
        container.one_off.is_none()
            && spec.is_some_and(|spec| spec.x_fizz.group.is_some())
            && self.source.services(self.project).any(|key| key == container.service)
            && self.source.replica(view).is_none_or(|slot| slot == container.slot)
    }
}
