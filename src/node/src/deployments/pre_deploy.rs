//! Runs a `pre_deploy` job again when a service that waits for it gets another image under the same name.
//!
//! The hash of a job covers only the images that are built. Adding the others to it would change the hashes of deployed jobs, and
//! run them all again.

use fizz_model::{ImageId, ServiceKey};

use crate::{projects::parsed_compose::Definition, store::Store};

/// The number that changes the template hash of a job, if any of its dependents gets another image. `images` has the ones that
/// they are to be pinned to.
pub(super) fn new_image_nonce(
    store: &Store,
    job: &Definition,
    images: &[(ServiceKey, ImageId)],
) -> Option<u64> {
    if !images.iter().any(|(key, image)| is_new_image(store, key, image)) {
        return None;
    }

    // It is the same on all nodes, as both sides of a partition may deploy the image.
    let hash = job.hasher.template_hash(images.iter().map(|(_, image)| image.0.as_bytes()));
    u64::try_from(hash.0 >> u64::BITS).ok()
}

/// Whether a deployed service has another image than this one.
pub(super) fn is_new_image(store: &Store, key: &ServiceKey, image: &ImageId) -> bool {
    let Some(record) = store.state.services().get(key) else { return false };
    match &record.template.image {
        Some(pinned) => pinned != image,
        None => {
            let mut containers = store.containers.of_service(key);
            containers.any(|it| it.one_off.is_none() && !it.is_for_image(image))
        }
    }
}
