//! The part of a deployment's plan that is about data: what starts empty, is left behind, is lost, gets a second
//! writer, or is protected differently.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DataKey, DataKind, DataRecord, DesiredState};
use fizz_model::{
    ServiceKey, ServiceName, Slot,
    spec::{MountKind, ProjectSpec, ServiceSpec},
};
use fizz_scheduler::MountedData;

use super::{
    anonymous::anonymous_volumes,
    loss::{describe_data, explain_loss},
    protection::protection_changes,
    replica_volumes::{for_replicas, recorded_replicas},
    sharing::sharing_changes,
    users::{DataUsers, data_of},
};
use crate::{DataChange, DataEffect, store::Store};

/// The services that a deployment changes.
pub(crate) struct PlannedServices<'a> {
    /// The project as the user has written it.
    pub(crate) project: &'a ProjectSpec,
    /// The services that get their definition from it.
    pub(crate) applied: &'a BTreeSet<ServiceName>,
    /// The deployed services that are removed.
    pub(crate) removed: &'a [ServiceKey],
    /// Whether the applied services get new anonymous volumes.
    pub(crate) renews_volumes: bool,
    /// Whether the plan may name projects that share nothing with this one.
    pub(crate) sees_other_projects: bool,
    /// The volumes that nodes have, although they may have no records yet.
    pub(crate) existing: &'a BTreeSet<&'a str>,
}

/// What a deployment does to data.
pub(crate) fn data_changes(store: &Store, planned: &PlannedServices<'_>) -> Vec<DataChange> {
    let planner =
        Planner { store, planned, users: DataUsers::new(store), mounts: planned.mounts(store) };
    let left_behind = planner.left_behind();
    let mut changes = planner.starting_empty(!left_behind.is_empty());
    changes.extend(left_behind);
    changes.extend(planner.second_writers());
    changes.extend(planner.lost());
    changes.extend(planner.anonymous());
    changes.extend(planner.protection());
    changes.extend(sharing_changes(store, planned.project));
    changes
}

impl PlannedServices<'_> {
    fn specs(&self) -> impl Iterator<Item = &ServiceSpec> {
        self.applied.iter().filter_map(|name| self.project.services.get(name).map(AsRef::as_ref))
    }

    fn is_removed(&self, service: &ServiceName) -> bool {
        self.removed.iter().any(|key| key.service == *service)
    }

    fn key(&self, service: &ServiceName) -> ServiceKey {
        ServiceKey { project: self.project.name.clone(), service: service.clone() }
    }

    /// The applied services by the data that they mount.
    fn mounts(&self, store: &Store) -> BTreeMap<String, Vec<(ServiceName, MountedData)>> {
        let mut mounts: BTreeMap<String, Vec<_>> = BTreeMap::new();
        let slots = |volume: &str| {
            let mut slots = recorded_replicas(&store.state, volume);
            slots.insert(Slot(1));
            slots
        };
        for spec in self.specs() {
            let mounted = data_of(spec, self.project);
            for data in mounted.flat_map(|data| for_replicas(data, self.project, slots)) {
                mounts.entry(data.name.clone()).or_default().push((spec.name.clone(), data));
            }
        }
        mounts
    }
}

struct Planner<'a> {
    store: &'a Store,
    planned: &'a PlannedServices<'a>,
    /// The users of data before the deployment.
    users: DataUsers,
    mounts: BTreeMap<String, Vec<(ServiceName, MountedData)>>,
}

impl Planner<'_> {
    /// The used named volumes and paths of all projects.
    fn used_data(&self) -> impl Iterator<Item = (&DataKey, &DataRecord)> {
        let state = &self.store.state;
        let used = state.all_data().filter(|(key, record)| {
            record.ties_to_node() && record.service().is_none() && state.is_current_data(key)
        });
        used.map(|(key, record)| (key, &**record))
    }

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
            let leaving =
                record.services.iter().filter(|service| match applied.contains(*service) {
                    true => !mounts.iter().any(|(user, _)| user == *service),
                    false => mounts.is_empty() && is_removed(service),
                });
            if let Some(services) = list(leaving) {
                let cause = format!("no longer used by {services}");
                changes.push(self.change(DataEffect::LeftBehind, key, record, &cause));
            }
        }
        changes.extend(self.anonymous_left_behind());
        changes.extend(self.of_namesake().filter(|_| !is_deployed));
        changes
    }

    fn anonymous_left_behind(&self) -> impl Iterator<Item = DataChange> {
        let PlannedServices { project, applied, removed, renews_volumes, .. } = *self.planned;
        applied.iter().chain(removed.iter().map(|key| &key.service)).flat_map(move |service| {
            let volumes = anonymous_volumes(self.store, &self.planned.key(service));
            volumes.filter(|volume| volume.record.is_needed()).filter_map(move |volume| {
                let DataKind::AnonymousVolume { target, .. } = &volume.record.kind else {
                    return None;
                };
                let spec =
                    project.services.get(service).filter(|_| !self.planned.is_removed(service));
                let is_kept = spec.is_some_and(|spec| {
                    let mut mounts =
                        spec.container.mounts.iter().filter(|mount| mount.target == *target);
                    !renews_volumes && mounts.all(|mount| is_anonymous(&mount.kind))
                });
                let cause = format!("no longer used by {service}");
                (!is_kept)
                    .then(|| self.change(DataEffect::LeftBehind, volume.key, volume.record, &cause))
            })
        })
    }

    /// The volumes of another project with the same services and volumes. A project is named after its folder, so that
    /// is how a project looks that was deployed from another folder before.
    fn of_namesake(&self) -> impl Iterator<Item = DataChange> {
        let project = self.planned.project;
        self.used_data().filter(|(_, record)| self.planned.sees_other_projects && record.project != project.name).filter_map(|(key, record)| {
            let volume = project.volumes.get(key.name.strip_prefix(&format!("{}_", record.project))?)?;
            let mounts = self.mounts.get(&volume.name).filter(|_| self.is_new(&volume.name))?;
            let other = self.store.projects.get(&record.project).map(|parsed| &parsed.spec.services);
            let is_alike = mounts.iter().any(|(service, _)| record.services.contains(service))
                && other.is_none_or(|services| services.keys().eq(project.services.keys()));
            let cause = format!(
                "belongs to project {0}, which has the same services; if that is this project, use `-p {0}`",
                record.project
            );
            is_alike.then(|| self.change(DataEffect::LeftBehind, key, record, &cause))
        })
    }

    /// Whether no node is known to have data of a name, and no deployed service mounts it.
    fn is_new(&self, name: &str) -> bool {
        self.users.of(name).is_empty()
            && !self.planned.existing.contains(name)
            && !self.store.state.data_named(name).any(|(_, record)| record.is_needed())
            && self.store.node_cache.nodes_with_data_or_image(name).next().is_none()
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
            let message = match data.kind == DataKind::Path {
                true => format!("new for {services}; it is created empty if it does not exist"),
                false => format!("new and empty, for {services}"),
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

    /// The data that a service begins to write to, while a service that is not in the same file does so, too.
    fn second_writers(&self) -> impl Iterator<Item = DataChange> {
        let PlannedServices { project, removed, .. } = *self.planned;
        self.mounts.iter().filter_map(move |(name, mounts)| {
            let users = self.users.of(name);
            let (service, data) = mounts.iter().find(|(service, data)| {
                let key = self.planned.key(service);
                data.is_written && !data.is_disposable && !users.iter().any(|(user, _)| *user == key)
            })?;
            let (other, _) = users.iter().find(|(user, data)| {
                let is_own = user.project == project.name;
                let record = self.store.state.services().get(user);
                data.is_written
                    && record.is_some_and(|record| record.desired_state == DesiredState::Run)
                    && !(is_own && (project.services.contains_key(&user.service) || removed.contains(user)))
            })?;
            let message = match other.project == project.name {
                true => format!(
                    "{service} and the orphan {0} will both write to it; if {0} was renamed, use --remove-orphans",
                    other.service
                ),
                false => format!("{service} and {other} will both write to it"),
            };
            let subject = describe_data(name, &data.kind);
            Some(DataChange { effect: DataEffect::SecondWriter, subject, message, last_backup: None })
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
                    "{} starts without it if its node dies; give it a name, or mark it with `x-fizz.disposable`",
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
