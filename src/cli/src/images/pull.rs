//! `fizz pull`, and the preparation of images for `fizz up`: an image is pulled or built, unless the node has it.
//!
//! To *pin* an image is to replace its name by a digest or an id, so that all nodes run the same image. The *catalog*
//! lists the images in the cluster's own image store.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use fizz_model::{
    WallTime,
    spec::{PullPolicy, ServiceSpec},
};
use fizz_wire::{Image, ProblemKind, Pull, RegistryCredentials};
use futures_util::{StreamExt, stream};

use super::{
    build,
    build_request::BuildFlags,
    credentials,
    image_catalog::ImageCatalog,
    image_transfer::{Direction, ImageTransfers},
};
use crate::{
    client::Route,
    deployment::pins::pin_images,
    error::CliError,
    invocation::Invocation,
    output::{format::now, progress_display::ProgressDisplay},
    projects::project::Project,
};

/// How many images are pulled at once.
const PULLS_MAX: usize = 4;

/// `--pull`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum PullWhen {
    /// Always pull.
    Always,
    /// Pull if the image is missing.
    Missing,
    /// Never pull.
    Never,
}

/// `fizz pull`.
#[derive(Args, Debug)]
pub(crate) struct PullArgs {
    /// Services; all by default
    pub(crate) services: Vec<String>,
    /// Pull without printing progress information
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Also pull services declared as dependencies
    #[arg(long)]
    pub(crate) include_deps: bool,
    /// Continue if some images fail to pull
    #[arg(long)]
    pub(crate) ignore_pull_failures: bool,
    /// Ignore images that can be built
    #[arg(long)]
    pub(crate) ignore_buildable: bool,
    /// Apply pull policy
    #[arg(long, value_name = "POLICY")]
    pub(crate) policy: Option<PullWhen>,
}

/// The command line's options for images.
#[derive(Clone, Debug, Default)]
pub(crate) struct ImageFlags {
    /// `--pull`.
    pub(crate) pull: Option<PullWhen>,
    /// `--build`.
    pub(crate) build: bool,
    /// `--no-build`.
    pub(crate) no_build: bool,
    /// `--quiet-pull`.
    pub(crate) quiet_pull: bool,
}

/// The possible sources of a service's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImageOrigin {
    /// A registry: the service has only `image`.
    Registry,
    /// A build: the service has only `build`.
    Build,
    /// Either: the service has both.
    Both,
}

impl ImageOrigin {
    fn of_service(project: &Project, service: &ServiceSpec) -> Self {
        match (service.has_build, project.has_image_key(service.name.as_str())) {
            (false, _) => Self::Registry,
            (true, false) => Self::Build,
            (true, true) => Self::Both,
        }
    }
}

/// How to get a service's image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ImageAction {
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
pub(crate) fn select_action(
    policy: PullPolicy,
    origin: ImageOrigin,
    flags: &ImageFlags,
    present: Option<&Image>,
    now: WallTime,
) -> ImageAction {
    let policy = match flags.pull {
        Some(PullWhen::Always) => PullPolicy::Always,
        Some(PullWhen::Missing) => PullPolicy::Missing,
        Some(PullWhen::Never) => PullPolicy::Never,
        None => policy,
    };
    let may_build = origin != ImageOrigin::Registry && !flags.no_build;
    if may_build && (flags.build || policy == PullPolicy::Build) {
        return ImageAction::Build;
    }
    let needs_pull = match policy {
        PullPolicy::Always => true,
        PullPolicy::Missing => present.is_none(),
        PullPolicy::Never | PullPolicy::Build => false,
        PullPolicy::OlderThanSeconds(seconds) => {
            let pulled_ms = present.and_then(|image| image.pulled_ms);
            pulled_ms.is_none_or(|pulled_ms| {
                pulled_ms.saturating_add(seconds.saturating_mul(1000)) < now.0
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

/// Reads the node's copy of an image. A node without a container runtime has none.
async fn find_image(invocation: &Invocation, image: &str) -> Result<Option<Image>, CliError> {
    let route = Route::new(&["images", "inspect"]).with_param("reference", image);
    match invocation.client.get(&route).await {
        Ok(image) => Ok(Some(image)),
        Err(error) if error.is_not_found() || is_unsupported(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether the daemon does not support the request, as on a node without a container runtime.
fn is_unsupported(error: &CliError) -> bool {
    error.is_kind(&ProblemKind::Unsupported)
}

/// Whether the node that this command is connected to has no container runtime, and so no images.
async fn has_no_runtime(invocation: &Invocation, services: &[&ServiceSpec]) -> bool {
    let Some(service) = services.first() else { return false };
    let route =
        Route::new(&["images", "inspect"]).with_param("reference", &service.container.image);
    matches!(invocation.client.get::<Image>(&route).await, Err(error) if is_unsupported(&error))
}

/// Reads the node's copies of the services' images, by reference.
pub(crate) async fn find_images(
    invocation: &Invocation,
    services: &[&ServiceSpec],
) -> Result<BTreeMap<String, Image>, CliError> {
    let references: BTreeSet<&str> =
        services.iter().map(|service| service.container.image.as_str()).collect();
    let requests = references.into_iter().map(|reference| async move {
        find_image(invocation, reference)
            .await
            .map(|image| image.map(|image| (reference.to_owned(), image)))
    });
    let images = futures_util::future::try_join_all(requests).await?;
    Ok(images.into_iter().flatten().collect())
}

/// Collects the registry credentials for the images of services. Credentials that cannot be read cause a warning.
pub(crate) async fn credentials_for(
    invocation: &Invocation,
    services: &[&ServiceSpec],
) -> Result<Vec<RegistryCredentials>, CliError> {
    let images: Vec<&str> =
        services.iter().map(|service| service.container.image.as_str()).collect();
    let (credentials, warnings) = credentials::collect(&images).await?;
    warnings.iter().for_each(|warning| invocation.output.warn(warning));
    Ok(credentials)
}

/// Where images come from, besides the node's container runtime and builds.
#[derive(Clone, Copy)]
pub(crate) struct ImageSources<'a> {
    /// The credentials for registries.
    pub(crate) credentials: &'a [RegistryCredentials],
    /// The images of the cluster.
    pub(crate) catalog: &'a ImageCatalog,
}

/// Pulls and builds the images of services, as far as necessary. Returns the pinned images by the services' names.
pub(crate) async fn prepare(
    invocation: &Invocation,
    project: &Project,
    services: &[&ServiceSpec],
    flags: &ImageFlags,
    sources: ImageSources<'_>,
    display: &ProgressDisplay,
) -> Result<BTreeMap<String, String>, CliError> {
    let ImageSources { credentials, catalog } = sources;
    let (local, now) = (find_images(invocation, services).await?, now());
    let present = |service: &ServiceSpec| {
        catalog.available_image(service, local.get(&service.container.image))
    };
    let action_for = |service: &ServiceSpec| {
        let origin = ImageOrigin::of_service(project, service);
        select_action(service.pull, origin, flags, present(service).as_ref(), now)
    };
    let may_build = |service: &ServiceSpec| service.has_build && !flags.no_build;
    let with_action =
        |action| services.iter().copied().filter(move |service| action_for(service) == action);
    let (mut to_pull, mut to_build): (Vec<_>, Vec<_>) =
        (with_action(ImageAction::Pull).collect(), with_action(ImageAction::Build).collect());
    if has_no_runtime(invocation, services).await {
        let missing =
            to_pull.iter().filter(|service| may_build(service) && present(service).is_none());
        if let Some(service) = to_build.iter().chain(missing).next() {
            return Err(CliError::Failed(format!(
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
    let transfers = ImageTransfers { invocation, display, quiet: flags.quiet_pull };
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
        build::build_all(invocation, project, &to_build, &BuildFlags::default(), display).await?;
    let local = find_images(invocation, services).await?;
    let mut images = pin_images(services, &local);
    // Two services may build images of the same name. Then each runs its own image, which only its id identifies.
    let has_name = |(service, id): &(String, String)| {
        let service = services.iter().find(|spec| spec.name.as_str() == service);
        let image_of_name = service.and_then(|service| local.get(&service.container.image));
        image_of_name.is_some_and(|image| image.id == *id)
    };
    images.extend(built.clone().into_iter().filter(|built| !has_name(built)));
    catalog.pin(&puller.transfers, services, &local, &built, &mut images).await;
    display.finish();
    Ok(images)
}

/// Pulls several images.
struct ImagePuller<'a> {
    transfers: ImageTransfers<'a>,
    credentials: &'a [RegistryCredentials],
    /// The references of images that can also be built, or that the cluster has. A failed pull of these is only a
    /// warning.
    with_fallback: BTreeSet<&'a str>,
}

impl ImagePuller<'_> {
    /// Pulls the images of services, each only once, and up to [`PULLS_MAX`] at the same time.
    async fn run(&self, services: &[&ServiceSpec]) -> Vec<(String, Result<String, CliError>)> {
        let images: BTreeSet<(String, Option<String>)> = services
            .iter()
            .map(|service| (service.container.image.clone(), service.container.platform.clone()))
            .collect();
        let pulls = images.into_iter().map(|(image, platform)| async move {
            let has_fallback = self.with_fallback.contains(image.as_str());
            let credentials = self.credentials.to_vec();
            let request = Pull { image: image.clone(), platform, credentials };
            let result = self.transfers.run(Direction::Pull, &image, &request, has_fallback).await;
            (image, result)
        });
        stream::iter(pulls).buffer_unordered(PULLS_MAX).collect().await
    }
}

/// `fizz pull`.
pub(crate) async fn pull(invocation: &Invocation, args: PullArgs) -> Result<(), CliError> {
    let project = Project::load(&invocation.globals, &args.services, &invocation.output)?;
    let services = match args.include_deps {
        true => project.with_dependencies(&args.services)?,
        false => project.services(&args.services)?,
    };
    let flags =
        ImageFlags { pull: args.policy.or(Some(PullWhen::Always)), ..ImageFlags::default() };
    let present = find_images(invocation, &services).await?;
    let now = now();
    let needs_pull = |service: &ServiceSpec| {
        let origin = ImageOrigin::of_service(&project, service);
        let has_pull_policy = !matches!(service.pull, PullPolicy::Never | PullPolicy::Build);
        let is_excluded =
            origin == ImageOrigin::Build || (args.ignore_buildable && service.has_build);
        let image = present.get(&service.container.image);
        has_pull_policy
            && !is_excluded
            && select_action(service.pull, origin, &flags, image, now) == ImageAction::Pull
    };
    let services_to_pull: Vec<&ServiceSpec> =
        services.iter().filter(|service| needs_pull(service)).copied().collect();
    if !args.ignore_buildable {
        let only_built = services.iter().filter(|service| {
            service.init_container_of().is_none()
                && ImageOrigin::of_service(&project, service) == ImageOrigin::Build
        });
        for service in only_built {
            let image = &service.container.image;
            invocation.output.note(&format!(" Image {image}  Skipped: it is built from source"));
        }
    }
    let buildable: Vec<_> = services_to_pull.iter().filter(|service| service.has_build).collect();
    let credentials = credentials_for(invocation, &services_to_pull).await?;
    let catalog = ImageCatalog::read(invocation, &services_to_pull).await?;
    let with_fallback = services_to_pull
        .iter()
        .filter(|service| service.has_build || catalog.has(&service.container.image));
    let display = ProgressDisplay::new(invocation.output);
    let puller = ImagePuller {
        transfers: ImageTransfers { invocation, display: &display, quiet: args.quiet },
        credentials: &credentials,
        with_fallback: with_fallback.map(|service| service.container.image.as_str()).collect(),
    };
    let mut results = puller.run(&services_to_pull).await;
    display.finish();
    results.retain(|(image, _)| !catalog.has(image));
    let has_failed = |image: &str| {
        results.iter().any(|(reference, result)| reference == image && result.is_err())
    };
    let not_pulled = buildable.iter().filter(|service| service.init_container_of().is_none());
    let not_pulled = not_pulled.filter(|service| has_failed(&service.container.image));
    let not_pulled: Vec<&str> = not_pulled.map(|service| service.name.as_str()).collect();
    if !not_pulled.is_empty() {
        let names = not_pulled.join(" ");
        invocation.output.note(&format!("To build the missing images, run: fizz build {names}"));
    }
    report_failures(invocation, results, args.ignore_pull_failures)
}

/// Prints the failures of pulls, and returns the last one unless they are ignored.
fn report_failures(
    invocation: &Invocation,
    results: Vec<(String, Result<String, CliError>)>,
    are_ignored: bool,
) -> Result<(), CliError> {
    let mut failure = None;
    for (_, result) in results {
        match result {
            Ok(_) => {}
            Err(error) if are_ignored => invocation.output.warn(&error.to_string()),
            Err(error) => {
                if let Some(previous_error) = failure.replace(error) {
                    invocation.output.error(&previous_error);
                }
            }
        }
    }
    failure.map_or(Ok(()), Err)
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
        let none = ImageFlags::default();
        let pull = |pull| ImageFlags { pull: Some(pull), ..ImageFlags::default() };
        let build = ImageFlags { build: true, ..ImageFlags::default() };
        let no_build = ImageFlags { no_build: true, ..ImageFlags::default() };
        let (always, missing, never) =
            (pull(PullWhen::Always), pull(PullWhen::Missing), pull(PullWhen::Never));
        let older = PullPolicy::OlderThanSeconds(50);
        let pulled = |at| Image { pulled_ms: at, created_ms: 60_000, ..image(&[]) };
        let (undated, old, recent) = (pulled(None), pulled(Some(10_000)), pulled(Some(60_000)));
        for (policy, origin, flags, present, expected) in [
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
            let action = select_action(policy, origin, flags, present, now);
            assert_eq!(action, expected, "{policy:?} {origin:?} {flags:?} {present:?}");
        }
    }
}
