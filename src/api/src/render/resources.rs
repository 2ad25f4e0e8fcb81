//! Converts the images and volumes of this node's container runtime to the API's types.

use fizz_cluster::state::DataKey;
use fizz_node::NodeView;
use fizz_registry::CLUSTER_IMAGE_PREFIX;
use fizz_runtime::{ImageInfo, VolumeInfo, labels};
use fizz_wire as wire;

/// An image, and the names of the containers that run it.
pub(crate) fn image(info: ImageInfo, containers: Vec<String>) -> wire::Image {
    let mut references = info.references;
    // The user's own names come before those that Fizz gives to the images that the cluster stores.
    references.sort_by_key(|name| name.starts_with(CLUSTER_IMAGE_PREFIX));
    wire::Image {
        id: info.id.to_string(),
        references,
        digests: info.digests,
        repositories: info.repositories,
        pulled_ms: info.tagged.map(|time| time.0),
        size_bytes: info.size_bytes,
        created_ms: info.created.0,
        platform: info.platform,
        containers,
    }
}

/// A volume of this node, with its standby copies (those on other nodes, for failover).
pub(crate) fn volume(view: &NodeView, info: VolumeInfo) -> wire::Volume {
    let key = DataKey { name: info.name.clone(), node: view.me };
    let data = view
        .state
        .data(&key.name, key.node)
        .and_then(|record| super::data::data(view, &key, record));
    // A project owns the volumes that it has taken over from Docker Compose or Swarm, and those that it has left behind.
    let owner = data.as_ref().filter(|data| match data.kind {
        wire::DataKind::Volume => labels::project_of(&info.labels) == Some(&data.project),
        wire::DataKind::AnonymousVolume => data.used && data.state == wire::DataState::Released,
        wire::DataKind::ExternalVolume | wire::DataKind::Path | wire::DataKind::Other(_) => false,
    });
    let resource = info
        .labels
        .get(labels::RESOURCE)
        .or_else(|| owner.and(info.labels.get(labels::COMPOSE_VOLUME)));
    wire::Volume {
        project: info.labels.get(labels::PROJECT).or(owner.map(|data| &data.project)).cloned(),
        resource: resource.cloned(),
        data,
        used_by: vec![],
        node: view.me.to_string(),
        node_name: view.name_of(view.me),
        standby: super::volumes::standby(view, &info.name, view.me),
        name: info.name,
        driver: info.driver,
        mountpoint: info.mountpoint,
        labels: info.labels,
        options: info.options,
        created_ms: info.created.map(|created| created.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(layer: Option<&str>, status: &str) -> Option<wire::LayerState> {
        let step = fizz_runtime::Progress {
            layer: layer.map(str::to_owned),
            status: status.to_owned(),
            current_bytes: None,
            total_bytes: None,
        };
        wire::Progress::from(step).layer_state
    }

    #[test]
    fn a_step_has_the_state_of_its_layer() {
        assert_eq!(state(Some("a"), "Downloading"), Some(wire::LayerState::Transferring));
        assert_eq!(state(Some("a"), "Extracting"), Some(wire::LayerState::Working));
        assert_eq!(state(Some("a"), "Pull complete"), Some(wire::LayerState::Done));
        assert_eq!(state(None, "Step 1/3 : FROM x"), None);
    }
}
