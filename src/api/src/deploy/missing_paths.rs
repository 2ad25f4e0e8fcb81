//! Finds the read-only paths of a deployment that no node is known to have. A client on another machine may have files there.

use std::{collections::BTreeSet, io::ErrorKind, time::Duration};

use fizz_model::{
    PathContent,
    spec::{ProjectSpec, ServiceSpec},
};
use fizz_scheduler::{paths_read_by, paths_written_in};

use crate::app::App;

/// How long a disk or a file server may take to answer.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// The paths that do not exist on this node, and that no other node advertises. Those of a service that chooses its nodes are
/// left out, and so are those that the deployed project reads, as a node that was not asked may have them.
pub(super) async fn find(app: &App, project: &ProjectSpec) -> Vec<String> {
    let view = app.backend.view();
    let mut paths = read_paths(project, |spec| !chooses_nodes(spec));
    if let Some(deployed) = view.projects.get(&project.name) {
        paths = &paths - &read_paths(deployed, |_| true);
    }

    let mut missing = vec![];
    for path in paths {
        let filled = PathContent::Filled.at(&path);
        let is_advertised = view.state.members().any(|(_, node)| {
            node.local_resources.contains(&filled) || node.local_resources.contains(&path)
        });
        let found = tokio::time::timeout(DISK_TIMEOUT, tokio::fs::metadata(&path)).await;
        if !is_advertised && matches!(found, Ok(Err(error)) if error.kind() == ErrorKind::NotFound)
        {
            missing.push(path);
        }
    }
    missing
}

fn read_paths(
    project: &ProjectSpec,
    is_selected: impl Fn(&ServiceSpec) -> bool,
) -> BTreeSet<String> {
    let written = paths_written_in(project);
    let selected = project.services.values().filter(|spec| is_selected(spec));
    selected.flat_map(|spec| paths_read_by(spec, project, &written)).collect()
}

fn chooses_nodes(spec: &ServiceSpec) -> bool {
    !spec.deploy.placement.constraints.is_empty()
        || !spec.x_fizz.nodes.is_empty()
        || !spec.x_fizz.node_labels.is_empty()
}
