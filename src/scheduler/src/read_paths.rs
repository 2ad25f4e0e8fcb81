//! Host paths that services only read, and that are not sent with the deployment. A runtime creates such a path empty
//! where it is missing, so a service runs only on the nodes that have files there, unless no node has any.
//!
//! A node advertises the paths that it lacks. It advertises one that it has only while another node lacks it, so a path
//! that all nodes have costs no write. A node that has not looked yet is eligible: it looks before it creates a container.

use std::collections::BTreeSet;

use fizz_compose::host_paths::paths_overlap;
use fizz_model::{
    PathContent,
    spec::{ProjectSpec, ServiceSpec},
};

use super::{local_resources::data_mounts, node_info::NodeInfo};

/// A path that a service only reads, with the strings that nodes advertise for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ReadPath {
    pub(super) path: String,
    missing: String,
    empty: String,
    pub(super) filled: String,
    /// A global service reads what each node has of its own, such as its logs, which may be nothing yet.
    may_be_empty: bool,
}

impl ReadPath {
    /// The paths of a service. `written` are the [`paths_written_in`] its project.
    pub(super) fn all_of(
        spec: &ServiceSpec,
        project: &ProjectSpec,
        written: &BTreeSet<String>,
    ) -> Vec<Self> {
        let paths = paths_read_by(spec, project, written).into_iter().map(|path| Self {
            missing: PathContent::Missing.at(&path),
            empty: PathContent::Empty.at(&path),
            filled: PathContent::Filled.at(&path),
            may_be_empty: spec.deploy.mode.is_global(),
            path,
        });
        paths.collect()
    }

    /// Whether a node advertises that it has no files there.
    pub(super) fn is_lacking_on(&self, node: &NodeInfo) -> bool {
        node.local_resources.contains(&self.missing) || node.local_resources.contains(&self.empty)
    }

    /// Whether the service would lack files on a node, if any node has some.
    pub(super) fn rules_out(&self, node: &NodeInfo) -> bool {
        if self.may_be_empty {
            node.local_resources.contains(&self.missing)
        } else {
            self.is_lacking_on(node)
        }
    }

    /// Whether an advertised string is about this path.
    pub(super) fn is_among(&self, resources: &BTreeSet<String>) -> bool {
        [&self.missing, &self.empty, &self.filled].into_iter().any(|text| resources.contains(text))
    }
}

/// The paths that any service of a project writes to.
#[must_use]
pub fn paths_written_in(project: &ProjectSpec) -> BTreeSet<String> {
    let mounts = project.services.values().flat_map(|service| data_mounts(service, project));
    mounts.filter(|(_, is_written)| *is_written).map(|(path, _)| path).collect()
}

/// The paths of a service that its project only reads. `written` are the [`paths_written_in`] that project.
#[must_use]
pub fn paths_read_by(
    spec: &ServiceSpec,
    project: &ProjectSpec,
    written: &BTreeSet<String>,
) -> BTreeSet<String> {
    let paths = data_mounts(spec, project).map(|(path, _)| path);
    paths.filter(|path| !written.iter().any(|other| paths_overlap(other, path))).collect()
}
