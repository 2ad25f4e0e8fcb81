//! Which nodes keep copies of an image that the cluster stores itself.

use fizz_cluster::state::EncodingVersion;
use fizz_model::{BlobDigest, ClusterImage, ImageId};
use serde_json::json;

use super::cluster::Cluster;
use crate::{DeployRequest, Request, images_to_replicate};

const NODES: usize = 5;

/// Nodes with different releases must agree on this order.
#[test]
fn the_order_of_turns_for_an_image_is_unchanged() {
    let mut cluster = Cluster::new(NODES);
    for node in 0..NODES {
        cluster.upgrade(node, EncodingVersion::NEWEST);
    }
    cluster.advance(20_000);
    for (byte, order) in [(1, [2, 1, 0, 4, 3]), (2, [4, 1, 2, 3, 0]), (3, [3, 0, 2, 4, 1])] {
        let digest = BlobDigest([byte; 32]);
        let pin = ImageId(ClusterImage::new(digest, &[]).to_string().into());
        let request = DeployRequest {
            model: json!({"name": "shop", "services": {"web": {"image": "web", "scale": 0}},
                          "networks": {"default": {"name": "shop_default"}}}),
            images: [("web".parse().unwrap(), pin)].into(),
            ..DeployRequest::default()
        };
        cluster.request(0, Request::Deploy(Box::new(request)));
        cluster.advance(5_000);
        for (position, node) in order.into_iter().enumerate() {
            let keeps = |copies| images_to_replicate(&cluster.view(node), copies).contains(&digest);
            assert!(!keeps(position) && keeps(position + 1), "image {byte}, node {node}");
        }
    }
}
