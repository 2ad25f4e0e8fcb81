//! `fizz address`: floating addresses.

use std::{net::IpAddr, time::Duration};

use clap::{Args, Subcommand};
use fizz_wire::{AddAddress, AddressState, FloatingAddress, MoveAddress};
use tokio::time::{Instant, sleep};

use crate::{
    error::CliError,
    invocation::Invocation,
    output::{Listing, table::columns},
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long a command waits for an address to reach its node, without a job and with one.
const MOVE_TIMEOUT: Duration = Duration::from_secs(30);
const JOB_TIMEOUT: Duration = Duration::from_secs(240);

/// `fizz address`.
#[derive(Debug, Subcommand)]
pub(crate) enum AddressCommand {
    /// Add an address that one node holds, and another takes over if it fails
    Add(AddArgs),
    /// List floating addresses and their nodes
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Move a floating address to another node
    #[command(visible_alias = "mv")]
    Move {
        /// Floating address
        address: IpAddr,
        /// Node that is to hold it [default: the next candidate]
        #[arg(value_name = "NODE")]
        to: Option<String>,
    },
    /// Remove floating addresses
    #[command(visible_alias = "remove")]
    Rm {
        /// Floating addresses
        #[arg(required = true, value_name = "ADDRESS")]
        addresses: Vec<IpAddr>,
    },
}

/// `fizz address add`.
#[derive(Args, Debug)]
pub(crate) struct AddArgs {
    /// Unused IPv4 or IPv6 address, without a prefix length
    address: IpAddr,
    /// Let only these nodes hold it, separated by commas
    #[arg(long, value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<String>,
    /// Run this job on each new holder, for example to call a cloud's API
    #[arg(long, value_name = "PROJECT/JOB")]
    on_move: Option<String>,
}

/// `fizz address`.
pub(crate) async fn run(invocation: &Invocation, command: AddressCommand) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    match command {
        AddressCommand::Add(AddArgs { address, nodes, on_move }) => {
            let request = AddAddress { address: address.to_string(), nodes, on_move };
            let added = client.add_floating_address(&request).await?;
            let held = wait_until_held(invocation, &added, |_| true).await?;
            if held.candidates.len() < 2 {
                output.warn(&format!("no other node can take over {address}"));
            }
            Ok(())
        }
        AddressCommand::Ls(listing) => {
            let addresses = client.floating_addresses().await?;
            output.listing(listing.format, &addresses, || table(&addresses))
        }
        AddressCommand::Move { address, to } => {
            let moving =
                client.move_floating_address(&address.to_string(), &MoveAddress { to }).await?;
            wait_until_held(invocation, &moving, |it| it.node.as_ref() == moving.candidates.first())
                .await
                .map(drop)
        }
        AddressCommand::Rm { addresses } => {
            for address in addresses.iter().map(ToString::to_string) {
                client.remove_floating_address(&address).await?;
                output.line(&address)?;
            }
            Ok(())
        }
    }
}

/// Waits until the addresses of a draining node work on other nodes. Returns whether all have left it.
pub(crate) async fn wait_for_handovers(
    invocation: &Invocation,
    node: &str,
) -> Result<bool, CliError> {
    let addresses = match invocation.client.floating_addresses().await {
        // An older node has no floating addresses.
        Err(error) if error.is_not_found() => vec![],
        addresses => addresses?,
    };
    // Until its job has succeeded, a routed address may still lead to the node.
    let affected = addresses.iter().filter(|it| {
        it.node.as_deref() == Some(node)
            || [AddressState::Moving, AddressState::JobFailed].contains(&it.state)
    });
    let mut have_left = true;
    for address in affected {
        let held = wait_until_held(invocation, address, |_| true).await?;
        if held.node.as_deref() == Some(node) {
            invocation.output.warn(&format!("no other node can take over {}", held.address));
            have_left = false;
        }
    }
    Ok(have_left)
}

/// Waits until a node holds an address and `is_done` agrees, and prints that.
async fn wait_until_held(
    invocation: &Invocation,
    before: &FloatingAddress,
    is_done: impl Fn(&FloatingAddress) -> bool,
) -> Result<FloatingAddress, CliError> {
    let address = &before.address;
    let timeout = if before.on_move.is_some() { JOB_TIMEOUT } else { MOVE_TIMEOUT };
    let deadline = Instant::now() + timeout;
    loop {
        let addresses = invocation.client.floating_addresses().await?;
        let now = addresses.into_iter().find(|it| it.address == *address);
        let now = now.ok_or_else(|| CliError::Failed(format!("{address} was removed")))?;
        if now.state == AddressState::Held
            && let Some(node) = &now.node
            && is_done(&now)
        {
            invocation.output.note(&format!("Node `{node}` holds {address}."));
            return Ok(now);
        }
        // A failure from before the command may be one that it resolves.
        let has_failed = now.state == AddressState::JobFailed
            && (now.node != before.node || now.state != before.state);
        if has_failed || Instant::now() >= deadline {
            return Err(CliError::Failed(format!(
                "{address} has not reached its node: {}\n  hint: Fizz keeps trying; follow it with `fizz address ls`",
                summary(&now)
            )));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// The summary may quote the output of a job.
fn summary(address: &FloatingAddress) -> String {
    address.summary.replace(char::is_control, " ")
}

fn table(addresses: &[FloatingAddress]) -> String {
    let or_dash = |text: String| if text.is_empty() { "-".to_owned() } else { text };
    let rows = addresses.iter().map(|it| {
        [
            it.address.clone(),
            or_dash(it.node.clone().unwrap_or_default()),
            or_dash(it.candidates.join(",")),
            or_dash(it.on_move.clone().unwrap_or_default()),
            summary(it),
        ]
    });
    columns(["ADDRESS", "NODE", "CANDIDATES", "ON MOVE", "STATUS"], rows)
}
