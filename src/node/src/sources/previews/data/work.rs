//! What a node does for its part of a copy. It follows from the origin's present definition, which may have changed since the
//! copy was requested.

use fizz_cluster::state::PreviewCopyKey;
use fizz_compose::host_paths::is_below;
use fizz_model::{ObservedContainer, ProjectName, ServiceKey, Slot, WallTime};

use super::{CopyObstacle, pending_part, writers::writers_of};
use crate::{NodeView, data::records::data_key};

/// This node's part of the copy for a preview.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyWork {
    /// The origin.
    pub origin: ProjectName,
    /// What to copy.
    pub parts: Vec<CopyPart>,
    /// Who may write to those of the parts that are no standby copies.
    pub writers: Vec<DataWriter>,
}

/// A volume or path to copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyPart {
    /// Its name or path.
    pub source: String,
    /// The name or path of its copy.
    pub target: String,
    /// The key of a volume in the Compose file.
    pub key: Option<String>,
    /// The time of this node's standby copy, if another node has the data itself.
    pub standby_copy: Option<WallTime>,
}

/// Containers that may write to some data, and are paused for the last pass of its copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataWriter {
    /// Their service.
    pub service: ServiceKey,
    /// The replica, if the data belongs to only one.
    pub replica: Option<Slot>,
}

impl DataWriter {
    /// All replicas of these services.
    #[must_use]
    pub fn all_of(services: &[ServiceKey]) -> Vec<Self> {
        services.iter().map(|service| Self { service: service.clone(), replica: None }).collect()
    }

    /// Whether a container is one of them. One of `fizz run` has the volumes of the first replica.
    #[must_use]
    pub fn includes(&self, container: &ObservedContainer) -> bool {
        self.service.project == container.project
            && self.service.service == container.service
            && self.replica.is_none_or(|slot| slot == container.slot.max(Slot(1)))
    }
}

impl NodeView {
    /// The previews for which this node is to copy data now, each with the time of the request, the oldest first.
    #[must_use]
    pub fn own_copies(&self) -> Vec<(WallTime, ProjectName)> {
        let keys = self.state.preview_copies().iter().map(|(key, _)| key);
        let due = keys.filter(|key| key.node == self.me).filter_map(|key| {
            let record = pending_part(&self.state, key)?;
            let is_due = !self.is_migrating(&record.origin.project);
            is_due.then(|| (record.requested, key.project.clone()))
        });
        let mut due: Vec<_> = due.collect();
        due.sort();
        due
    }

    /// This node's part of the copy for a preview. The error is text for users.
    pub fn copy_work(&self, preview: &ProjectName) -> Result<CopyWork, String> {
        let selection = self
            .select_data(preview)
            .map_err(|(CopyObstacle::Temporary(why) | CopyObstacle::Permanent(why))| why)?;
        let origin = selection.origin.name.clone();
        let key = PreviewCopyKey { project: preview.clone(), node: self.me };
        let record = pending_part(&self.state, &key).ok_or("the copy is no longer wanted")?;
        let (mut parts, mut writers) = (vec![], vec![]);
        for (source, target) in &record.data {
            let data = selection.data.iter().find(|it| it.has_name(source) && it.target == *target);
            let data =
                data.ok_or_else(|| format!("`{origin}` no longer lets `{source}` be copied"))?;
            self.require_own_name(preview, target)?;
            let standby_copy = self.own_standby_copy(source);
            if standby_copy.is_none() {
                if !self.can_copy(&data_key(source, self.me)) {
                    return Err(format!("`{source}` is no longer available on this node"));
                }
                let replica = data.replica_of(source);
                let services = self.writing_services(&data.name).into_iter();
                writers.extend(services.map(|service| DataWriter { service, replica }));
            }
            let key = data.volume.as_ref().map(|(key, _)| key.clone());
            parts.push(CopyPart {
                source: source.clone(),
                target: target.clone(),
                key,
                standby_copy,
            });
        }
        Ok(CopyWork { origin, parts, writers })
    }

    /// A copy replaces what has its name, so that must not be another project's.
    fn require_own_name(&self, preview: &ProjectName, target: &str) -> Result<(), String> {
        let is_mounted = self.mounted_data().iter().any(|name| is_below(name, target));
        let mut records = self.state.data_named(target);
        if is_mounted || records.any(|(_, record)| record.project != *preview) {
            return Err(format!("another project uses `{target}`, so it can't be replaced"));
        }
        Ok(())
    }

    fn own_standby_copy(&self, name: &str) -> Option<WallTime> {
        let volume = self.state.volume(name).filter(|volume| volume.owner != self.me)?;
        let mut copies = self.state.standby_copies(volume);
        copies.find(|copy| copy.holder == self.me).map(|copy| copy.time)
    }

    /// The services of all projects that may write to a volume, or at or below a path.
    fn writing_services(&self, name: &str) -> Vec<ServiceKey> {
        let mut keys = vec![];
        for project in self.projects.values() {
            let writers = writers_of(project, |data| is_below(data, name) || is_below(name, data));
            keys.extend(writers.into_iter().map(|writer| ServiceKey {
                project: project.name.clone(),
                service: writer.service.name.clone(),
            }));
        }
        keys
    }
}
