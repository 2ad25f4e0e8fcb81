//! `fizz version`: the versions of this command and of the daemon.

use clap::Args;
use fizz_wire::Version;
use serde_json::json;

use super::{
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing},
};

/// `fizz version`.
#[derive(Args, Debug)]
pub(super) struct VersionArgs {
    /// Show only the client's version number
    #[arg(long)]
    pub(super) short: bool,
    /// Docker Compose's name for `--output`
    #[arg(short = 'f', hide = true)]
    compose_format: Option<ListFormat>,
    #[command(flatten)]
    pub(super) listing: Listing,
}

/// `fizz version`: this command's version is printed even if no daemon answers.
pub(super) async fn version(invocation: &Invocation, args: VersionArgs) -> Result<(), CliError> {
    let client_version = env!("CARGO_PKG_VERSION");
    let output = &invocation.output;
    if args.short {
        return output.line(client_version);
    }
    let daemon = invocation.client.version().await;
    match args.compose_format.unwrap_or(args.listing.format) {
        ListFormat::Json => {
            output.json(&json!({"version": client_version, "client": client_version, "daemon": daemon.as_ref().ok()}))?
        }
        ListFormat::Table => {
            output.line(&format!("Fizz     {client_version}"))?;
            if let Ok(daemon) = &daemon {
                output.line(&version_text(daemon))?;
            }
        }
    }
    daemon.map(|_| ())
}

fn version_text(daemon: &Version) -> String {
    let runtime = daemon.runtime.as_deref().unwrap_or("unreachable");
    format!(
        "Daemon   {} (API {})\nRuntime  {runtime}\nKernel   {} {}",
        daemon.version, daemon.api, daemon.kernel, daemon.architecture
    )
}
