//! The cluster's own image store, as a deployment uses it: which of its images a service gets, and how built images get
//! there.
//!
//! To *share* an image is to copy it from a node's container engine to that store.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{ClusterImage, ImageId, registry, spec::ServiceSpec};
use fizz_wire::{self as wire, Image, ShareImage};
use futures_util::future::BoxFuture;

use super::{event::Direction, image_transfer::ImageTransfers};
use crate::{api::Client, error::Error};

/// The images of the cluster.
#[derive(Debug, Default)]
pub struct ImageCatalog {
    images: Vec<wire::ClusterImage>,
    /// The node that the client is connected to, if it is in a cluster and a service has `build`.
    sharing_node: Option<String>,
    /// Whether all nodes have answered.
    is_complete: bool,
}

impl ImageCatalog {
    /// Reads the catalog for these services. It is empty if a daemon is too old for it, or the access token may not
    /// read it.
    pub async fn read(client: &Client, services: &[&ServiceSpec]) -> Result<Self, Error> {
        Self::read_boxed(client, services).await
    }

    #[inline(never)]
    fn read_boxed<'a>(
        client: &'a Client,
        services: &'a [&'a ServiceSpec],
    ) -> BoxFuture<'a, Result<Self, Error>> {
        Box::pin(async move {
            let (images, warnings) = match client.cluster_images().await {
                Ok(listed) => listed,
                Err(Error::Refused(problem)) if problem.status < 500 => return Ok(Self::default()),
                Err(error) => return Err(error),
            };
            let mut catalog = Self { images, sharing_node: None, is_complete: warnings.is_empty() };
            if services.iter().any(|service| service.has_build) {
                let cluster = client.cluster().await?;
                catalog.sharing_node = cluster.id.map(|_| cluster.node);
            }
            if services.iter().any(|service| catalog.has(&service.container.image)) {
                for warning in warnings {
                    client.warn(&format!("{warning}; it may have newer images"));
                }
            }
            Ok(catalog)
        })
    }

    /// The node that shares built images. `None`: they stay in its engine.
    pub fn sharing_node(&self) -> Option<&str> {
        self.sharing_node.as_deref()
    }

    /// Whether an image of the cluster has this name.
    pub fn has(&self, reference: &str) -> bool {
        self.latest_with_name(reference).is_some()
    }

    /// The image that was last tagged with this name, and the time of that. Podman puts `localhost/` before the names
    /// of what it builds.
    fn latest_with_name(&self, reference: &str) -> Option<(&wire::ClusterImage, u64)> {
        if reference.contains('@') {
            return None;
        }
        let name =
            format!("{}:{}", registry::familiar_name(reference), registry::split_tag(reference).1);
        let named = self.images.iter().flat_map(|image| {
            let names = image.names.iter().filter(|known| {
                known.name == name || known.name.strip_prefix("localhost/") == Some(&name)
            });
            names.map(move |name| (image, name.named_ms))
        });
        named.max_by_key(|(_, named_ms)| *named_ms)
    }

    /// The cluster's image with this name and the time it was tagged, unless the node's engine has a newer one.
    fn select(&self, reference: &str, local: Option<&Image>) -> Option<(&wire::ClusterImage, u64)> {
        let (image, named_ms) = self.latest_with_name(reference)?;
        let is_replaced =
            local.is_some_and(|local| self.is_lost(image) || is_newer(local, image, named_ms));
        (!is_replaced).then_some((image, named_ms))
    }

    /// The reference of the cluster's image with this name, unless the node's engine has that one or a newer one.
    pub(crate) fn newer_than(&self, name: &str, local: Option<&Image>) -> Option<String> {
        let (image, _) = self.select(name, local).filter(|(image, _)| !self.is_lost(image))?;
        local.is_none_or(|local| !has_id(image, &local.id)).then(|| image.reference.clone())
    }

    /// Whether a deployed project uses an image that no node has, such as after the restore of a backup.
    fn is_lost(&self, image: &wire::ClusterImage) -> bool {
        self.is_complete && image.nodes.is_empty()
    }

    /// The image that a service gets without a pull or a build: that of the cluster, or else `local`. A lost image is
    /// built again, but not replaced by a registry's image of the same name.
    pub(crate) fn available_image(
        &self,
        service: &ServiceSpec,
        local: Option<&Image>,
    ) -> Option<Image> {
        let selected = self.select(&service.container.image, local);
        let selected = selected.filter(|(image, _)| !(service.has_build && self.is_lost(image)));
        let Some((image, named_ms)) = selected else { return local.cloned() };
        Some(Image { id: image.digest.clone(), pulled_ms: Some(named_ms), ..Image::default() })
    }

    /// Pins services to the cluster's images, for a plan. `pins` has the images of the node's engine. An image that
    /// will be shared is planned with a placeholder.
    pub(crate) fn pin_for_plan(
        &self,
        services: &[&ServiceSpec],
        local: &BTreeMap<String, Image>,
        pins: &mut BTreeMap<String, String>,
    ) {
        for service in self.pin_to_cluster_images(services, local, &BTreeSet::new(), pins) {
            let id = pins.get(service.name.as_str());
            let stored = self.images.iter().find(|image| id.is_some_and(|id| has_id(image, id)));
            let pin = match stored {
                Some(image) => image.reference.clone(),
                None => ClusterImage::default().to_string(),
            };
            pins.insert(service.name.to_string(), pin);
        }
    }

    /// Pins services to the cluster's images, and shares built images for that. `built` has the ids of the images that
    /// were just built, by service. An image that can't be shared stays pinned to the node's engine.
    pub(crate) async fn pin(
        &self,
        transfers: &ImageTransfers<'_>,
        services: &[&ServiceSpec],
        local: &BTreeMap<String, Image>,
        built: &BTreeMap<String, String>,
        pins: &mut BTreeMap<String, String>,
    ) {
        let id_by_name = services.iter().filter_map(|service| {
            Some((service.container.image.as_str(), built.get(service.name.as_str())?))
        });
        let id_by_name: BTreeMap<&str, &String> = id_by_name.collect();
        let just_built = id_by_name.keys().copied().collect();
        let mut shared: BTreeMap<(&str, &str), Option<String>> = BTreeMap::new();
        for service in self.pin_to_cluster_images(services, local, &just_built, pins) {
            let name = service.container.image.as_str();
            let id = built.get(service.name.as_str()).or(id_by_name.get(name).copied());
            let id = id.or(local.get(name).map(|image| &image.id));
            if let Some(reference) = id.filter(|id| is_shared(id)) {
                pins.insert(service.name.to_string(), reference.clone());
                continue;
            }
            let Some(node) = self.sharing_node() else { continue };
            let Some(id) = id else { continue };
            let pin = match shared.get(&(name, id.as_str())) {
                Some(pin) => pin.clone(),
                None => share(transfers, node, name, Some(id))
                    .await
                    .inspect_err(|error| {
                        transfers.client.warn(&format!("{error}\n  {name} is on this node only"));
                    })
                    .ok(),
            };
            pins.extend(pin.clone().map(|pin| (service.name.to_string(), pin)));
            shared.insert((name, id), pin);
        }
    }

    /// Pins the services whose images the cluster has. Returns the services whose built images must be shared first.
    fn pin_to_cluster_images<'a>(
        &self,
        services: &[&'a ServiceSpec],
        local: &BTreeMap<String, Image>,
        just_built: &BTreeSet<&str>,
        pins: &mut BTreeMap<String, String>,
    ) -> Vec<&'a ServiceSpec> {
        let buildable = services.iter().filter(|service| service.has_build);
        let buildable: BTreeSet<&String> =
            buildable.map(|service| &service.container.image).collect();
        let mut to_share = vec![];
        for service in services {
            let name = &service.container.image;
            let is_new = just_built.contains(name.as_str());
            let is_in_registry =
                pins.get(service.name.as_str()).is_some_and(|pin| pin.contains('@'));
            if !is_new && let Some((image, _)) = self.select(name, local.get(name)) {
                pins.insert(service.name.to_string(), image.reference.clone());
            } else if is_new
                || (self.sharing_node.is_some() && buildable.contains(name) && !is_in_registry)
            {
                to_share.push(*service);
            }
        }
        to_share
    }
}

/// Whether a node's own image is another one than the cluster's, and has arrived after that got its name.
fn is_newer(local: &Image, image: &wire::ClusterImage, named_ms: u64) -> bool {
    !has_id(image, &local.id) && local.created_ms.max(local.pulled_ms.unwrap_or(0)) > named_ms
}

/// Whether the result of a build is an image of the cluster already.
pub fn is_shared(id: &str) -> bool {
    ClusterImage::has_id_prefix(&ImageId(id.into()))
}

/// Whether an engine knows an image of the cluster by this id.
fn has_id(image: &wire::ClusterImage, id: &str) -> bool {
    image.id.as_deref() == Some(id) || image.digest == id
}

/// Copies an image from a node's engine to the cluster, and returns the reference that services use for it.
pub async fn share(
    transfers: &ImageTransfers<'_>,
    node: &str,
    name: &str,
    id: Option<&str>,
) -> Result<String, Error> {
    let request = ShareImage { name: name.to_owned(), id: id.map(str::to_owned) };
    transfers.run(Direction::Share { node }, name, &request, false).await
}

#[cfg(test)]
mod tests {
    use fizz_wire::ClusterImageName;

    use super::*;
    use crate::images::pull::tests::service;

    /// A catalog with one image, which got this name at time 100.
    fn catalog(name: &str, shares: bool) -> ImageCatalog {
        let image = wire::ClusterImage {
            reference: "stored".into(),
            nodes: vec!["a".into()],
            id: Some("sha256:1".into()),
            names: vec![ClusterImageName { name: name.into(), named_ms: 100 }],
            ..wire::ClusterImage::default()
        };
        ImageCatalog {
            images: vec![image],
            sharing_node: shares.then(|| "a".into()),
            is_complete: true,
        }
    }

    /// The planned pin of a service, where the engine has an image with this pin since this time.
    fn planned(
        catalog: &ImageCatalog,
        service: &ServiceSpec,
        local: Option<(&str, u64)>,
    ) -> Option<String> {
        let images = local.map(|(id, at)| {
            let image = Image { id: id.into(), pulled_ms: Some(at), ..Image::default() };
            (service.container.image.clone(), image)
        });
        let mut pins =
            local.map(|(pin, _)| ("web".to_owned(), pin.to_owned())).into_iter().collect();
        catalog.pin_for_plan(&[service], &images.into_iter().collect(), &mut pins);
        pins.remove("web")
    }

    #[test]
    fn a_name_means_the_newer_of_the_clusters_image_and_the_engines() {
        let catalog = catalog("app:7", true);
        let web = service("web", "docker.io/library/app:7", false);
        for (local, expected) in [
            (None, "stored"),
            (Some(("sha256:2", 50)), "stored"),
            (Some(("sha256:1", 200)), "stored"),
            (Some(("app@sha256:2", 200)), "app@sha256:2"),
        ] {
            assert_eq!(planned(&catalog, &web, local).as_deref(), Some(expected), "{local:?}");
        }
        for other in ["app", "app:8", "team/app:7", "app:7@sha256:3"] {
            assert_eq!(planned(&catalog, &service("web", other, false), None), None, "{other}");
        }
    }

    #[test]
    fn an_image_that_no_node_has_is_built_again_unless_a_node_is_away() {
        let mut catalog = catalog("app:7", true);
        catalog.images[0].nodes.clear();
        assert!(catalog.available_image(&service("web", "app:7", true), None).is_none());
        assert!(catalog.available_image(&service("web", "app:7", false), None).is_some());
        catalog.is_complete = false;
        assert!(catalog.available_image(&service("web", "app:7", true), None).is_some());
    }

    #[test]
    fn an_image_that_podman_built_is_found_by_its_short_name() {
        assert!(catalog("localhost/app:latest", true).has("app"));
    }

    #[test]
    fn a_built_image_is_planned_for_all_nodes_only_in_a_cluster() {
        let web = service("web", "new", true);
        let placeholder = ClusterImage::default().to_string();
        let in_cluster = catalog("app:7", true);
        assert_eq!(planned(&in_cluster, &web, None), Some(placeholder.clone()));
        assert_eq!(planned(&in_cluster, &web, Some(("sha256:2", 0))), Some(placeholder));
        assert_eq!(planned(&in_cluster, &web, Some(("sha256:1", 0))).unwrap(), "stored");
        assert_eq!(planned(&in_cluster, &web, Some(("new@sha256:2", 0))).unwrap(), "new@sha256:2");
        assert_eq!(
            planned(&catalog("app:7", false), &web, Some(("sha256:2", 0))).unwrap(),
            "sha256:2"
        );
    }
}
