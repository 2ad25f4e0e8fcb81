//! The daemon's part in the mounts of a source: it tells the loader what runs, and stores the file sets that the loader
//! has found.

use std::{collections::BTreeSet, io};

use fizz_client::project::{FileSet, MountRules};
use fizz_cluster::state::{FILE_SETS, SourceRecord};
use fizz_model::{
    ProjectName,
    spec::{MountKind, ProjectSpec},
};
use fizz_node::{NodeView, sources::Provenance};
use fizz_registry::HeldArtifact;

use super::{Delivery, export::SharedRoot, failure::Failure};
use crate::{file_sets::store_set, tasks};

/// The rules for the next version of a project, without its stored files.
pub(super) fn mount_rules(
    view: &NodeView,
    project: &ProjectName,
    source: &SourceRecord,
) -> MountRules {
    let mut rules = MountRules {
        is_source: true,
        has_file_sets: view.state.supports(FILE_SETS).is_ok(),
        may_keep_data: source.is_trusted || source.rights.data,
        ..MountRules::default()
    };
    let Some(running) = view.projects.get(project) else { return rules };
    for mount in running.services.values().flat_map(|service| &service.container.mounts) {
        if let MountKind::Bind(bind) = &mount.kind
            && bind.create_host_path
        {
            rules.optional_paths.insert(bind.source.clone());
        }
    }
    if let Some(provenance) =
        view.state.deployments().get(project).and_then(|it| Provenance::of(&it.model))
    {
        rules.frozen = provenance.read_only_mounts.unwrap_or_else(|| sent_mounts(running));
    }
    rules
}

/// The services and targets at which the containers of a project get read-only files.
fn sent_mounts(project: &ProjectSpec) -> BTreeSet<(String, String)> {
    let mut sent = BTreeSet::new();
    for (name, service) in &project.services {
        let container = &service.container;
        sent.extend(container.configs.iter().map(|file| (name.to_string(), file.target.clone())));
        for mount in &container.mounts {
            let key = (name.to_string(), mount.target.clone());
            match &mount.kind {
                // It stands for a directory whose files are configs.
                MountKind::Tmpfs { .. } => sent.insert(key),
                // The files that are copied into data have a config with the same target.
                MountKind::Bind(_) | MountKind::Volume { .. } | MountKind::Image { .. } => {
                    sent.remove(&key)
                }
            };
        }
    }
    sent
}

impl Delivery {
    /// Puts sets into this node's store, where they stay at least until the result is dropped.
    pub(super) async fn store_sets(
        &self,
        root: &SharedRoot,
        sets: Vec<FileSet>,
    ) -> Result<Vec<HeldArtifact>, Failure> {
        let store = self.store.clone();
        let root = SharedRoot::clone(root);
        let stored = tasks::blocking(move || -> io::Result<Vec<HeldArtifact>> {
            let root = root.get().ok_or(io::ErrorKind::NotFound)?;
            sets.iter().map(|set| store_set(&store, &root.path, set)).collect()
        });
        let stored = stored.await.unwrap_or_else(|error| Err(error.into()));
        stored
            .map_err(|error| Failure::Temporary(format!("can't store the mounted files: {error}")))
    }
}

#[cfg(test)]
mod tests {
    use fizz_compose::{decode::stored_project, json::to_tree, problem::Problems};
    use serde_json::json;

    use super::*;

    #[test]
    fn data_that_tracked_files_are_copied_into_does_not_count_as_sent() {
        let model = json!({
            "name": "shop",
            "services": {"web": {
                "image": "web",
                "configs": [{"source": "files", "target": "/app.ini"}, {"source": "files", "target": "/uploads"}],
                "volumes": [{"type": "bind", "source": "/srv/uploads", "target": "/uploads"}],
            }},
            "configs": {"files": {"name": "files", "content": "on"}},
        });
        let project = stored_project(&to_tree(&model), &mut Problems::default()).unwrap();
        assert_eq!(sent_mounts(&project), [("web".to_owned(), "/app.ini".to_owned())].into());
    }
}
