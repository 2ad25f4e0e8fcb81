//! A removal that is planned, and the requests that carry it out.

use std::collections::BTreeSet;

use fizz_wire::{DataChange, Deployment, RemoveDeployment, RemovedImages, Volume};

use super::{options::DownOptions, plan::DownPlan};
use crate::deployments;

/// A removal that is planned, but not carried out yet.
#[derive(Debug)]
pub struct PlannedDown {
    pub(super) deployment: Option<Deployment>,
    pub(super) options: DownOptions,
    pub(super) plan: DownPlan,
}

impl PlannedDown {
    /// Whether there is nothing to remove: the project is not deployed, and has no volume to delete.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.deployment.is_none() && self.plan.volumes.is_empty()
    }

    /// Whether the project is deployed. One that is not may still have volumes.
    #[must_use]
    pub fn is_deployed(&self) -> bool {
        self.deployment.is_some()
    }

    /// The names of the services that are removed.
    #[must_use]
    pub fn services(&self) -> Vec<String> {
        [&self.plan.orphans[..], &self.plan.services].concat()
    }

    /// The named volumes that are deleted.
    #[must_use]
    pub fn volumes(&self) -> &[Volume] {
        &self.plan.volumes
    }

    /// The images that are removed, unless other containers use them.
    #[must_use]
    pub fn images(&self) -> BTreeSet<String> {
        match (&self.deployment, &self.options.images) {
            (Some(deployment), Some(images)) => images_of(deployment, &self.services(), images),
            (None, _) | (_, None) => BTreeSet::new(),
        }
    }

    /// What happens to data: it is deleted, left behind, or loses its protection.
    #[must_use]
    pub fn data(&self) -> &[DataChange] {
        &self.plan.data
    }

    /// What stays although a user may expect it to go. Each item is a subject and a reason, as text for people.
    pub fn kept(&self) -> impl Iterator<Item = (&str, &str)> {
        self.plan.kept.iter().map(|(subject, reason)| (subject.as_str(), reason.as_str()))
    }

    /// The requests with which the removal begins. A dry run can plan only these, as the others follow once the services
    /// are gone.
    #[doc(hidden)]
    #[must_use]
    pub fn first_requests(&self) -> Vec<RemoveDeployment> {
        let DownOptions { volumes, images, .. } = &self.options;
        if self.deployment.is_none() {
            return vec![];
        }
        if self.plan.is_one_request {
            let images = images.clone();
            return vec![RemoveDeployment { volumes: *volumes, images, ..self.plain_request() }];
        }
        let mut requests = vec![];
        for (services, volumes) in [(&self.plan.orphans, false), (&self.plan.services, *volumes)] {
            // An empty list would mean the whole project.
            if !services.is_empty() {
                let services = services.join(",");
                requests.push(RemoveDeployment { services, volumes, ..self.plain_request() });
            }
        }
        requests
    }

    /// The request that removes the whole project, but no volume and no image.
    pub(super) fn plain_request(&self) -> RemoveDeployment {
        let timeout = self.options.stop_timeout;
        let timeout_ms = timeout.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX));
        RemoveDeployment { timeout_ms, ..RemoveDeployment::default() }
    }
}

/// The images of some services of a deployed project and of their init containers.
fn images_of(
    deployment: &Deployment,
    services: &[String],
    selection: &RemovedImages,
) -> BTreeSet<String> {
    let init_containers = deployments::init_containers_of(deployment, services);
    let selected = deployment.services.iter().filter(|service| {
        let is_named = services.contains(&service.name) || init_containers.contains(&service.name);
        let has_own_name = service.definition.get("image").is_some();
        is_named && (*selection == RemovedImages::All || !has_own_name)
    });
    selected.map(|service| service.image.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn only_the_images_of_the_named_services_are_removed() {
        let service = |name: &str, image: &str, definition: Value| {
            json!({"project": "shop", "name": name, "intent": "run", "image": image,
                "mode": "replicated", "replicas": 1, "running": 1, "healthy": 1, "ready": true,
                "revision": "r", "definition": definition})
        };
        let deployment: Deployment = serde_json::from_value(json!({
            "name": "shop", "version": 1, "working_dir": "/x", "files": [], "updated_ms": 0,
            "removing": false, "services": [
                service("db", "postgres", json!({"image": "postgres"})),
                service("web", "shop-web", json!({"build": {"context": "."}})),
                service("web-pre_start-0", "busybox", json!({"image": "busybox"})),
            ],
        }))
        .unwrap();
        let images =
            |selection| Vec::from_iter(images_of(&deployment, &["web".to_owned()], selection));
        assert_eq!(images(&RemovedImages::All), ["busybox", "shop-web"]);
        assert_eq!(images(&RemovedImages::Local), ["shop-web"]);
    }
}
