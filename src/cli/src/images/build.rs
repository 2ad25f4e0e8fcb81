//! `fizz build`: builds the images of services, and in a cluster shares them with all nodes.

use std::collections::BTreeSet;

use clap::Args;
use fizz_client::Project;
use fizz_client::images::{
    build::build_all,
    build_request::BuildFlags,
    image_catalog::{self, ImageCatalog},
    image_transfer::ImageTransfers,
};
use serde_json::Value;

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
    /// Build with this builder of `docker buildx` on this machine
    #[arg(long, value_name = "NAME", conflicts_with = "on")]
    pub(crate) builder: Option<String>,
    /// Set SSH authentications used when building service images (use `default` for your SSH agent)
    #[arg(long, value_name = "ID[=PATH]", conflicts_with = "on")]
    pub(crate) ssh: Vec<String>,
    /// Has no effect, as with BuildKit in Docker Compose
    #[arg(short, long, hide = true)]
    pub(crate) memory: Option<String>,
    /// Images have no attestations
    #[arg(long, hide = true, value_parser = ["false"])]
    pub(crate) provenance: Option<String>,
    #[arg(long, hide = true, value_parser = ["false"])]
    pub(crate) sbom: Option<String>,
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

/// Adds the options for `docker buildx` to each `build:` of a project.
fn add_buildx_options(project: &mut Project, args: &BuildArgs) {
    let services =
        project.model.get_mut("services").and_then(Value::as_object_mut).into_iter().flatten();
    for build in services.filter_map(|(_, service)| service.get_mut("build")?.as_object_mut()) {
        build.extend(args.builder.iter().map(|name| ("builder".to_owned(), name.as_str().into())));
        if let Some(keys) = build.entry("ssh").or_insert(Value::Array(vec![])).as_array_mut() {
            keys.extend(args.ssh.iter().map(|key| key.as_str().into()));
        }
    }
}

/// `fizz build`.
pub(crate) async fn build(invocation: &Invocation, args: BuildArgs) -> Result<(), CliError> {
    let mut project = invocation.load_project(&args.services)?;
    add_buildx_options(&mut project, &args);
    if args.memory.is_some() {
        invocation.output.warn("--memory is ignored: BuildKit can't limit the memory of a build");
    }
    let services = if args.with_dependencies {
        project.with_dependencies(&args.services)?
    } else {
        project.services(&args.services)?
    };
    let buildable: Vec<_> = services.into_iter().filter(|service| service.has_build).collect();
    if buildable.is_empty() {
        invocation.output.warn("no services to build");
    }
    if invocation.is_dry_run() {
        let images: BTreeSet<&String> =
            buildable.iter().map(|service| &service.container.image).collect();
        return invocation.show_planned("Image", images, "built");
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
