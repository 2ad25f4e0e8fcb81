//! Rules out the nodes that lack the files at a [path that a service reads](super::read_paths).

use super::{
    node_capacity::PlacementContext,
    node_info::{NodeInfo, RuntimeAvailability, Schedulability},
    read_paths::ReadPath,
    rejection::Rejection,
    request::PlacementRequest,
};

impl<'a> PlacementContext<'a> {
    /// A rejection if a node lacks the files at a path that a service reads, while another node may have them.
    pub(super) fn missing_files(
        &self,
        request: &PlacementRequest<'a>,
        index: usize,
    ) -> Option<Rejection> {
        let node = &self.node_table.entries()[index].node_info;
        let mut lacking = request.rules.read_paths.iter().filter(|path| path.rules_out(node));
        lacking.find_map(|path| self.files_elsewhere(path))
    }

    fn files_elsewhere(&self, path: &ReadPath) -> Option<Rejection> {
        /// The number of nodes that a rejection names.
        const NAMED_MAX: usize = 3;
        let rejection = |nodes: Vec<&NodeInfo>, is_certain| Rejection::MissingFiles {
            path: path.path.clone(),
            nodes: nodes.iter().map(|node| (node.name.clone(), node.schedulability)).collect(),
            is_certain,
        };

        let holders = self.node_table.nodes_with_data_or_image(&path.filled);
        let holders: Vec<&NodeInfo> = holders.take(NAMED_MAX).collect();
        if !holders.is_empty() {
            return Some(rejection(holders, true));
        }

        let nodes = self.node_table.entries().iter().map(|entry| &entry.node_info);
        let silent = nodes
            .filter(|node| node.runtime != RuntimeAvailability::None && !path.is_lacking_on(node));
        let mut silent: Vec<&NodeInfo> = silent.collect();
        silent.sort_by_key(|node| node.schedulability == Schedulability::Dead);
        silent.truncate(NAMED_MAX);
        (!silent.is_empty()).then(|| rejection(silent, false))
    }
}
