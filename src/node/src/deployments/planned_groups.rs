//! The services of a planned deployment that must share a node.

use std::borrow::Cow;

use fizz_model::ServiceName;

use crate::{projects::parsed_project::ParsedProject, store::Store};

/// The groups of services in a planned deployment that must share a node. Services with the same data path are in
/// one group, unless the path is on a network file system or the services already run on different nodes.
pub(crate) fn planned_colocation_groups<'a>(
    store: &Store,
    parsed: &'a ParsedProject,
) -> Cow<'a, [Vec<ServiceName>]> {
    let project = &parsed.spec.name;
    let current = store.projects.get(project);
    parsed.colocation_groups(|path, services| {
        let current_users = services.iter().filter(|service| {
            let rules = current.and_then(|parsed| parsed.rules.get(*service));
            rules.is_some_and(|rules| rules.paths().iter().any(|data_path| data_path == path))
        });
        let current_users: Vec<ServiceName> = current_users.cloned().collect();
        is_node_local(store, path) && store.containers.are_on_one_node(project, &current_users)
    })
}

/// Whether the data of a path belongs to one node: a node advertises it, or the path is not on a network file
/// system.
pub(crate) fn is_node_local(store: &Store, path: &str) -> bool {
    !store.host.advertised_inventory.is_shared(path)
        || store.node_cache.nodes_with_data_or_image(path).next().is_some()
}
