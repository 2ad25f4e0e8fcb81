//! `fizz image outdated`, `login` and `logout`: what the nodes do with registries by themselves.

use clap::Args;
use fizz_wire::{ImageFreshness, ImageStatus, RegistryCredentials};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{Listing, table::columns},
    security::secrets::read_value,
};

/// `fizz image outdated`.
#[derive(Args, Debug)]
pub(crate) struct OutdatedArgs {
    /// Also list the images that are up to date
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    listing: Listing,
}

/// `fizz image login`.
#[derive(Args, Debug)]
pub(crate) struct LoginArgs {
    /// Host of the registry
    #[arg(default_value = "docker.io")]
    registry: String,
    /// Name of the user
    #[arg(short, long, value_name = "NAME")]
    username: String,
    /// Accepted as by `docker login`: the password is always read from standard input
    #[arg(long, hide = true)]
    password_stdin: bool,
}

pub(super) async fn outdated(invocation: &Invocation, args: &OutdatedArgs) -> Result<(), CliError> {
    let project = invocation.globals.project_name.as_deref();
    let mut images = invocation.client.image_updates(project).await?;
    images.retain(|image| args.all || image.state != ImageFreshness::Current);
    invocation.output.listing(args.listing.format, &images, || {
        columns(
            ["PROJECT", "SERVICES", "IMAGE", "NEWER", "STATUS"],
            images.iter().map(outdated_row),
        )
    })
}

fn outdated_row(image: &ImageStatus) -> [String; 5] {
    let digest = image.newer_digest.as_ref().and_then(|it| it.get(7..19));
    let newer =
        image.newer_tag.as_ref().zip(digest).map(|(tag, digest)| format!("{tag} ({digest})"));
    let status = if image.detail.is_empty() {
        image.state.to_string()
    } else {
        format!("{}: {}", image.state, image.detail)
    };
    [
        image.project.clone(),
        image.services.join(","),
        image.image.clone(),
        newer.unwrap_or_else(|| "-".to_owned()),
        status,
    ]
}

pub(super) async fn log_in(
    invocation: &Invocation,
    LoginArgs { registry, username, .. }: LoginArgs,
) -> Result<(), CliError> {
    let password = read_value(invocation, "Password or token: ", None).await?;
    let password = String::from_utf8_lossy(&password.0).trim_end_matches(['\r', '\n']).to_owned();
    let login = RegistryCredentials { registry, username, password, identity_token: String::new() };
    invocation.client.add_registry_login(&login).await?;
    invocation.output.note(&format!(
        "The nodes pull from {} as {}. The login is stored without a check.",
        login.registry, login.username
    ));
    Ok(())
}

pub(super) async fn log_out(invocation: &Invocation, registry: &str) -> Result<(), CliError> {
    invocation.client.remove_registry_login(registry).await?;
    invocation.output.line(registry)
}
