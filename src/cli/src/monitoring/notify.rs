//! `fizz notify`: the channels that receive notifications.

use std::path::PathBuf;

use clap::{Args, Subcommand, builder::PossibleValuesParser};
use fizz_model::WallTime;
use fizz_wire::{AddChannel, Channel, ChannelKind};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        Listing,
        format::{ago, now},
        table::columns,
    },
    security::secrets::read_value,
};

/// `fizz notify`.
#[derive(Debug, Subcommand)]
pub(crate) enum NotifyCommand {
    /// Add a channel, with its URL from a file or standard input
    Add(AddArgs),
    /// List channels, without their URLs
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Send a test message to a channel
    Test {
        /// Name of the channel
        name: String,
    },
    /// Remove channels
    #[command(visible_alias = "remove")]
    Rm {
        /// Names of the channels
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// `fizz notify add`.
#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// Name of the channel
    name: String,
    /// File with the URL [default: standard input]
    file: Option<PathBuf>,
    /// Service that receives the messages
    #[arg(long = "type", value_name = "TYPE", value_parser = PossibleValuesParser::new(ChannelKind::SPELLINGS))]
    kind: String,
}

/// `fizz notify`.
pub(crate) async fn notify(
    invocation: &Invocation,
    command: NotifyCommand,
) -> Result<(), CliError> {
    let client = &invocation.client;
    let output = &invocation.output;
    match command {
        NotifyCommand::Add(args) => add(invocation, args).await,
        NotifyCommand::Ls(listing) => {
            let channels = client.channels().await?;
            output.listing(listing.format, &channels, || channels_table(&channels, now()))
        }
        NotifyCommand::Test { name } => {
            client.test_channel(&name).await?;
            output.line(&format!("Channel {name} accepted the test message."))
        }
        NotifyCommand::Rm { names } => {
            for name in names {
                client.remove_channel(&name).await?;
                output.line(&name)?;
            }
            Ok(())
        }
    }
}

/// Standard output gets only the signing secret of a webhook, so that it can be redirected to a file.
async fn add(
    invocation: &Invocation,
    AddArgs { name, file, kind }: AddArgs,
) -> Result<(), CliError> {
    if name.contains("://")
        || file.as_ref().is_some_and(|file| file.to_string_lossy().contains("://"))
    {
        return Err(CliError::Usage(format!(
            "the URL is a secret, so it is not an argument; run `fizz notify add NAME --type {kind}` and paste it, or give a file"
        )));
    }
    let url = read_value(invocation, "URL: ", file.as_deref()).await?;
    let request = AddChannel { name: name.clone(), kind: kind.into(), url };
    let channel = invocation.client.add_channel(&request).await?;
    invocation
        .output
        .note(&format!("Added channel {name}. Try it with `fizz notify test {name}`."));
    let Some(secret) = channel.signing_secret else { return Ok(()) };
    invocation
        .output
        .note("The receiver verifies messages with this secret, which is shown only once:");
    invocation.output.line(&secret)
}

fn channels_table(channels: &[Channel], now: WallTime) -> String {
    let rows = channels.iter().map(|channel| {
        let status = match (&channel.failure, channel.last_delivery_ms) {
            (Some(why), _) => format!("failing: {why}"),
            (None, Some(_)) if channel.kind == ChannelKind::Heartbeat => "working".to_owned(),
            (None, Some(at_ms)) => format!("last message {}", ago(now, at_ms).to_lowercase()),
            (None, None) => "nothing sent yet".to_owned(),
        };
        [
            channel.name.clone(),
            channel.kind.to_string(),
            channel.host.clone(),
            ago(now, channel.created_ms),
            status,
        ]
    });
    columns(["NAME", "TYPE", "HOST", "CREATED", "STATUS"], rows)
}
