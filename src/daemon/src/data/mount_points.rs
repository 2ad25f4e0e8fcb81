//! The mount points that an engine creates in a volume or path, if a container mounts something else inside of it.
//!
//! They are not content. Only data that was never used is judged by this, so no used data becomes empty, and so lost.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

use fizz_cluster::state::{DataCondition, DataRecord};
use fizz_model::{NodeId, ProjectName, WallTime};
use fizz_runtime::{Runtime, RuntimeError};
use serde_json::Value;

/// What is known of the mount points in this node's data.
pub(super) struct MountPoints {
    runtime: Arc<dyn Runtime>,
    /// The mount points in each volume or path, relative to it. They stay after their containers are removed.
    known: BTreeMap<String, BTreeSet<PathBuf>>,
    /// The data that had other content, with the field `since` of its record. The record may not say so yet.
    used: BTreeMap<String, WallTime>,
}

impl MountPoints {
    pub(super) fn new(runtime: Arc<dyn Runtime>) -> Self {
        Self { runtime, known: BTreeMap::new(), used: BTreeMap::new() }
    }

    /// Whether some data has had no content so far, apart from mount points.
    pub(super) fn is_unused(&self, name: &str, record: &DataRecord) -> bool {
        !record.is_used
            && record.condition != DataCondition::Released
            && self.used.get(name) != Some(&record.since)
    }

    pub(super) fn mark_used(&mut self, name: &str, record: &DataRecord) {
        self.used.insert(name.to_owned(), record.since);
    }

    /// Whether all these paths in some data are known to be mount points.
    pub(super) fn contains_all(&self, name: &str, paths: &BTreeSet<PathBuf>) -> bool {
        self.known.get(name).is_some_and(|known| known.is_superset(paths))
    }

    /// Finds the mount points of a project's containers. It asks the runtime, as the node learns of a container only after
    /// its start, and does not know the volumes that an image declares.
    pub(super) async fn learn(
        &mut self,
        node: NodeId,
        project: &ProjectName,
    ) -> Result<(), RuntimeError> {
        let containers = self.runtime.list_containers(node).await?;
        for container in containers.into_iter().filter(|it| it.project == *project) {
            match self.runtime.inspect(&container.runtime_id).await {
                Ok(inspection) => add_nested_mounts(&inspection, &mut self.known),
                Err(error) if error.is_unavailable() => return Err(error),
                // The container was removed meanwhile.
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// Forgets all other data.
    pub(super) fn retain(&mut self, is_kept: impl Fn(&str) -> bool) {
        self.known.retain(|name, _| is_kept(name));
        self.used.retain(|name, _| is_kept(name));
    }
}

/// Adds the mount points that a container has inside of its other mounts.
fn add_nested_mounts(inspection: &Value, known: &mut BTreeMap<String, BTreeSet<PathBuf>>) {
    let mounts = mounts_of(inspection);
    for outer in &mounts {
        for inner in mounts.iter().filter(|inner| inner.target != outer.target) {
            if let Some(data) = outer.data
                && let Ok(path) = inner.target.strip_prefix(outer.target)
            {
                known.entry(data.to_owned()).or_default().insert(path.to_owned());
            }
        }
    }
}

/// A mount of a container.
struct Mount<'a> {
    /// The volume's name, or the path on the node.
    data: Option<&'a str>,
    /// The path in the container.
    target: &'a Path,
}

/// The mounts in the inspection of a container. Docker and Podman list `tmpfs` apart from the others, and containerd has
/// all but the names of volumes in its `spec`.
fn mounts_of(inspection: &Value) -> Vec<Mount<'_>> {
    let mut mounts = vec![];
    for mount in inspection["Mounts"].as_array().into_iter().flatten() {
        let name = mount["Name"].as_str().filter(|name| !name.is_empty());
        let data = name.or_else(|| mount["Source"].as_str());
        mounts
            .extend(mount["Destination"].as_str().map(|it| Mount { data, target: Path::new(it) }));
    }
    for mount in inspection["spec"]["mounts"].as_array().into_iter().flatten() {
        let data = mount["source"].as_str();
        mounts
            .extend(mount["destination"].as_str().map(|it| Mount { data, target: Path::new(it) }));
    }
    for (target, _) in inspection["HostConfig"]["Tmpfs"].as_object().into_iter().flatten() {
        mounts.push(Mount { data: None, target: Path::new(target) });
    }
    mounts
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn nested_mounts(inspection: &Value, data: &str) -> Vec<PathBuf> {
        let mut known = BTreeMap::new();
        add_nested_mounts(inspection, &mut known);
        known.remove(data).into_iter().flatten().collect()
    }

    #[test]
    fn volumes_files_and_tmpfs_inside_of_a_mount_are_its_mount_points() {
        let inspection = json!({
            "Mounts": [
                {"Name": "outer", "Source": "/volumes/outer", "Destination": "/db"},
                {"Name": "inner", "Source": "/volumes/inner", "Destination": "/db/18/data"},
                {"Source": "/srv/db.conf", "Destination": "/db/db.conf"},
                {"Source": "/srv/logs", "Destination": "/db2"},
            ],
            "HostConfig": {"Tmpfs": {"/db2/run": ""}},
        });
        assert_eq!(nested_mounts(&inspection, "outer"), ["18/data", "db.conf"].map(PathBuf::from));
        assert_eq!(nested_mounts(&inspection, "/srv/logs"), [PathBuf::from("run")]);
        assert!(nested_mounts(&inspection, "inner").is_empty());
    }

    #[test]
    fn the_mounts_of_containerd_are_read_from_its_spec() {
        let inspection = json!({
            "Mounts": [{"Name": "outer", "Destination": "/db"}],
            "spec": {"mounts": [
                {"source": "/volumes/outer", "destination": "/db"},
                {"source": "tmpfs", "destination": "/db/run"},
            ]},
        });
        assert_eq!(nested_mounts(&inspection, "outer"), [PathBuf::from("run")]);
    }
}
