//! Prepares the images of a deployment: an image is pulled or built, unless the node has it.
//!
//! The *catalog* lists the images in the cluster's own image store.

use std::collections::{BTreeMap, BTreeSet};

use fizz_model::{
    WallTime,
    spec::{PullPolicy, ServiceSpec},
};
use fizz_wire::{Image, Pull, RegistryCredentials};
use futures_util::{StreamExt, future::BoxFuture, stream};

use super::{
    build,
    build_request::BuildFlags,
    credentials, engine_images,
    event::{Direction, OnImageEvent},
    image_catalog::ImageCatalog,
    image_transfer::ImageTransfers,
    node_images::{find_image, has_no_runtime},
    pins::pin_images,
    shared_names::{self, keep_deployed_images},
};
use crate::{api::Client, error::Error, project::Project, time::now};

/// How many images are pulled at once.
const PULLS_MAX: usize = 4;

/// When images are pulled and built.
#[derive(Clone, Copy, Debug, Default)]
pub struct ImageOptions {
    /// The pull policy that replaces those of the services (`--pull`).
    pub pull: Option<PullPolicy>,
    /// Build images even if they exist (`--build`).
    pub build: bool,
    /// Build no images (`--no-build`).
    pub no_build: bool,
}

/// The possible sources of a service's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageOrigin {
    /// A registry: the service has only `image`.
    Registry,
    /// A build: the service has only `build`.
    Build,
    /// Either: the service has both.
    Both,
}

impl ImageOrigin {
    /// The sources of this service's image.
    pub fn of_service(project: &Project, service: &ServiceSpec) -> Self {
        match (service.has_build, project.has_image_key(service.name.as_str())) {
            (false, _) => Self::Registry,
            (true, false) => Self::Build,
            (true, true) => Self::Both,
        }
    }
}

/// How to get a service's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImageAction {
    /// Build it.
    Build,
    /// Pull it. If that fails, build it, if the service has `build`.
    Pull,
    /// Do nothing. If the image is missing, the daemon reports it.
    Keep,
}

/// Decides how to get a service's image, as docker compose does (`pkg/compose/pull.go`, `mustPull`): an image that can
/// be pulled and built is pulled first. `present` is the node's copy of the image.
#[must_use]
pub fn select_action(
    policy: PullPolicy,
    origin: ImageOrigin,
    options: &ImageOptions,
    present: Option<&Image>,
    now: WallTime,
) -> ImageAction {
    let policy = options.pull.unwrap_or(policy);
    let may_build = origin != ImageOrigin::Registry && !options.no_build;
    if may_build && (options.build || policy == PullPolicy::Build) {
        return ImageAction::Build;
    }
    let needs_pull = match policy {
        PullPolicy::Always => true,
        PullPolicy::Missing => present.is_none(),
        PullPolicy::Never | PullPolicy::Build => false,
        PullPolicy::OlderThanSeconds(seconds) => {
            let pulled_ms = present.and_then(|image| image.pulled_ms);
            pulled_ms.is_none_or(|pulled_ms| {
                now.0 > pulled_ms.saturating_add(seconds.saturating_mul(1000))
            })
        }
    };
    match origin {
        ImageOrigin::Registry | ImageOrigin::Both if needs_pull => ImageAction::Pull,
        ImageOrigin::Build | ImageOrigin::Both if may_build && present.is_none() => {
            ImageAction::Build
        }
        ImageOrigin::Registry | ImageOrigin::Build | ImageOrigin::Both => ImageAction::Keep,
    }
}

/// How a deployment gets a service's image. `local` has the node's images by reference.
pub(crate) fn action_of(
    project: &Project,
    service: &ServiceSpec,
    options: &ImageOptions,
    catalog: &ImageCatalog,
    local: &BTreeMap<String, Image>,
) -> ImageAction {
    let present = catalog.available_image(service, local.get(&service.container.image));
    let origin = ImageOrigin::of_service(project, service);
    let action = select_action(service.pull, origin, options, present.as_ref(), now());
    if action == ImageAction::Keep
        && !options.no_build
        && shared_names::is_ambiguous(project, service)
    {
        return ImageAction::Build;
    }
    action
}

/// Reads the node's copies of the services' images, by reference.
pub async fn find_images(
    client: &Client,
    services: &[&ServiceSpec],
) -> Result<BTreeMap<String, Image>, Error> {
    find_images_boxed(client, services).await
}

#[inline(never)]
fn find_images_boxed<'a>(
    client: &'a Client,
    services: &'a [&'a ServiceSpec],
) -> BoxFuture<'a, Result<BTreeMap<String, Image>, Error>> {
    Box::pin(async move {
        let references: BTreeSet<&str> =
            services.iter().map(|service| service.container.image.as_str()).collect();
        let requests = references.into_iter().map(|reference| async move {
            find_image(client, reference)
                .await
                .map(|image| image.map(|image| (reference.to_owned(), image)))
        });
        let images = futures_util::future::try_join_all(requests).await?;
        Ok(images.into_iter().flatten().collect())
    })
}

/// Collects the registry credentials for the images of services. Credentials that cannot be read cause a warning.
pub async fn credentials_for(
    client: &Client,
    services: &[&ServiceSpec],
) -> Result<Vec<RegistryCredentials>, Error> {
    let images: Vec<&str> =
        services.iter().map(|service| service.container.image.as_str()).collect();
    let (credentials, warnings) = credentials::collect(&images).await?;
    for warning in &warnings {
        client.warn(warning);
    }
    Ok(credentials)
}

/// Where images come from, besides the node's container runtime and builds.
#[derive(Clone, Copy)]
pub struct ImageSources<'a> {
    /// The credentials for registries.
    pub credentials: &'a [RegistryCredentials],
    /// The images of the cluster.
    pub catalog: &'a ImageCatalog,
}

/// Pulls and builds the images of services, as far as necessary. Returns the pinned images by the services' names.
pub async fn prepare(
    client: &Client,
    project: &Project,
    services: &[&ServiceSpec],
    options: &ImageOptions,
    sources: ImageSources<'_>,
    on_event: OnImageEvent<'_>,
) -> Result<BTreeMap<String, String>, Error> {
    prepare_boxed(client, project, services, options, sources, on_event).await
}

#[inline(never)]
fn prepare_boxed<'a>(
    client: &'a Client,
    project: &'a Project,
    services: &'a [&'a ServiceSpec],
    options: &'a ImageOptions,
    sources: ImageSources<'a>,
    on_event: OnImageEvent<'a>,
) -> BoxFuture<'a, Result<BTreeMap<String, String>, Error>> {
    Box::pin(async move {
        let ImageSources { credentials, catalog } = sources;
        let local = find_images(client, services).await?;
        let present = |service: &ServiceSpec| {
            catalog.available_image(service, local.get(&service.container.image))
        };
        let may_build = |service: &ServiceSpec| service.has_build && !options.no_build;
        let with_action = |action: ImageAction| -> Vec<&ServiceSpec> {
            let all = services.iter().copied();
            all.filter(|service| action_of(project, service, options, catalog, &local) == action)
                .collect()
        };
        let mut to_pull = with_action(ImageAction::Pull);
        let mut to_build = with_action(ImageAction::Build);
        if has_no_runtime(client, services).await {
            let missing =
                to_pull.iter().filter(|service| may_build(service) && present(service).is_none());
            if let Some(service) = to_build.iter().chain(missing).next() {
                return Err(Error::Failed(format!(
                    "service {} needs to be built, but this node has no container runtime\n  hint: build it with `fizz \
                     build --on NODE`, or add --no-build to deploy the existing image",
                    service.name
                )));
            }
            // The nodes that run containers fetch what they need themselves.
            to_pull.clear();
        }
        let with_fallback = services
            .iter()
            .filter(|service| may_build(service) || catalog.has(&service.container.image));
        let with_fallback = with_fallback.map(|service| service.container.image.as_str()).collect();
        let transfers = ImageTransfers { client, on_event };
        let puller = ImagePuller { transfers, credentials, with_fallback };
        for (image, result) in puller.run(&to_pull).await {
            match result {
                // If the pull failed, the image that is there is used, if there is one.
                Err(_) if puller.with_fallback.contains(image.as_str()) => {
                    let failed = to_pull.iter().filter(|service| service.container.image == image);
                    to_build.extend(
                        failed.filter(|service| may_build(service) && present(service).is_none()),
                    );
                }
                result => drop(result?),
            }
        }
        let built =
            build::build_all(client, project, &to_build, &BuildFlags::default(), on_event).await?;
        let local = find_images(client, services).await?;
        let mut images = pin_images(services, &local);
        // Two services may build images of the same name. Then each runs its own image, which only its id identifies.
        for (name, id) in &built {
            let service = services.iter().find(|spec| spec.name.as_str() == name);
            let image_of_name = service.and_then(|service| local.get(&service.container.image));
            if image_of_name.is_none_or(|image| image.id != *id) {
                images.insert(name.clone(), id.clone());
            }
        }
        catalog.pin(&puller.transfers, services, &local, &built, &mut images).await;
        let unshared =
            engine_images::find(client, project, services, &local, &images, credentials).await?;
        for image in unshared {
            image.share(&puller.transfers, &mut images).await;
        }
        let kept = with_action(ImageAction::Keep);
        if let Some(service) =
            keep_deployed_images(client, project, &kept, &mut images).await?.first()
        {
            return Err(shared_names::refusal(service));
        }
        Ok(images)
    })
}

/// Pulls several images.
pub struct ImagePuller<'a> {
    /// Runs the pulls.
    pub transfers: ImageTransfers<'a>,
    /// The credentials for registries.
    pub credentials: &'a [RegistryCredentials],
    /// The references of images that can also be built, or that the cluster has. A failed pull of these is only a
    /// warning.
    pub with_fallback: BTreeSet<&'a str>,
}

impl ImagePuller<'_> {
    /// Pulls the images of services, each only once, and several at the same time.
    pub async fn run(&self, services: &[&ServiceSpec]) -> Vec<(String, Result<String, Error>)> {
        self.run_boxed(services).await
    }

    #[inline(never)]
    fn run_boxed<'a>(
        &'a self,
        services: &'a [&'a ServiceSpec],
    ) -> BoxFuture<'a, Vec<(String, Result<String, Error>)>> {
        Box::pin(async move {
            let images: BTreeSet<(String, Option<String>)> = services
                .iter()
                .map(|service| {
                    (service.container.image.clone(), service.container.platform.clone())
                })
                .collect();
            let pulls = images.into_iter().map(|(image, platform)| async move {
                let has_fallback = self.with_fallback.contains(image.as_str());
                let credentials = self.credentials.to_vec();
                let request = Pull { image: image.clone(), platform, credentials };
                let result =
                    self.transfers.run(Direction::Pull, &image, &request, has_fallback).await;
                (image, result)
            });
            stream::iter(pulls).buffer_unordered(PULLS_MAX).collect().await
        })
    }
}

/// Services and images for tests.
#[cfg(test)]
pub(crate) mod tests {
    use fizz_model::spec::{ContainerSpec, DeploySpec, ServiceFizzSettings};

    use super::*;

    /// A service with an image.
    pub(crate) fn service(name: &str, image: &str, has_build: bool) -> ServiceSpec {
        ServiceSpec {
            name: name.parse().unwrap(),
            container_name: None,
            depends_on: BTreeMap::new(),
            deploy: DeploySpec::default(),
            pull: PullPolicy::Missing,
            has_build,
            attach: true,
            container: ContainerSpec { image: image.into(), ..ContainerSpec::default() },
            x_fizz: ServiceFizzSettings::default(),
            init_containers: vec![],
        }
    }

    /// An image with digests in registries, like `redis@sha256:3`.
    pub(crate) fn image(digests: &[&str]) -> Image {
        Image {
            id: "sha256:1".into(),
            references: vec![],
            digests: digests.iter().map(|digest| (*digest).to_owned()).collect(),
            repositories: vec![],
            pulled_ms: None,
            size_bytes: 0,
            created_ms: 0,
            platform: String::new(),
            containers: vec![],
        }
    }

    #[test]
    fn policies_and_options_decide_how_to_get_an_image() {
        let now = WallTime(100_000);
        let none = ImageOptions::default();
        let pull = |pull| ImageOptions { pull: Some(pull), ..ImageOptions::default() };
        let build = ImageOptions { build: true, ..ImageOptions::default() };
        let no_build = ImageOptions { no_build: true, ..ImageOptions::default() };
        let always = pull(PullPolicy::Always);
        let missing = pull(PullPolicy::Missing);
        let never = pull(PullPolicy::Never);
        let older = PullPolicy::OlderThanSeconds(50);
        let pulled = |at| Image { pulled_ms: at, created_ms: 60_000, ..image(&[]) };
        let undated = pulled(None);
        let old = pulled(Some(10_000));
        let recent = pulled(Some(60_000));
        for (policy, origin, options, present, expected) in [
            (PullPolicy::Missing, ImageOrigin::Registry, &none, None, ImageAction::Pull),
            (PullPolicy::Missing, ImageOrigin::Registry, &none, Some(&undated), ImageAction::Keep),
            (PullPolicy::Always, ImageOrigin::Registry, &none, Some(&undated), ImageAction::Pull),
            (PullPolicy::Never, ImageOrigin::Registry, &none, None, ImageAction::Keep),
            (older, ImageOrigin::Registry, &none, None, ImageAction::Pull),
            (older, ImageOrigin::Registry, &none, Some(&undated), ImageAction::Pull),
            (older, ImageOrigin::Registry, &none, Some(&old), ImageAction::Pull),
            (older, ImageOrigin::Registry, &none, Some(&recent), ImageAction::Keep),
            (PullPolicy::Never, ImageOrigin::Registry, &always, Some(&undated), ImageAction::Pull),
            (PullPolicy::Always, ImageOrigin::Registry, &never, None, ImageAction::Keep),
            (
                PullPolicy::Always,
                ImageOrigin::Registry,
                &missing,
                Some(&undated),
                ImageAction::Keep,
            ),
            (PullPolicy::Missing, ImageOrigin::Registry, &build, Some(&undated), ImageAction::Keep),
            (PullPolicy::Missing, ImageOrigin::Build, &none, None, ImageAction::Build),
            (PullPolicy::Missing, ImageOrigin::Build, &none, Some(&undated), ImageAction::Keep),
            (PullPolicy::Build, ImageOrigin::Build, &none, Some(&undated), ImageAction::Build),
            (PullPolicy::Missing, ImageOrigin::Build, &build, Some(&undated), ImageAction::Build),
            (PullPolicy::Build, ImageOrigin::Build, &no_build, None, ImageAction::Keep),
            (PullPolicy::Always, ImageOrigin::Build, &always, Some(&undated), ImageAction::Keep),
            (PullPolicy::Missing, ImageOrigin::Both, &none, None, ImageAction::Pull),
            (PullPolicy::Missing, ImageOrigin::Both, &none, Some(&undated), ImageAction::Keep),
            (PullPolicy::Never, ImageOrigin::Both, &none, None, ImageAction::Build),
            (PullPolicy::Always, ImageOrigin::Both, &none, Some(&undated), ImageAction::Pull),
            (PullPolicy::Always, ImageOrigin::Both, &build, Some(&undated), ImageAction::Build),
            (PullPolicy::Build, ImageOrigin::Both, &none, Some(&undated), ImageAction::Build),
            (PullPolicy::Missing, ImageOrigin::Both, &no_build, None, ImageAction::Pull),
        ] {
            let action = select_action(policy, origin, options, present, now);
            assert_eq!(action, expected, "{policy:?} {origin:?} {options:?} {present:?}");
        }
    }
}
