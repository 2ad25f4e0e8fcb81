//! *Images of the cluster* are images that the nodes store themselves, without a registry. This module decides which of
//! them are needed, and which nodes keep copies. The file sets of sources count as such images.

use std::collections::BTreeSet;

use fizz_cluster::state::{ClusterState, EncodingVersion, Feature, Template};
use fizz_model::{BlobDigest, ClusterImage, NodeId, spec::FileSetUse};
use fizz_scheduler::Turn;

use super::{BaseView, DeployRequest, FieldError, store::Store};

/// Fizz releases that do not read version 6 of the replicated state's encoding would run any image of the service's
/// name.
pub const CLUSTER_IMAGES: Feature =
    Feature { name: "cluster images", encoding_version: EncodingVersion(6), first_release: "0.2" };

/// Errors for requested images of the cluster that are malformed, or that nodes with an older release would misread.
pub(super) fn cluster_image_errors(store: &Store, request: &DeployRequest) -> Vec<FieldError> {
    let claimed = request.images.iter().filter(|(_, pin)| ClusterImage::has_id_prefix(pin));
    let errors = claimed.filter_map(|(service, pin)| {
        let message = match ClusterImage::from_image_id(pin) {
            Some(_) => store.state.supports(CLUSTER_IMAGES).err()?.to_string(),
            None => format!("`{pin}` is malformed; use a `reference` from /v1/cluster/images"),
        };
        Some(FieldError::new(&["services", service.as_str(), "image"], message))
    });
    errors.collect()
}

/// The templates from which containers may be created now.
fn deployed_templates(state: &ClusterState) -> impl Iterator<Item = &Template> {
    let services = state.services().iter().map(|(_, service)| service);
    services.flat_map(|service| [&service.template].into_iter().chain(service.previous.as_deref()))
}

/// The deployed templates, and those that a rollback can restore. Their images must stay.
pub fn retained_templates(state: &ClusterState) -> impl Iterator<Item = &Template> {
    let past = state.revisions().iter().flat_map(|(_, revision)| revision.services.values());
    deployed_templates(state).chain(past)
}

/// The images of the cluster that garbage collection must keep.
#[must_use]
pub fn retained_images(state: &ClusterState) -> BTreeSet<BlobDigest> {
    digests(retained_templates(state))
}

/// The deployed images of which this node must keep a copy. Each has `copies` such nodes among those that are alive.
#[must_use]
pub fn images_to_replicate(view: &BaseView, copies: usize) -> BTreeSet<BlobDigest> {
    let others = view.alive_peers();
    let mut images = digests(deployed_templates(&view.state));
    images.retain(|image| rank(*image, view.me, &others) < copies);
    images
}

/// How many of the other nodes come before a node in an image's order.
fn rank(image: BlobDigest, node: NodeId, others: &[NodeId]) -> usize {
    Turn::of(&image.to_string(), node, others, 0).0
}

fn digests<'a>(templates: impl Iterator<Item = &'a Template>) -> BTreeSet<BlobDigest> {
    let mut digests = BTreeSet::new();
    for template in templates {
        let image = template.image.as_ref().and_then(ClusterImage::from_image_id);
        digests.extend(image.map(|image| image.digest));
        digests.extend(FileSetUse::digests_in(&template.definition));
    }
    digests
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_place_in_an_images_order_has_one_node() {
        let nodes: Vec<NodeId> = (1..=5).map(NodeId).collect();
        let mut first_nodes = BTreeSet::new();
        for byte in 0..40 {
            let rank = |node: &NodeId| rank(BlobDigest([byte; 32]), *node, &nodes);
            assert_eq!(nodes.iter().map(rank).collect::<BTreeSet<_>>(), (0..5).collect());
            first_nodes.extend(nodes.iter().filter(|node| rank(node) == 0));
        }
        assert_eq!(first_nodes, nodes.iter().copied().collect::<BTreeSet<NodeId>>());
    }
}
