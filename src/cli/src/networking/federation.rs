//! `fizz federation`: the neighbours of the cluster, and the services that it shares with them.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};
use fizz_client::token_file::read_token;
use fizz_model::WallTime;
use fizz_wire::{
    AcceptInvitation, CreateInvitation, Federation, LinkState, Neighbour, SecretValue,
};
use tokio::time::{Instant, sleep};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{
        Listing,
        format::{now, relative_time},
        table::columns,
    },
    security::secrets::read_value,
};

/// How long `join` waits for the link, and the interval of checking it.
const LINK_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// `fizz federation`.
#[derive(Debug, Subcommand)]
pub(crate) enum FederationCommand {
    /// Invite another cluster to become a neighbour, and print its token
    Invite(InviteArgs),
    /// Accept the invitation of another cluster
    Join(JoinArgs),
    /// List neighbours, exports and imports
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Remove neighbours or invitations, and close their connections
    #[command(visible_alias = "remove")]
    Rm {
        /// Names of the neighbours
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// `fizz federation invite`.
#[derive(Args, Debug)]
pub(crate) struct InviteArgs {
    /// Name for the other cluster in this one
    name: String,
    /// Addresses at which the other cluster reaches the gateways of this one [default: those of the nodes]
    #[arg(long, value_name = "HOST[:PORT]", value_delimiter = ',')]
    at: Vec<String>,
}

/// `fizz federation join`.
#[derive(Args, Debug)]
pub(crate) struct JoinArgs {
    /// Name for the other cluster in this one
    name: String,
    /// File with the token [default: standard input]
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

/// `fizz federation`.
pub(crate) async fn run(
    invocation: &Invocation,
    command: FederationCommand,
) -> Result<(), CliError> {
    let client = &invocation.client;
    let output = &invocation.output;
    match command {
        FederationCommand::Invite(args) => invite(invocation, args).await,
        FederationCommand::Join(args) => join(invocation, args).await,
        FederationCommand::Ls(listing) => {
            let federation = client.federation().await?;
            for warning in &federation.warnings {
                output.warn(warning);
            }
            output.listing(listing.format, &federation, || tables(&federation, now()))
        }
        FederationCommand::Rm { names } => {
            for name in names {
                client.remove_neighbour(&name).await?;
                output.line(&name)?;
            }
            Ok(())
        }
    }
}

/// Standard output gets only the token, so that it can be redirected to a file.
async fn invite(
    invocation: &Invocation,
    InviteArgs { name, at }: InviteArgs,
) -> Result<(), CliError> {
    let output = &invocation.output;
    let request = CreateInvitation { name, addresses: at };
    let invitation = invocation.client.create_invitation(&request).await?;
    for warning in &invitation.warnings {
        output.warn(warning);
    }
    output.note(&format!(
        "The token is valid once, for an hour. In the other cluster, run `fizz federation join NAME` and paste it.\n\
         That cluster must reach the gateways ({}) by TCP at {}.",
        invitation.gateways.join(", "),
        invitation.addresses.join(", ")
    ));
    output.line(&invitation.token)
}

async fn join(
    invocation: &Invocation,
    JoinArgs { name, token_file }: JoinArgs,
) -> Result<(), CliError> {
    let is_token = |text: &str| text.starts_with("fizz-invite-");
    if is_token(&name) || token_file.as_ref().is_some_and(|file| is_token(&file.to_string_lossy()))
    {
        let message = "the token is a secret, so it is not an argument; run `fizz federation join NAME` and paste it";
        return Err(CliError::Usage(message.to_owned()));
    }
    let value = read_value(invocation, "Token: ", token_file.as_deref()).await?;
    let token = SecretValue(read_token(&value.0[..], "the token")?.into_bytes().into());
    let client = &invocation.client;
    let request = AcceptInvitation { name: name.clone(), token };
    client.accept_invitation(&request).await?;
    let deadline = Instant::now() + LINK_TIMEOUT;
    loop {
        let federation = client.federation().await?;
        let neighbour = federation.neighbours.into_iter().find(|neighbour| neighbour.name == name);
        if neighbour.as_ref().is_some_and(|neighbour| neighbour.state == LinkState::Up) {
            return invocation.output.line(&format!("Connected to {name}."));
        }
        if Instant::now() > deadline {
            let error = neighbour
                .and_then(|it| it.error)
                .map(|error| format!(" ({error})"))
                .unwrap_or_default();
            return Err(CliError::Failed(format!(
                "{name} is now a neighbour, but no gateway has connected to it yet{error}; they keep trying, and `fizz \
                 federation ls` shows the state"
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn tables(federation: &Federation, now: WallTime) -> String {
    let ports = |ports: &[u16]| ports.iter().map(u16::to_string).collect::<Vec<_>>().join(",");
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let neighbours = federation.neighbours.iter().map(|neighbour| {
        let round_trip =
            neighbour.round_trip_ms.map(|millis| format!("{millis} ms")).unwrap_or_default();
        [
            neighbour.name.clone(),
            or_dash(round_trip),
            or_dash(neighbour.gateways.join(",")),
            status(neighbour, now),
        ]
    });
    let mut tables = vec![columns(["NEIGHBOUR", "ROUND TRIP", "GATEWAYS", "STATUS"], neighbours)];
    if !federation.exports.is_empty() {
        let exports = federation.exports.iter();
        let rows = exports.map(|it| {
            [it.service.clone(), ports(&it.ports), it.to.join(","), it.health.to_string()]
        });
        tables.push(columns(["EXPORT", "PORTS", "TO", "HEALTH"], rows));
    }
    let offers = federation.neighbours.iter().flat_map(|neighbour| {
        let offers = neighbour.offers.iter();
        offers.map(|it| {
            [it.service.clone(), ports(&it.ports), neighbour.name.clone(), it.health.to_string()]
        })
    });
    if offers.clone().next().is_some() {
        tables.push(columns(["OFFERED", "PORTS", "BY", "HEALTH"], offers));
    }
    if !federation.imports.is_empty() {
        let rows = federation.imports.iter().map(|it| {
            let source = or_dash(it.source.clone().unwrap_or_default());
            [it.name.clone(), it.service.clone(), it.from.join(","), source, it.health.to_string()]
        });
        tables.push(columns(["IMPORT", "SERVICE", "FROM", "USING", "HEALTH"], rows));
    }
    tables.join("\n\n")
}

fn status(neighbour: &Neighbour, now: WallTime) -> String {
    let state = match (&neighbour.state, neighbour.expires_ms) {
        (LinkState::Invited, Some(end)) => {
            format!("invited, expires {}", relative_time(now, end).to_lowercase())
        }
        (LinkState::UsedTwice, _) => "invitation used twice; remove it and invite again".to_owned(),
        (state, _) => state.to_string(),
    };
    neighbour.error.as_ref().map_or(state.clone(), |error| format!("{state}: {error}"))
}
