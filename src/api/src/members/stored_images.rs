//! Lists the images that the nodes store themselves.

use fizz_node::{CLUSTER_IMAGES, Refusal};
use fizz_registry::{ImageName, RegistryError};
use fizz_wire as wire;

use super::fan_out::{self, Scope};
use crate::{
    app::App,
    problem::{ApiError, ApiResult},
    render,
};

/// The images of all projects, and a warning for each node that did not answer.
pub(crate) async fn collect(
    app: &App,
    scope: Scope,
) -> ApiResult<(Vec<wire::ClusterImage>, Vec<String>)> {
    require_support(app)?;
    let view = app.backend.view();
    // Each `fizz up` asks, and must not wait for nodes that are known to be unreachable.
    let mut nodes = scope.members_to_ask(&view);
    nodes.retain(|node| view.unreachable_state(*node).is_none());
    let (stored, (lists, mut warnings)) = tokio::join!(
        app.backend.images.registry().store().images(),
        fan_out::fetch_lists::<wire::ClusterImage>(app, nodes, "/v1/cluster/images"),
    );
    let own =
        stored.map_err(store_error)?.into_iter().map(|image| render::stored_image(&view, image));
    if scope == Scope::Cluster {
        for node in view.unreachable() {
            warnings.push(fan_out::no_answer_warning(&view, node, "it is down"));
        }
    }
    let images = match scope {
        Scope::Node => own.collect(),
        Scope::Cluster => {
            render::cluster_images(&view, own.chain(lists.into_iter().flat_map(|(_, list)| list)))
        }
    };
    Ok((images, warnings))
}

/// Whether the cluster's image with this reference has a name.
pub(crate) fn has_name(stored: &[wire::ClusterImage], reference: &str, name: &str) -> bool {
    let Ok(name) = name.parse::<ImageName>().map(|name| name.to_string()) else { return false };
    let images = stored.iter().filter(|image| image.reference == reference);
    images.flat_map(|image| &image.names).any(|entry| entry.name == name)
}

/// Fails if a node runs a version of Fizz without this feature.
pub(crate) fn require_support(app: &App) -> ApiResult<()> {
    let supported = app.backend.view().state.supports(CLUSTER_IMAGES);
    supported.map_err(|error| ApiError::Cluster(Refusal::Conflict(error.to_string())))
}

pub(crate) fn store_error(error: RegistryError) -> ApiError {
    if let RegistryError::Io { .. } | RegistryError::Full(_) = error {
        return Refusal::StorageUnavailable(error.to_string().into()).into();
    }
    ApiError::Invalid(vec![error.to_string()])
}
