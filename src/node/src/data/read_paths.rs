//! Tells the daemon which host paths services only read, and what the other nodes have there. The scheduler's module
//! `read_paths` has the rule.

use std::collections::BTreeSet;

use fizz_cluster::state::{DATA_TIES, NodeRecord};
use fizz_model::PathContent;
use fizz_scheduler::{RuntimeAvailability, paths_read_by, paths_written_in};

use crate::{NodeView, host::container_runtime::availability_of};

impl NodeView {
    /// Whether this node has others to tell about its read-only paths and the volumes of its plugins.
    #[must_use]
    pub fn advertises_data_ties(&self) -> bool {
        self.state.members().nth(1).is_some() && self.state.supports(DATA_TIES).is_ok()
    }

    /// The paths that deployed services only read, if nodes tell each other what they have there.
    #[must_use]
    pub fn read_paths(&self) -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        if !self.advertises_data_ties() {
            return paths;
        }
        for project in self.projects.values() {
            let written = paths_written_in(project);
            for spec in project.services.values() {
                paths.extend(paths_read_by(spec, project, &written));
            }
        }
        paths
    }

    /// Whether another node advertises that it has no files at a path.
    #[must_use]
    pub fn is_lacking_elsewhere(&self, path: &str) -> bool {
        self.other_nodes_lack(path).any(|is_lacking| is_lacking)
    }

    /// Whether another node has files at a path, or has not looked yet.
    #[must_use]
    pub fn may_be_filled_elsewhere(&self, path: &str) -> bool {
        self.other_nodes_lack(path).any(|is_lacking| !is_lacking)
    }

    /// For each other node that runs containers, whether it advertises that it has no files at a path.
    fn other_nodes_lack(&self, path: &str) -> impl Iterator<Item = bool> {
        let texts = [PathContent::Missing, PathContent::Empty].map(|content| content.at(path));
        let runs_containers =
            |node: &NodeRecord| availability_of(node) != RuntimeAvailability::None;
        let others =
            self.state.members().filter(move |(id, node)| *id != self.me && runs_containers(node));
        others.map(move |(_, node)| texts.iter().any(|text| node.local_resources.contains(text)))
    }
}
