//! Pins the images of services to their digests in a registry, or else to their ids, so that all nodes run the same
//! image.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{
    registry,
    spec::{PullPolicy, ServiceSpec},
};
use fizz_wire::Image;

/// The pinned image references of services, by the services' names. `present` has the node's images by
/// reference; services with other images are left out.
#[must_use]
pub(crate) fn pin_images(
    services: &[&ServiceSpec],
    present: &BTreeMap<String, Image>,
) -> BTreeMap<String, String> {
    let built_images =
        services.iter().filter(|service| service.has_build).map(|service| &service.container.image);
    let built_images: BTreeSet<&String> = built_images.collect();
    let mut pins = BTreeMap::new();
    for service in services {
        let reference = &service.container.image;
        let Some(image) = present.get(reference) else { continue };
        let pinned = pin_image(reference, image);
        // Docker's containerd image store gives each image a digest, though no registry may have it.
        let is_local = pinned.ends_with(&image.id) && !is_from_registry(reference, image);
        let needs_id =
            service.pull == PullPolicy::Never || (built_images.contains(reference) && is_local);
        pins.insert(service.name.to_string(), if needs_id { image.id.clone() } else { pinned });
    }
    pins
}

/// The reference that means an image on every node: its digest in the reference's repository, or else its id. Other
/// nodes know the id only if the same image was loaded there.
fn pin_image(reference: &str, image: &Image) -> String {
    image
        .digests
        .iter()
        .find(|text| {
            text.split_once('@').is_some_and(|(repository, _)| {
                registry::familiar_name(repository) == registry::familiar_name(reference)
            })
        })
        .unwrap_or(&image.id)
        .clone()
}

/// Whether the container runtime knows that the image was pulled from the reference's repository, or pushed to it.
fn is_from_registry(reference: &str, image: &Image) -> bool {
    // Repositories are compared without the registry's port.
    let host_and_path = |repository| match registry::familiar_name(repository).split_once('/') {
        Some((host, path)) => (host.split(':').next(), path),
        None => (None, registry::familiar_name(repository)),
    };
    image
        .repositories
        .iter()
        .any(|repository| host_and_path(repository) == host_and_path(reference))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::images::pull::tests::{image, service};

    #[test]
    fn an_image_is_pinned_to_its_digest_in_the_repository_of_its_reference() {
        let redis = image(&["mirror.example:5000/redis@sha256:2", "redis@sha256:3"]);
        for (reference, expected) in [
            ("redis", "redis@sha256:3"),
            ("docker.io/library/redis:7.2", "redis@sha256:3"),
            ("mirror.example:5000/redis:7", "mirror.example:5000/redis@sha256:2"),
            ("redis@sha256:3", "redis@sha256:3"),
            ("ghcr.io/redis", "sha256:1"),
        ] {
            assert_eq!(pin_image(reference, &redis), expected, "{reference}");
        }
        assert_eq!(pin_image("redis", &image(&[])), "sha256:1");
    }

    fn pinned(reference: &str, has_build: bool, repositories: &[&str]) -> String {
        let digest = format!("{}@sha256:1", registry::familiar_name(reference));
        let repositories = repositories.iter().map(|repository| (*repository).to_owned()).collect();
        let present = Image { repositories, ..image(&[&digest]) };
        let present = BTreeMap::from([(reference.to_owned(), present)]);
        pin_images(&[&service("web", reference, has_build)], &present)["web"].clone()
    }

    #[test]
    fn a_built_image_is_pinned_to_a_digest_only_after_it_was_pushed() {
        let app = "app";
        let hosted = "r.example:5000/team/app:1";
        assert_eq!(pinned(app, false, &[]), "app@sha256:1");
        assert_eq!(pinned(app, true, &[]), "sha256:1");
        assert_eq!(pinned(app, true, &["docker.io/library/app"]), "app@sha256:1");
        assert_eq!(pinned(hosted, true, &["r.example/other/app"]), "sha256:1");
        assert_eq!(
            pinned(hosted, true, &["r.example/team/app"]),
            "r.example:5000/team/app@sha256:1"
        );
    }

    #[test]
    fn an_image_that_is_never_pulled_is_pinned_to_its_id() {
        let present = BTreeMap::from([("redis".to_owned(), image(&["redis@sha256:3"]))]);
        let mut cache = service("cache", "redis", false);
        assert_eq!(pin_images(&[&cache], &present)["cache"], "redis@sha256:3");
        cache.pull = PullPolicy::Never;
        assert_eq!(pin_images(&[&cache], &present)["cache"], "sha256:1");
    }
}
