//! `fizz pull`: has the node pull the images of services.

use std::collections::BTreeSet;

use clap::Args;
use fizz_client::images::{
    image_catalog::ImageCatalog,
    image_transfer::ImageTransfers,
    pull::{
        ImageAction, ImageOptions, ImageOrigin, ImagePuller, credentials_for, find_images,
        select_action,
    },
};
use fizz_model::spec::{PullPolicy, ServiceSpec};

use super::image_progress::{self, Quiet};
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{format::now, progress_display::ProgressDisplay},
};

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

impl From<PullWhen> for PullPolicy {
    fn from(when: PullWhen) -> Self {
        match when {
            PullWhen::Always => Self::Always,
            PullWhen::Missing => Self::Missing,
            PullWhen::Never => Self::Never,
        }
    }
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

/// `fizz pull`.
pub(crate) async fn pull(invocation: &Invocation, args: PullArgs) -> Result<(), CliError> {
    let project = invocation.load_project(&args.services)?;
    let services = if args.include_deps {
        project.with_dependencies(&args.services)?
    } else {
        project.services(&args.services)?
    };
    let policy = args.policy.map_or(PullPolicy::Always, PullPolicy::from);
    let options = ImageOptions { pull: Some(policy), ..ImageOptions::default() };
    let client = &invocation.client;
    let present = find_images(client, &services).await?;
    let now = now();
    let services_to_pull: Vec<&ServiceSpec> = services
        .iter()
        .filter(|service| {
            let origin = ImageOrigin::of_service(&project, service);
            let has_pull_policy = !matches!(service.pull, PullPolicy::Never | PullPolicy::Build);
            let is_excluded =
                origin == ImageOrigin::Build || (args.ignore_buildable && service.has_build);
            let image = present.get(&service.container.image);
            has_pull_policy
                && !is_excluded
                && select_action(service.pull, origin, &options, image, now) == ImageAction::Pull
        })
        .copied()
        .collect();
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
    if invocation.is_dry_run() {
        let images: BTreeSet<&String> =
            services_to_pull.iter().map(|service| &service.container.image).collect();
        return invocation.show_planned("Image", images, "pulled");
    }
    let buildable: Vec<_> = services_to_pull.iter().filter(|service| service.has_build).collect();
    let credentials = credentials_for(client, &services_to_pull).await?;
    let catalog = ImageCatalog::read(client, &services_to_pull).await?;
    let with_fallback = services_to_pull
        .iter()
        .filter(|service| service.has_build || catalog.has(&service.container.image));
    let display = ProgressDisplay::new(invocation.output);
    let on_event = image_progress::show(&display, invocation.output, Quiet::transfers(args.quiet));
    let puller = ImagePuller {
        transfers: ImageTransfers { client, on_event: &on_event },
        credentials: &credentials,
        with_fallback: with_fallback.map(|service| service.container.image.as_str()).collect(),
    };
    let mut results = puller.run(&services_to_pull).await;
    display.finish();
    results.retain(|(image, _)| !catalog.has(image));
    let not_pulled = buildable.iter().filter(|service| service.init_container_of().is_none());
    let not_pulled = not_pulled.filter(|service| {
        results.iter().any(|(image, result)| *image == service.container.image && result.is_err())
    });
    let not_pulled: Vec<&str> = not_pulled.map(|service| service.name.as_str()).collect();
    if !not_pulled.is_empty() {
        let names = not_pulled.join(" ");
        invocation.output.note(&format!("To build the missing images, run: fizz build {names}"));
    }
    let errors = results.into_iter().filter_map(|(_, result)| result.err());
    invocation.output.failures(errors, args.ignore_pull_failures)
}
