//! Decisions about backups of volumes and bind mounts: which exist, which nodes have their data, and when they are due.

use std::{collections::BTreeSet, fmt, str::FromStr};

use fizz_cluster::state::{ClusterState, DataRecord, EncodingVersion, Feature};
use fizz_compose::lexical;
use fizz_model::{
    NodeId, ProjectName, ScheduledTime, ServiceKey, Slot, WallTime,
    spec::{
        BackupCredential, BackupSpec, MountKind, ProjectSpec, S3Options, ServiceSpec, VolumeSpec,
        is_node_local_volume, replica_volume_name,
    },
};

use crate::{BaseView, FieldError, data::replica_volumes::recorded_replicas};

/// Fizz releases that do not read version 6 of the replicated state's encoding ignore `x-fizz.backup`, and would make
/// no backups.
const VOLUME_BACKUPS: Feature =
    Feature { name: "volume backups", encoding_version: EncodingVersion(6), first_release: "0.2" };

/// Releases that do not read version 7 refuse a project with the key `s3`.
const S3_OPTIONS: Feature = Feature {
    name: "S3 options for backups",
    encoding_version: EncodingVersion(7),
    first_release: "0.3",
};

/// The volume or path that is backed up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupSource {
    /// A volume, by its name in the runtime.
    Volume(String),
    /// An absolute, normalised path of a node.
    Path(String),
}

impl BackupSource {
    /// The name or path, as nodes advertise it.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Self::Volume(text) | Self::Path(text) => text,
        }
    }

    fn is_mounted_by(&self, service: &ServiceSpec, project: &ProjectSpec) -> bool {
        service.container.mounts.iter().any(|mount| match (&mount.kind, self) {
            (MountKind::Volume { name: Some(key), .. }, Self::Volume(name)) => {
                project.volumes.get(key).is_some_and(|volume| volume.has_name(name))
            }
            (MountKind::Bind(bind), Self::Path(path)) => lexical::clean(&bind.source) == *path,
            _ => false,
        })
    }

    /// The services of a project that mount it.
    pub fn services<'a>(&'a self, project: &'a ProjectSpec) -> impl Iterator<Item = ServiceKey> {
        let services = project.services.values();
        services.filter(|service| self.is_mounted_by(service, project)).map(|service| ServiceKey {
            project: project.name.clone(),
            service: service.name.clone(),
        })
    }

    /// The replica whose own volume it is.
    #[must_use]
    pub fn replica(&self, view: &BaseView) -> Option<Slot> {
        let mut volumes = view.projects.values().flat_map(|project| project.volumes.values());
        volumes.find_map(|volume| volume.replica_of(self.as_str()))
    }

    /// Whether the data is being moved to another node.
    #[must_use]
    pub fn is_moving(&self, view: &BaseView) -> bool {
        view.state.volume(self.as_str()).is_some_and(|record| !record.has_stable_owner())
    }

    /// The name of its records of data. A volume that binds a path is recorded as that path.
    #[must_use]
    pub fn record_name(&self, view: &BaseView) -> String {
        let volumes = view.projects.values().flat_map(|project| project.volumes.values());
        let mut own = volumes.filter(|volume| volume.name == self.as_str());
        own.find_map(|volume| volume.bind_source()).map_or_else(|| self.to_string(), lexical::clean)
    }

    /// The record of the data on a node.
    #[must_use]
    pub fn record<'a>(&self, view: &'a BaseView, node: NodeId) -> Option<&'a DataRecord> {
        view.state.data(&self.record_name(view), node).map(AsRef::as_ref)
    }

    /// The nodes that had the data, and on which it is lost. They need not be members.
    #[must_use]
    pub fn lost_on(&self, view: &BaseView) -> BTreeSet<NodeId> {
        let name = self.record_name(view);
        let keys = view.state.data_named(&name).map(|(key, _)| key);
        keys.filter(|key| view.state.data_loss(key).is_some()).map(|key| key.node).collect()
    }

    /// The members that have the data or have lost it, including dead ones. Of data that has moved, that is its owner.
    /// Otherwise it is the nodes with containers that mount the data, and those with a record of it. Nodes that only
    /// advertise the data count if there is no record and no such container on a living node, as their copy may be
    /// outdated.
    #[must_use]
    pub fn holders(&self, view: &BaseView) -> BTreeSet<NodeId> {
        let owner = view.state.volume(self.as_str()).map(|record| record.owner);
        if let Some(owner) = owner.filter(|owner| !view.state.has_left(*owner)) {
            return [owner].into();
        }
        let services: BTreeSet<ServiceKey> =
            view.projects.values().flat_map(|project| self.services(project)).collect();
        let replica = self.replica(view);
        let containers = view.state.containers().filter(|container| {
            container.runtime_id.is_some()
                && services.contains(&container.service)
                && replica.is_none_or(|slot| slot == container.slot)
                && !view.state.has_left(container.node)
        });
        let nodes: BTreeSet<NodeId> = containers.map(|container| container.node).collect();
        let name = self.record_name(view);
        let recorded = view.state.data_named(&name).filter(|(_, data)| data.is_needed());
        let recorded: Vec<NodeId> = recorded.map(|(key, _)| key.node).collect();
        if !recorded.is_empty() || nodes.iter().any(|node| !view.is_dead(*node)) {
            let is_member = |node: &NodeId| view.state.joined_node(*node).is_some();
            return recorded.into_iter().filter(is_member).chain(nodes).collect();
        }
        let advertising = view.state.nodes().iter().filter(|(id, node)| {
            node.local_resources.contains(self.as_str()) && !view.state.has_left(**id)
        });
        advertising.map(|(id, _)| *id).chain(nodes).collect()
    }
}

impl fmt::Display for BackupSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for BackupSource {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_name = text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c));
        if is_name {
            Ok(Self::Volume(text.to_owned()))
        } else if text.starts_with('/') && !text.chars().any(char::is_control) {
            Ok(Self::Path(lexical::clean(text)))
        } else {
            Err(format!("{text:?} is neither a volume name nor an absolute path"))
        }
    }
}

/// A backup that a Compose file asks for.
#[derive(Clone, Debug)]
pub struct ConfiguredBackup<'a> {
    /// The data.
    pub source: BackupSource,
    /// The project that has the backup and its secrets.
    pub project: &'a ProjectSpec,
    /// Its settings.
    pub spec: &'a BackupSpec,
    /// The path of the volume or of the service's mounts in the Compose model.
    place: Vec<&'a str>,
}

impl<'a> ConfiguredBackup<'a> {
    /// The backups of all deployments.
    pub fn all(view: &'a BaseView) -> impl Iterator<Item = Self> {
        let is_removed = |name: &ProjectName| {
            view.state.deployments().get(name).is_none_or(|record| record.removal.is_some())
        };
        let projects = view.projects.values().filter(move |project| !is_removed(&project.name));
        let backups = projects.flat_map(|project| Self::of_project(project));
        backups.flat_map(|backup| backup.for_each_replica(&view.state))
    }

    /// The backup of the group's volume that a name stands for.
    #[must_use]
    #[doc(hidden)]
    pub fn of_group(view: &'a BaseView, name: &str) -> Option<Self> {
        let volume = view.group_volume(name)?;
        Self::of_project(volume.project).find(|backup| backup.source.as_str() == volume.spec.name)
    }

    /// The backup of each replica's volume, if each has its own. Otherwise this backup.
    fn for_each_replica(self, state: &ClusterState) -> Vec<Self> {
        let name = self.source.as_str();
        if !self.project.volume_named(name).is_some_and(VolumeSpec::is_per_replica) {
            return vec![self];
        }
        let names =
            recorded_replicas(state, name).into_iter().map(|slot| replica_volume_name(name, slot));
        names.map(|name| Self { source: BackupSource::Volume(name), ..self.clone() }).collect()
    }

    fn of_project(project: &'a ProjectSpec) -> impl Iterator<Item = Self> {
        let volumes = project.volumes.iter().filter_map(move |(key, volume)| {
            let source = BackupSource::Volume(volume.name.clone());
            let place = vec!["volumes", key];
            Some(Self { source, project, spec: volume.x_fizz.backup.as_ref()?, place })
        });
        let paths = project.services.values().flat_map(move |service| {
            service.x_fizz.bind_backups.iter().map(move |(path, spec)| Self {
                source: BackupSource::Path(lexical::clean(path)),
                project,
                spec,
                place: vec!["services", service.name.as_str(), "volumes"],
            })
        });
        volumes.chain(paths)
    }

    /// Whether the cron schedule has a time after `handled_until`, up to `now`. Several missed times cause one backup.
    #[must_use]
    pub fn is_due(&self, handled_until: WallTime, now: WallTime) -> bool {
        let after = ScheduledTime::from_time(handled_until);
        let schedule = self.spec.schedule.as_ref();
        let next = schedule.and_then(|schedule| schedule.next_after(&self.spec.time_zone, after));
        next.is_some_and(|tick| tick <= ScheduledTime::from_time(now))
    }

    /// Whether a scheduled backup of this data should have succeeded more than six hours ago. Data that has always been
    /// empty needs none.
    #[must_use]
    pub fn is_overdue(&self, view: &BaseView, data: &DataRecord, now: WallTime) -> bool {
        const GRACE_PERIOD_MS: u64 = 6 * 60 * 60 * 1000;
        let deployment = view.state.deployments().get(&self.project.name);
        let since = self.last_success(view, data).or(deployment.map(|record| record.updated));
        data.is_needed()
            && self.is_due(since.unwrap_or(now), WallTime(now.0.saturating_sub(GRACE_PERIOD_MS)))
    }
}

/// The data of a project whose backup needs the secret `name` of `fizz secret create` for a selected credential, if
/// there is any.
pub(crate) fn backup_using_secret(
    project: &ProjectSpec,
    name: &str,
    is_selected: impl Fn(BackupCredential) -> bool,
) -> Option<BackupSource> {
    let found = ConfiguredBackup::of_project(project).find(|backup| {
        let keys = backup.spec.secrets.iter().filter(|(credential, _)| is_selected(**credential));
        let mut secrets = keys.filter_map(|(_, key)| project.secrets.get(key));
        secrets.any(|secret| secret.external && secret.name == name)
    });
    found.map(|backup| backup.source)
}

/// Errors for the backups of a project that could never be made. `deployed` are all deployed projects.
pub(crate) fn backup_errors<'a>(
    state: &ClusterState,
    project: &'a ProjectSpec,
    deployed: impl Iterator<Item = &'a ProjectSpec>,
    has_external_secret: impl Fn(&str) -> bool,
) -> Vec<FieldError> {
    let backups: Vec<_> = ConfiguredBackup::of_project(project).collect();
    if backups.is_empty() {
        return Vec::new();
    }
    let others = deployed.filter(|other| other.name != project.name);
    let others: Vec<_> = others.flat_map(ConfiguredBackup::of_project).collect();
    let mut errors = vec![];
    for (index, backup) in backups.iter().enumerate() {
        let mut earlier = others.iter().chain(&backups[..index]);
        let other =
            earlier.find(|other| other.source == backup.source && other.spec != backup.spec);
        let is_remote = project.volumes.values().any(|volume| {
            volume.name == backup.source.as_str()
                && !is_node_local_volume(volume.driver.as_deref(), &volume.driver_options)
        });
        let missing_secret = (backup.spec.secrets.values())
            .filter_map(|key| project.secrets.get(key))
            .find(|secret| secret.external && !has_external_secret(&secret.name));
        let has_s3_options = *backup.spec.repository.s3_options() != S3Options::default();
        let feature = if has_s3_options { S3_OPTIONS } else { VOLUME_BACKUPS };
        let message = if let Err(error) = state.supports(feature) {
            error.to_string()
        } else if let Some(other) = other {
            let project = &other.project.name;
            let place = other.place.join(".");
            format!("`{}` has another backup in {place} of `{project}`; keep one", backup.source)
        } else if is_remote {
            "its data is not stored on a node; back it up on the server that stores it".to_owned()
        } else if let Some(secret) = missing_secret {
            let name = &secret.name;
            format!(
                "its backup needs the secret `{name}`; create it with `fizz secret create {name}`"
            )
        } else {
            continue;
        };
        errors.push(FieldError::new(&backup.place, message));
    }
    errors
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::projects::definition::decode_project;

    fn project(backup: &Value) -> fizz_model::spec::ExtendedProject {
        let mount = json!({
            "type": "bind", "source": "/srv//files/", "target": "/f", "x-fizz": {"backup": backup},
        });
        decode_project(&json!({
            "name": "shop",
            "services": {"db": {"image": "db", "volumes": [mount]}},
            "volumes": {"data": {"x-fizz": {"backup": backup}}},
            "secrets": {"word": {}},
        }))
        .unwrap()
    }

    #[test]
    fn a_backup_is_due_once_after_its_tick() {
        let backup = json!({"to": "/r", "schedule": "0 3 * * *", "secrets": {"password": "word"}});
        let project = project(&backup);
        let backups: Vec<_> = ConfiguredBackup::of_project(&project).collect();
        let sources: Vec<_> = backups.iter().map(|backup| backup.source.as_str()).collect();
        assert_eq!(sources, ["shop_data", "/srv/files"]);
        assert_eq!(backups[1].source.services(&project).count(), 1);
        let at = |minutes: u64| WallTime((20_000 * 24 * 60 + minutes) * 60_000);
        assert!(!backups[0].is_due(at(0), at(179)));
        assert!(backups[0].is_due(at(179), at(180)));
        assert!(!backups[0].is_due(at(180), at(181)));
        assert!(backups[0].is_due(at(180), at(9000)));
    }

    #[test]
    fn a_source_is_a_name_or_an_absolute_path() {
        assert_eq!("/a/../b/".parse(), Ok(BackupSource::Path("/b".to_owned())));
        for text in ["", "./data", "a/b", "-a", "/a\n"] {
            assert!(text.parse::<BackupSource>().is_err(), "{text}");
        }
    }
}
