//! Images that a user has built or loaded with the engine of the connected node. If the other nodes can't get such an
//! image, a deployment shares it like one that Fizz has built.

use std::collections::BTreeMap;

use fizz_model::{
    ClusterImage,
    spec::{DeployMode, PullPolicy, ServiceSpec},
};
use fizz_wire::{Container, Image, RegistryCredentials};

use super::{
    image_catalog::{is_shared, share},
    image_transfer::ImageTransfers,
};
use crate::{api::Client, error::Error, project::Project};

/// An image that must be shared.
pub(crate) struct EngineImage {
    name: String,
    id: String,
    /// The node whose engine has it.
    node: String,
    /// The names of the services that use it.
    pub(crate) services: Vec<String>,
}

/// Finds the images that must be shared. `local` has the node's images by reference, and `pins` the images of the
/// services. Built images have their own rules, and `pull_policy: never` leaves the distribution to the user.
pub(crate) async fn find(
    client: &Client,
    project: &Project,
    services: &[&ServiceSpec],
    local: &BTreeMap<String, Image>,
    pins: &BTreeMap<String, String>,
    credentials: &[RegistryCredentials],
) -> Result<Vec<EngineImage>, Error> {
    let mut found = vec![];
    for (name, image) in local {
        let users: Vec<&ServiceSpec> =
            services.iter().copied().filter(|it| it.container.image == *name).collect();
        let is_exempt = users.iter().any(|service| {
            service.has_build
                || service.pull == PullPolicy::Never
                || pins.get(service.name.as_str()).is_none_or(|pin| is_shared(pin))
        });
        if users.is_empty() || is_exempt {
            continue;
        }
        let availability = match client.image_availability(name, credentials).await {
            Ok(availability) => availability,
            // The daemon is too old for the question.
            Err(Error::Refused(problem)) if problem.status < 500 => break,
            Err(error) => return Err(error),
        };
        if !availability.needs_sharing {
            continue;
        }
        let containers = match client.all_containers(Some(&project.name)).await {
            Err(error) if error.is_not_found() => vec![],
            result => result?,
        };
        // Another pin would replace containers that have the right image.
        if users.iter().all(|service| has_all_replicas(service, &image.id, &containers)) {
            continue;
        }
        found.push(EngineImage {
            name: name.clone(),
            id: image.id.clone(),
            node: availability.node,
            services: users.iter().map(|service| service.name.to_string()).collect(),
        });
    }
    Ok(found)
}

/// Whether all replicas of a service exist, and were created from this image.
fn has_all_replicas(service: &ServiceSpec, id: &str, containers: &[Container]) -> bool {
    let wanted = match service.deploy.mode {
        DeployMode::Replicated(count) | DeployMode::ReplicatedJob(count) => count as usize,
        DeployMode::Global | DeployMode::GlobalJob => 1,
    };
    let replicas =
        containers.iter().filter(|it| it.service == service.name.as_str() && !it.one_off);
    let images: Vec<Option<&str>> = replicas.map(|it| it.image_id.as_deref()).collect();
    images.len() >= wanted.max(1) && images.iter().all(|image| *image == Some(id))
}

impl EngineImage {
    /// Pins its services to a placeholder, for a plan.
    pub(crate) fn pin_for_plan(&self, pins: &mut BTreeMap<String, String>) {
        self.pin(&ClusterImage::default().to_string(), pins);
    }

    /// Shares it, and pins its services to the cluster's image. If that fails, they stay pinned to the engine's.
    pub(crate) async fn share(
        &self,
        transfers: &ImageTransfers<'_>,
        pins: &mut BTreeMap<String, String>,
    ) {
        match share(transfers, &self.node, &self.name, Some(&self.id)).await {
            Ok(reference) => self.pin(&reference, pins),
            Err(error) => transfers.client.warn(&format!(
                "{error}\n  replicas on the nodes that lack {} will wait for it",
                self.name
            )),
        }
    }

    fn pin(&self, reference: &str, pins: &mut BTreeMap<String, String>) {
        pins.extend(self.services.iter().map(|name| (name.clone(), reference.to_owned())));
    }
}
