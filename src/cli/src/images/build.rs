//! `fizz build`: builds the images of services, and in a cluster shares them with all nodes.

use std::collections::BTreeSet;

use clap::Args;
use fizz_client::images::{
    build::build_all,
    build_request::BuildFlags,
    image_catalog::{self, ImageCatalog},
    image_transfer::ImageTransfers,
};

use super::{
    image_progress::{self, Quiet},
    push::{self, PushFlags},
};
use crate::{error::CliError, invocation::Invocation, output::progress_display::ProgressDisplay};

/// `fizz build`.
#[derive(Args, Debug)]
pub(crate) struct BuildArgs {
    /// Services to build [default: all]
    pub(crate) services: Vec<String>,
    /// Set build-time variables for services
    #[arg(long, value_name = "NAME=VALUE")]
    pub(crate) build_arg: Vec<String>,
    /// Do not use cache when building the image
    #[arg(long)]
    pub(crate) no_cache: bool,
    /// Build on this node, for example to target its architecture
    #[arg(long, value_name = "NODE", conflicts_with = "push")]
    pub(crate) on: Option<String>,
    /// Always attempt to pull a newer version of the image
    #[arg(long)]
    pub(crate) pull: bool,
    /// Push service images
    #[arg(long)]
    pub(crate) push: bool,
    /// Suppress the build output
    #[arg(short, long)]
    pub(crate) quiet: bool,
    /// Also build dependencies (transitively)
    #[arg(long)]
    pub(crate) with_dependencies: bool,
}

/// `fizz build`.
pub(crate) async fn build(invocation: &Invocation, args: BuildArgs) -> Result<(), CliError> {
    let project = invocation.load_project(&args.services)?;
    let services = match args.with_dependencies {
        true => project.with_dependencies(&args.services)?,
        false => project.services(&args.services)?,
    };
    let buildable: Vec<_> = services.into_iter().filter(|service| service.has_build).collect();
    if buildable.is_empty() {
        invocation.output.warn("no services to build");
    }
    let flags = BuildFlags {
        no_cache: args.no_cache,
        pull: args.pull,
        args: args.build_arg,
        quiet: args.quiet,
        node: args.on,
    };
    let display = ProgressDisplay::new(invocation.output);
    let quiet = Quiet { transfers: args.quiet, builds: args.quiet };
    let on_event = image_progress::show(&display, invocation.output, quiet);
    let client = &invocation.client;
    let catalog = ImageCatalog::read(client, &buildable).await?;
    let ids = build_all(client, &project, &buildable, &flags, &on_event).await?;
    if let Some(node) = catalog.sharing_node() {
        let transfers = ImageTransfers { client, on_event: &on_event };
        let images = buildable.iter().filter_map(|service| {
            Some((&service.container.image, ids.get(service.name.as_str())?))
        });
        for (name, id) in
            images.filter(|(_, id)| !image_catalog::is_shared(id)).collect::<BTreeSet<_>>()
        {
            let node = flags.node.as_deref().unwrap_or(node);
            image_catalog::share(&transfers, node, name, Some(id)).await?;
        }
    }
    display.finish();
    if args.push {
        let flags = PushFlags { quiet: args.quiet, ..PushFlags::default() };
        push::push_all(invocation, &project, &buildable, flags).await?;
    }
    Ok(())
}
