//! The part of a deployment's plan that is about data: what starts empty, is left behind or mounted elsewhere, is lost,
//! gets a second writer, or is protected differently.

use std::collections::BTreeSet;

use fizz_cluster::state::{DataKey, DataKind, DataRecord, DesiredState};
use fizz_model::{
    ServiceName,
    spec::{MountKind, ProjectSpec},
};

use super::{
    planner::{PlannedServices, Planner},
    protection::protection_changes,
    remounts::describe_place,
    sharing::sharing_changes,
};
use crate::{
    DataChange, DataEffect,
    data::{
        anonymous::anonymous_volumes,
        loss::{describe_data, explain_loss},
    },
    store::Store,
};

/// What a deployment does to data.
pub(crate) fn data_changes(store: &Store, planned: &PlannedServices<'_>) -> Vec<DataChange> {
    let planner = Planner::new(store, planned);
    let left_behind = planner.left_behind();
    let is_any_left_behind = left_behind.iter().any(|it| it.effect == DataEffect::LeftBehind);
    let mut changes = planner.starting_empty(is_any_left_behind);
    changes.extend(left_behind);
    changes.extend(planner.remounted());
    changes.extend(planner.second_writers());
    changes.extend(planner.lost());
    changes.extend(planner.anonymous());
    changes.extend(planner.protection());
    changes.extend(sharing_changes(store, planned.project));
    changes
}

impl Planner<'_> {
    fn change(
        &self,
        effect: DataEffect,
        key: &DataKey,
        record: &DataRecord,
        cause: &str,
    ) -> DataChange {
        let node = self.store.state.node_name(key.node);
        DataChange {
            effect,
            subject: describe_data(&key.name, &record.kind),
            message: format!("{cause}; it stays on {node}"),
            last_backup: record.backup.last_success,
        }
    }

    fn left_behind(&self) -> Vec<DataChange> {
        let PlannedServices { project, applied, .. } = *self.planned;
        let is_deployed = self.store.projects.get(&project.name).is_some();
        let own = self.used_data().filter(|(key, record)| {
            record.project == project.name && self.store.state.data_loss(key).is_none()
        });
        let mut changes: Vec<DataChange> = vec![];
        for (key, record) in own {
            let mounts = self.mounts.get(&key.name).map_or(&[][..], Vec::as_slice);
            let is_removed = |service: &ServiceName| {
                self.planned.is_removed(service)
                    || !(is_deployed || project.services.contains_key(service))
            };
            let leaving = record.services.iter().filter(|service| {
                if applied.contains(*service) {
                    !mounts.iter().any(|(user, _)| user == *service)
                } else {
                    mounts.is_empty() && is_removed(service)
                }
            });
            if let Some(services) = list(leaving) {
                let cause = format!("no longer used by {services}");
                changes.push(self.change(DataEffect::LeftBehind, key, record, &cause));
            }
        }
        changes.extend(self.anonymous_left_behind());
        if !is_deployed && self.planned.sees_other_projects {
            changes
                .extend(self.used_data().filter_map(|(key, record)| self.of_namesake(key, record)));
        }
        changes
    }

    fn remounted(&self) -> Vec<DataChange> {
        let changes = self.remounts().into_iter().map(|remount| DataChange {
            effect: DataEffect::LeftBehind,
            subject: describe_data(&remount.key.name, &remount.record.kind),
            message: format!(
                "is mounted at {} instead of {}; {} starts empty unless it looks for its data there",
                describe_place(&remount.to),
                describe_place(&remount.from),
                remount.service.name
            ),
            last_backup: remount.record.backup.last_success,
        });
        let mut changes: Vec<DataChange> = changes.collect();
        // Several nodes may have data of the name.
        changes.dedup_by(|a, b| a.subject == b.subject && a.message == b.message);
        changes
    }

    fn anonymous_left_behind(&self) -> Vec<DataChange> {
        let PlannedServices { applied, removed, .. } = *self.planned;
        let mut changes = vec![];
        for service in applied.iter().chain(removed.iter().map(|key| &key.service)) {
            for volume in anonymous_volumes(self.store, &self.planned.key(service)) {
                if volume.record.is_needed()
                    && let DataKind::AnonymousVolume { target, .. } = &volume.record.kind
                    && !self.keeps_anonymous_volume(service, target)
                {
                    let cause = format!("no longer used by {service}");
                    changes.push(self.change(
                        DataEffect::LeftBehind,
                        volume.key,
                        volume.record,
                        &cause,
                    ));
                }
            }
        }
        changes
    }

    fn keeps_anonymous_volume(&self, service: &ServiceName, target: &str) -> bool {
        if self.planned.renews_volumes || self.planned.is_removed(service) {
            return false;
        }
        let Some(spec) = self.planned.project.services.get(service) else { return false };
        let mut mounts = spec.container.mounts.iter().filter(|mount| mount.target == target);
        mounts.all(|mount| is_anonymous(&mount.kind))
    }

    /// The line for a volume of another project with the same services and volumes. A project is named after its folder,
    /// so that is how a project looks that was deployed from another folder before.
    fn of_namesake(&self, key: &DataKey, record: &DataRecord) -> Option<DataChange> {
        let project = self.planned.project;
        if record.project == project.name {
            return None;
        }
        let volume =
            project.volumes.get(key.name.strip_prefix(&format!("{}_", record.project))?)?;
        let mounts = self.mounts.get(&volume.name)?;
        let other = self.store.projects.get(&record.project).map(|parsed| &parsed.spec.services);
        let is_alike = mounts.iter().any(|(service, _)| record.services.contains(service))
            && other.is_none_or(|services| services.keys().eq(project.services.keys()));
        if !is_alike || !self.is_new(&volume.name) {
            return None;
        }
        let cause = format!(
            "belongs to project {0}, which has the same services; if that is this project, use `-p {0}`",
            record.project
        );
        // A second copy of a project under a name of its own, such as one for staging, is meant to start empty.
        let effect = if self.planned.has_name_of_folder {
            DataEffect::LeftBehind
        } else {
            DataEffect::Namesake
        };
        Some(self.change(effect, key, record, &cause))
    }

    /// The new data of services that have used data, or all new data if other data is left behind.
    fn starting_empty(&self, is_any_left_behind: bool) -> Vec<DataChange> {
        let own =
            self.used_data().filter(|(_, record)| record.project == self.planned.project.name);
        let with_data: BTreeSet<&ServiceName> =
            own.flat_map(|(_, record)| &record.services).collect();
        let new = self.mounts.iter().filter(|(name, _)| self.is_new(name));
        let changes = new.filter_map(|(name, mounts)| {
            let (_, data) = mounts.iter().find(|(service, data)| {
                data.is_recorded() && (is_any_left_behind || with_data.contains(service))
            })?;
            let services = list(mounts.iter().map(|(service, _)| service))?;
            let message = if data.kind == DataKind::Path {
                format!("new for {services}; it is created empty if it does not exist")
            } else {
                format!("new and empty, for {services}")
            };
            let subject = describe_data(name, &data.kind);
            Some(DataChange {
                effect: DataEffect::StartsEmpty,
                subject,
                message,
                last_backup: None,
            })
        });
        changes.collect()
    }

    /// The data that a service begins to write to, while a service of another project does so, too.
    fn second_writers(&self) -> impl Iterator<Item = DataChange> {
        let project = self.planned.project;
        self.mounts.iter().filter_map(move |(name, mounts)| {
            let users = self.users.of(name);
            let (service, data) = mounts.iter().find(|(service, data)| {
                let key = self.planned.key(service);
                data.is_written
                    && !data.is_disposable
                    && !users.iter().any(|(user, _)| *user == key)
            })?;
            let (other, _) = users.iter().find(|(user, data)| {
                let record = self.store.state.services().get(user);
                data.is_written
                    && record.is_some_and(|record| record.desired_state == DesiredState::Run)
                    && user.project != project.name
            })?;
            let message = format!("{service} and {other} will both write to it");
            let subject = describe_data(name, &data.kind);
            Some(DataChange {
                effect: DataEffect::SecondWriter,
                subject,
                message,
                last_backup: None,
            })
        })
    }

    fn lost(&self) -> impl Iterator<Item = DataChange> {
        let state = &self.store.state;
        let needed = self
            .mounts
            .iter()
            .filter(|(_, mounts)| mounts.iter().any(|(_, data)| data.is_recorded()));
        needed.flat_map(|(name, _)| state.data_named(name)).filter_map(|(key, record)| {
            Some(DataChange {
                effect: DataEffect::Lost,
                message: format!("lost: {}", explain_loss(state, key)?),
                subject: describe_data(&key.name, &record.kind),
                last_backup: record.backup.last_success,
            })
        })
    }

    fn protection(&self) -> Vec<DataChange> {
        let PlannedServices { project, applied, .. } = *self.planned;
        let Some(parsed) = self.store.projects.get(&project.name) else { return vec![] };
        let deployed: &ProjectSpec = &parsed.spec;
        let kept =
            deployed.services.values().map(|spec| (deployed, &**spec)).filter(|(_, spec)| {
                !applied.contains(&spec.name) && !self.planned.is_removed(&spec.name)
            });
        let services = kept.chain(self.planned.specs().map(|spec| (project, spec)));
        protection_changes(deployed, project, services)
    }

    /// The anonymous volumes in the file of services that are new in a cluster.
    fn anonymous(&self) -> impl Iterator<Item = DataChange> {
        let new = self.planned.specs().filter(|spec| {
            self.store.cluster.is_joined()
                && !spec.deploy.mode.is_job()
                && self.store.state.services().get(&self.planned.key(&spec.name)).is_none()
        });
        new.flat_map(|spec| {
            let mounts = spec.container.mounts.iter();
            let anonymous =
                mounts.filter(|mount| is_anonymous(&mount.kind) && !spec.x_fizz.is_disposable(&mount.target));
            anonymous.map(|mount| DataChange {
                effect: DataEffect::Anonymous,
                subject: format!("anonymous volume at {}", mount.target),
                message: format!(
                    "ties {} to its node once it has data, and can't move; give it a name, or mark it with `x-fizz.disposable`",
                    spec.name
                ),
                last_backup: None,
            })
        })
    }
}

fn is_anonymous(mount: &MountKind) -> bool {
    matches!(mount, MountKind::Volume { name: None, .. })
}

/// Names with commas between them. `None` if there are none.
fn list<'a>(services: impl Iterator<Item = &'a ServiceName>) -> Option<String> {
    let names: Vec<&str> = services.map(ServiceName::as_str).collect();
    (!names.is_empty()).then(|| names.join(", "))
}
