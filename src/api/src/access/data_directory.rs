//! The directory below which the right `data` allows mounts, and the checks of those mounts that need the cluster's state.
//! Each node checks them again (`fizz_storage::confined_mounts`).

use std::collections::BTreeSet;

use fizz_cluster::state::{ClusterState, DataCondition};
use fizz_compose::{
    host_paths::{is_below, paths_overlap},
    lexical,
    problem::Problems,
    tree::{Path, Position},
};
use fizz_model::{ProjectName, git::default_folder, spec::MountKind};
use fizz_node::NodeView;
use fizz_storage::confined_mounts::DIRECTORY_LABEL;
use serde_json::Value;

use crate::problem::{ApiError, ApiResult};

/// The directory of a project. Any client can choose the folder of a deployment, so only that of a source with the right
/// counts, which an administrator has named.
pub(crate) fn of(state: &ClusterState, project: &ProjectName) -> String {
    let default = default_folder(project.as_str());
    let source = state.sources().get(project).filter(|source| source.rights.data);
    let folder = source.map(|source| lexical::clean(&source.folder));
    folder.filter(|folder| !is_below(folder, &default)).unwrap_or(default)
}

/// The paths that the definition of a service mounts.
fn bind_sources(service: &Value) -> impl Iterator<Item = String> {
    let mounts = service["volumes"].as_array().into_iter().flatten();
    let binds = mounts.filter(|mount| mount["type"] == "bind");
    binds.filter_map(|mount| mount["source"].as_str().map(lexical::clean))
}

fn services(model: &Value) -> impl Iterator<Item = (&String, &Value)> {
    model["services"].as_object().into_iter().flatten()
}

/// Has the nodes keep the mounts of a service inside the directory.
pub(crate) fn label_service(service: &mut Value, directory: &str) -> ApiResult<()> {
    if bind_sources(service).next().is_none() {
        return Ok(());
    }
    let labels = &mut service["labels"];
    if !labels.is_null() && !labels.is_object() {
        return Err(ApiError::Invalid(vec!["labels: a canonical model has a mapping".to_owned()]));
    }
    labels[DIRECTORY_LABEL] = directory.into();
    Ok(())
}

/// Does that for all services of a model.
pub(crate) fn label_model(model: &mut Value, directory: &str) -> ApiResult<()> {
    let services = model.get_mut("services").and_then(Value::as_object_mut).into_iter().flatten();
    for (_, service) in services {
        label_service(service, directory)?;
    }
    Ok(())
}

/// Reports the mounts of a model that overlap with another project's, or that lie inside or around another path of their own
/// project. `deployed` has the models of the project's containers.
pub(crate) fn check_overlaps(
    view: &NodeView,
    project: &ProjectName,
    model: &Value,
    deployed: &[Value],
) -> Problems {
    let directory = of(&view.state, project);
    let all_services = deployed.iter().chain([model]).flat_map(services);
    let mut own: BTreeSet<String> = all_services.flat_map(|(_, it)| bind_sources(it)).collect();
    let mut foreign = mounts_of_others(view, project);
    for (key, record) in view.state.all_data() {
        if record.condition != DataCondition::Released {
            let paths = if record.project == *project { &mut own } else { &mut foreign };
            paths.insert(key.name.clone());
        }
    }
    // A trusted project may mount all of /srv, as a tool for backups does.
    foreign.retain(|path| is_below(path, &directory));
    let mut problems = Problems::default();
    for (name, service) in services(model) {
        for path in bind_sources(service).filter(|path| is_below(path, &directory)) {
            let nested = own.iter().find(|other| **other != path && paths_overlap(other, &path));
            let why = if foreign.iter().any(|other| paths_overlap(other, &path)) {
                format!("another project uses {path}; use another path")
            } else if let Some(other) = nested {
                format!(
                    "{path} overlaps with the project's {other}, so a container could replace one with a symbolic link; \
                     use paths beside each other"
                )
            } else {
                continue;
            };
            problems.error(
                Position::default(),
                Path::default().key("services").key(name).key("volumes"),
                format!("reaches outside the project: {why}, or ask for `--trusted`"),
            );
        }
    }
    problems
}

/// Reports the paths that a rollback would bring back from a trusted deployment. The nodes would not add them to their lists,
/// as such a service has no label.
pub(crate) fn check_unlabelled(model: &Value, deployed: &[Value]) -> Problems {
    let mounted: BTreeSet<String> =
        deployed.iter().flat_map(services).flat_map(|(_, it)| bind_sources(it)).collect();
    let mut problems = Problems::default();
    for (name, service) in services(model) {
        if service["labels"][DIRECTORY_LABEL].is_null()
            && let Some(path) = bind_sources(service).find(|path| !mounted.contains(path))
        {
            problems.error(
                Position::default(),
                Path::default().key("services").key(name).key("volumes"),
                format!("only a trusted deployment has mounted {path}; deploy the files of that version again"),
            );
        }
    }
    problems
}

fn mounts_of_others(view: &NodeView, project: &ProjectName) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for (_, other) in view.projects.iter().filter(|(name, _)| *name != project) {
        for mount in other.services.values().flat_map(|service| &service.container.mounts) {
            if let MountKind::Bind(bind) = &mount.kind {
                paths.insert(lexical::clean(&bind.source));
            }
        }
    }
    paths
}
