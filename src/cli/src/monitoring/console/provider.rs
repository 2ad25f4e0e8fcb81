//! `fizz console provider`: the OpenID Connect provider with which people sign in to the published console.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use fizz_model::{Millis, counted};
use fizz_wire::{IdentityProvider, SetIdentityProvider};

use crate::{
    cluster::tokens::parse_lifetime, error::CliError, invocation::Invocation,
    networking::certificates::read_pem, output::Listing, security::secrets::read_value,
};

/// `fizz console provider`.
#[derive(Debug, Subcommand)]
pub(super) enum ProviderCommand {
    /// Let people sign in with an OpenID Connect provider, or replace its settings
    Add(AddArgs),
    /// Show the provider's settings, without the client secret
    Show(Listing),
    /// Remove the provider, and end the logins through it
    #[command(visible_alias = "remove")]
    Rm,
}

/// `fizz console provider add`.
#[derive(Args, Debug)]
pub(super) struct AddArgs {
    /// URL of the provider
    issuer: String,
    /// File with the client secret [default: standard input]
    file: Option<PathBuf>,
    /// ID that the provider has given to the console
    #[arg(long, value_name = "ID")]
    client_id: String,
    /// Name on the sign-in button [default: the issuer's host]
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,
    /// Scopes to ask for, separated by commas [default: email, profile, and groups if the provider has it]
    #[arg(long = "scope", value_name = "SCOPE", value_delimiter = ',')]
    scopes: Option<Vec<String>>,
    /// Claim that lists a person's groups [default: groups]
    #[arg(long, value_name = "CLAIM")]
    groups_claim: Option<String>,
    /// Root certificate to verify the provider with, if the nodes don't already trust it
    #[arg(long, value_name = "FILE")]
    root: Option<PathBuf>,
    /// How long a login is valid; at most 30d
    #[arg(long, value_name = "SPAN", default_value = "12h", value_parser = parse_lifetime)]
    ttl: Millis,
}

/// `fizz console provider`.
pub(super) async fn run(invocation: &Invocation, command: ProviderCommand) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    match command {
        ProviderCommand::Add(args) => add(invocation, args).await,
        ProviderCommand::Show(listing) => {
            let provider = client.identity_provider().await?;
            output.listing(listing.format, &provider, || describe(&provider))
        }
        ProviderCommand::Rm => {
            client.remove_identity_provider().await?;
            output.line("Removed the provider, and ended the logins through it. The mappings stay.")
        }
    }
}

async fn add(invocation: &Invocation, args: AddArgs) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let AddArgs { issuer, file, client_id, name, scopes, groups_claim, root, ttl } = args;
    // The name of a file that does not exist may be the secret itself, and must not be repeated.
    if file.as_ref().is_some_and(|file| file.as_os_str() != "-" && !file.exists()) {
        let message = "the file with the client secret does not exist; give the secret in a file or on standard input, \
                       and not as an argument";
        return Err(CliError::Usage(message.to_owned()));
    }
    let roots = root.map(|path| read_pem(&path)).transpose()?.map(|pem| pem.to_string());
    let previous = match client.identity_provider().await {
        Err(error) if error.is_not_found() => None,
        previous => Some(previous?),
    };
    let request = SetIdentityProvider {
        issuer,
        client_id,
        client_secret: read_value(invocation, "Client secret: ", file.as_deref()).await?,
        name,
        scopes,
        groups_claim,
        roots,
        ttl_ms: ttl.0,
    };
    let provider = client.set_identity_provider(&request).await?;
    output.line(&describe(&provider))?;
    if previous.is_some() {
        output.note("The logins through the previous settings have ended.");
    }
    let mappings = client.mappings().await?.len();
    if mappings == 0 {
        output.note("Nobody can sign in until you run `fizz console mapping add`.");
    } else if previous.is_none_or(|previous| previous.issuer != provider.issuer) {
        output.warn(&format!(
            "this provider now decides who matches {}; check with `fizz console mapping ls`",
            counted(mappings, "existing mapping")
        ));
    }
    Ok(())
}

fn describe(provider: &IdentityProvider) -> String {
    let unpublished = "none until you run `fizz console publish`";
    let scopes = ["openid"].into_iter().chain(provider.scopes.iter().map(String::as_str));
    let rows: [(&str, &str); _] = [
        ("Name:", &provider.name),
        ("Issuer:", &provider.issuer),
        ("Client ID:", &provider.client_id),
        ("Redirect URI:", provider.redirect_uri.as_deref().unwrap_or(unpublished)),
        ("Scopes:", &scopes.collect::<Vec<_>>().join(" ")),
        ("Groups claim:", &provider.groups_claim),
        ("Roots:", if provider.has_roots { "its own" } else { "those of the nodes" }),
        ("Logins last:", &Millis(provider.ttl_ms).to_string()),
    ];
    rows.map(|(label, value)| format!("{label:<14}{value}")).join("\n")
}
