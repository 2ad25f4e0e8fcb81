//! Which volumes have standby copies (`x-fizz.standby`). Their services are singletons.

use fizz_cluster::state::{ClusterState, EncodingVersion, Feature};
use fizz_model::{
    ServiceName,
    spec::{
        DeployMode, MountKind, ProjectSpec, StandbyCopySpec, VolumeSharing, is_node_local_volume,
    },
};

use crate::{FieldError, store::Store};

/// Older releases ignore `x-fizz.standby`, and would run its services on a node without a quorum.
pub(super) const STANDBY: Feature =
    Feature { name: "standby copies", encoding_version: EncodingVersion(6), first_release: "0.2" };

/// Errors for the standby copies of a project that could never be made.
pub(crate) fn standby_copy_errors(store: &Store, project: &ProjectSpec) -> Vec<FieldError> {
    let mut errors = vec![];
    for (key, volume) in project.volumes.iter().filter(|(_, it)| it.x_fizz.standby.is_some()) {
        let message = if let Err(error) = store.state.supports(STANDBY) {
            error.to_string()
        } else if !is_node_local_volume(volume.driver.as_deref(), &volume.driver_options) {
            "its data is not stored on a node, so no node can keep a standby copy".to_owned()
        } else if volume.x_fizz.sharing != Some(VolumeSharing::Shared)
            && let Some(service) = user_with_several_replicas(project, key)
        {
            format!(
                "service `{service}` has several replicas, and each may get a separate copy of this volume; use one \
                 replica, or `sharing: shared`"
            )
        } else {
            continue;
        };
        errors.push(FieldError::new(&["volumes", key, "x-fizz", "standby"], message));
    }
    errors
}

/// A service that mounts the volume with this key, and has several replicas.
fn user_with_several_replicas<'a>(project: &'a ProjectSpec, key: &str) -> Option<&'a ServiceName> {
    for service in project.services.values() {
        let is_single = matches!(
            service.deploy.mode,
            DeployMode::Replicated(0 | 1) | DeployMode::ReplicatedJob(_)
        );
        let is_user = service.container.mounts.iter().any(|mount| matches!(&mount.kind, MountKind::Volume { name: Some(name), .. } if name == key));
        if is_user && !is_single {
            return Some(&service.name);
        }
    }
    None
}

/// A warning for the standby copies of a project in a cluster that is too small for a failover.
#[must_use]
pub fn standby_copy_warning(state: &ClusterState, project: &ProjectSpec) -> Option<FieldError> {
    let (key, _) = project.volumes.iter().find(|(_, volume)| volume.x_fizz.standby.is_some())?;
    let consequence = match state.members().count() {
        0 | 1 => "no other node can keep a standby copy",
        2 => {
            "with two nodes a standby copy never takes over, and the volume's services stop when either node is down"
        }
        _ => return None,
    };
    let message =
        format!("{consequence}; standby copies need three nodes: add nodes with `fizz join`");
    Some(FieldError::new(&["volumes", key, "x-fizz", "standby"], message))
}

/// The volumes of all projects that are to have standby copies.
pub(crate) fn standby_specs(store: &Store) -> impl Iterator<Item = (&String, StandbyCopySpec)> {
    let projects =
        store.projects.with_singletons().iter().filter_map(|name| store.projects.get(name));
    let volumes = projects.flat_map(|parsed| parsed.spec.volumes.values());
    let specs = volumes.filter_map(|volume| Some((&volume.name, volume.x_fizz.standby?)));
    // The model keeps a volume whose services were removed, for as long as other services stay.
    specs.filter(|(name, _)| store.projects.is_needed(name))
}

/// The settings for volumes that must be on one node: the most copies and the shortest interval that any of its volumes
/// has.
pub(super) fn standby_spec_of(store: &Store, volumes: &[String]) -> Option<StandbyCopySpec> {
    let specs =
        standby_specs(store).filter(|(name, _)| volumes.contains(name)).map(|(_, spec)| spec);
    specs.reduce(|a, b| StandbyCopySpec {
        copies: a.copies.max(b.copies),
        every: a.every.min(b.every),
    })
}

/// Whether this node may have to take over a volume or overrule another node's takeover, so that it must know whether
/// it is part of a quorum.
pub(crate) fn takes_part_in_volume_failover(store: &Store) -> bool {
    store.state.volumes().any(|(_, record)| {
        let may_take_back = record.previous_owner == Some(store.me) && !record.has_stable_owner();
        // An owner without standby copies counts, too: if it lost track of its quorum after a takeover, its containers
        // would wait for the dead node a second time.
        let has_standby =
            || !record.standby.is_empty() || standby_spec_of(store, &record.group).is_some();
        record.standby.contains_key(&store.me)
            || ((record.owner == store.me || may_take_back) && has_standby())
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fizz_cluster::state::{Change, NodeRecord, WriterId};
    use fizz_model::{NodeId, NodeState, WallTime};
    use serde_json::{Value, json};

    use super::*;
    use crate::ParsedCompose;

    /// The warning for a volume in a cluster whose nodes are in these states.
    fn warning(volume: &Value, nodes: &[NodeState]) -> Option<String> {
        let model = json!({"name": "shop", "services": {"db": {"image": "db"}}, "volumes": {"data": volume}});
        let mut state = ClusterState::new(WriterId(1));
        for (id, node_state) in (1..).zip(nodes) {
            let name = format!("n{id}").parse().unwrap();
            let record = NodeRecord::without_machine_facts(name, *node_state, WallTime(0));
            assert!(
                !state
                    .write_change(Change::Node(NodeId(id), Some(Arc::new(record))), WallTime(1))
                    .is_empty()
            );
        }
        let warning = standby_copy_warning(&state, &ParsedCompose::parse(&model).unwrap().project)?;
        assert_eq!(warning.path, ["volumes", "data", "x-fizz", "standby"]);
        Some(warning.message)
    }

    #[test]
    fn standby_copies_get_a_warning_with_fewer_than_three_members() {
        use NodeState::{Alive, Dead, Left};
        let standby = json!({"name": "shop_data", "x-fizz": {"standby": {"copies": 1}}});
        assert!(warning(&standby, &[Alive]).unwrap().contains("no other node"));
        assert!(warning(&standby, &[Alive, Alive, Left]).unwrap().contains("with two nodes"));
        assert_eq!(warning(&standby, &[Alive, Alive, Dead]), None);
        assert_eq!(warning(&json!({"name": "shop_data"}), &[Alive]), None);
    }
}
