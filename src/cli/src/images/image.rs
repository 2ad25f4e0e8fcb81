//! `fizz image`: the cluster's own image store, which needs no registry.

use std::{io::IsTerminal, path::PathBuf};

use clap::{Args, Subcommand};
use fizz_client::images::{image_archive, image_catalog, image_transfer::ImageTransfers};
use fizz_wire::ClusterImage;

use super::{
    image_progress::{self, Quiet},
    registries,
};
use crate::{
    containers::container_row::short_id,
    error::CliError,
    invocation::Invocation,
    output::{
        format::decimal_bytes,
        progress_display::ProgressDisplay,
        progress_row::Severity,
        rows::{Field, Rows},
        table::columns,
    },
};

/// The fields of an image that a Go template in `--format` can use.
const FIELDS: [Field<ClusterImage>; 6] = [
    Field("Names", "NAME", |image| names(image).join(",").into()),
    Field("Digest", "DIGEST", |image| image.digest.clone().into()),
    Field("Platforms", "PLATFORM", |image| image.platforms.join(",").into()),
    Field("Size", "SIZE", |image| image.size_bytes.into()),
    Field("Nodes", "NODES", |image| image.nodes.join(",").into()),
    Field("Services", "USED BY", |image| image.services.join(",").into()),
];

/// `fizz image`.
#[derive(Debug, Subcommand)]
pub(crate) enum ImageCommand {
    /// List the cluster's images and the nodes that store them
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Push images from the local Docker or Podman to the cluster
    Push(PushArgs),
    /// Load images into the cluster from a `docker save` archive
    Load(LoadArgs),
    /// Remove images that no current or past version of a deployment uses, on all nodes
    Prune(PruneArgs),
    /// List the services whose registry has a newer image
    Outdated(registries::OutdatedArgs),
    /// Store the login with which the nodes pull from a registry; the password is read from standard input
    Login(registries::LoginArgs),
    /// Remove the stored login of a registry
    Logout {
        /// Host of the registry
        #[arg(default_value = "docker.io")]
        registry: String,
    },
}

/// `fizz image ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only display digests
    #[arg(short, long)]
    quiet: bool,
    #[command(flatten)]
    rows: Rows,
}

/// `fizz image push`.
#[derive(Args, Debug)]
pub(crate) struct PushArgs {
    /// Image names
    #[arg(required = true)]
    names: Vec<String>,
}

/// `fizz image load`.
#[derive(Args, Debug)]
pub(crate) struct LoadArgs {
    /// Archive in Docker or OCI format, or `-` for standard input
    #[arg(default_value = "-")]
    archive: PathBuf,
    /// The same as ARCHIVE, as in `docker load`
    #[arg(short, long, value_name = "ARCHIVE", conflicts_with = "archive")]
    input: Option<PathBuf>,
    /// Name for the image, instead of the names in the archive
    #[arg(long, value_name = "NAME[:TAG]")]
    name: Option<String>,
}

/// `fizz image prune`.
#[derive(Args, Debug)]
pub(crate) struct PruneArgs {
    /// Do not ask for confirmation
    #[arg(short = 'y', long, visible_alias = "force")]
    yes: bool,
}

/// `fizz image`.
pub(crate) async fn image(invocation: &Invocation, command: ImageCommand) -> Result<(), CliError> {
    match command {
        ImageCommand::Ls(args) => list(invocation, &args).await,
        ImageCommand::Push(args) => push(invocation, &args.names).await,
        ImageCommand::Load(args) => load(invocation, &args).await,
        ImageCommand::Prune(args) => prune(invocation, &args).await,
        ImageCommand::Outdated(args) => registries::outdated(invocation, &args).await,
        ImageCommand::Login(args) => registries::log_in(invocation, args).await,
        ImageCommand::Logout { registry } => registries::log_out(invocation, &registry).await,
    }
}

async fn list(invocation: &Invocation, args: &LsArgs) -> Result<(), CliError> {
    let (mut images, warnings) = invocation.client.cluster_images().await?;
    for warning in &warnings {
        invocation.output.warn(warning);
    }
    images.sort_by_cached_key(|image| (image.names.is_empty(), names(image).join(",")));
    if args.quiet {
        for image in &images {
            invocation.output.line(&image.digest)?;
        }
        return Ok(());
    }
    args.rows.format.print(&invocation.output, &FIELDS, &images, images_table)
}

fn images_table(images: &[ClusterImage]) -> String {
    let list = |items: &[String]| if items.is_empty() { "-".to_owned() } else { items.join(", ") };
    let rows = images.iter().map(|image| {
        let size =
            if image.nodes.is_empty() { "-".to_owned() } else { decimal_bytes(image.size_bytes) };
        let platforms = list(&image.platforms);
        let nodes = list(&image.nodes);
        [
            list(&names(image)),
            short_digest(&image.digest),
            platforms,
            size,
            nodes,
            list(&image.services),
        ]
    });
    columns(["NAME", "DIGEST", "PLATFORM", "SIZE", "NODES", "USED BY"], rows)
}

fn names(image: &ClusterImage) -> Vec<String> {
    image.names.iter().map(|name| name.name.clone()).collect()
}

fn short_digest(digest: &str) -> String {
    short_id(digest.trim_start_matches("sha256:"), false).to_owned()
}

async fn push(invocation: &Invocation, names: &[String]) -> Result<(), CliError> {
    let display = ProgressDisplay::new(invocation.output);
    let on_event = image_progress::show(&display, invocation.output, Quiet::default());
    let transfers = ImageTransfers { client: &invocation.client, on_event: &on_event };
    for name in names {
        if let Some(node) = local_node_with(invocation, name).await? {
            image_catalog::share(&transfers, &node, name, None).await?;
            continue;
        }
        display.show(&image_progress::row(name, "Sharing", Severity::Working));
        let uploaded = image_archive::upload_saved(&invocation.client, name).await;
        uploaded.inspect_err(|_| {
            display.show(&image_progress::row(name, "Failed", Severity::Failed))
        })?;
        display.show(&image_progress::row(name, "Shared", Severity::Done));
    }
    display.finish();
    Ok(())
}

/// This machine's node, if its engine has an image. Then no archive is needed.
async fn local_node_with(invocation: &Invocation, name: &str) -> Result<Option<String>, CliError> {
    let client = &invocation.client;
    if !client.is_local() {
        return Ok(None);
    }
    let Some(runtime) = client.version().await?.runtime else { return Ok(None) };
    // containerd builds nothing, so a Docker or Podman beside it has the image that the user means.
    if client.image(name).await.is_err()
        || (runtime.starts_with("containerd") && image_archive::engine_with(name).await.is_some())
    {
        return Ok(None);
    }
    Ok(Some(client.cluster().await?.node))
}

async fn load(invocation: &Invocation, args: &LoadArgs) -> Result<(), CliError> {
    let name = args.name.as_deref();
    let archive = args.input.as_ref().unwrap_or(&args.archive);
    let images = if archive.as_os_str() != "-" {
        let cannot_read = || CliError::io(format!("can't read {}", archive.display()));
        if archive.is_dir() {
            return Err(cannot_read()(std::io::ErrorKind::IsADirectory.into()));
        }
        let file = tokio::fs::File::open(archive).await.map_err(cannot_read())?;
        image_archive::upload(&invocation.client, file, name).await?
    } else if std::io::stdin().is_terminal() {
        let message = "specify an archive, or pipe one in: `docker save app:7 | fizz image load`";
        return Err(CliError::Usage(message.into()));
    } else {
        image_archive::upload(&invocation.client, tokio::io::stdin(), name).await?
    };
    for image in &images {
        for name in names(image) {
            invocation.output.line(&format!("Loaded image: {name}"))?;
        }
        if image.names.is_empty() {
            let digest = short_digest(&image.digest);
            invocation.output.warn(&format!(
                "image {digest} has no name, so no service can use it; load it again with --name"
            ));
        }
    }
    Ok(())
}

async fn prune(invocation: &Invocation, args: &PruneArgs) -> Result<(), CliError> {
    let client = &invocation.client;
    let output = &invocation.output;
    let question = "Remove all cluster images that no deployment uses, including pushed images?";
    if !args.yes && std::io::stdin().is_terminal() && !output.confirm(question)? {
        return Ok(());
    }
    let (pruned, warnings) = client.prune_cluster_images().await?;
    for warning in &warnings {
        output.warn(warning);
    }
    for node in &pruned {
        for digest in &node.digests {
            output.line(&format!("Deleted: {} on {}", short_digest(digest), node.node))?;
        }
    }
    let bytes = pruned.iter().map(|node| node.bytes).sum();
    output.line(&format!("Total reclaimed space: {}", decimal_bytes(bytes)))
}
