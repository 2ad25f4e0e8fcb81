//! `fizz volume adopt` and `fizz volume reset`: two of the ways out if data is lost. The third is `fizz volume restore`.

use std::path::Path;

use clap::Args;
use fizz_client::data::{change, list_data, users};
use fizz_model::{copied_data_name, earlier_copy_of};
use fizz_wire::{AdoptVolume, Data, DataChange, DataEffect, DataState, ResetVolume};

use crate::{deployment::data_plan, error::CliError, invocation::Invocation};

/// A shorter text is taken for a name, as `a` also begins one id in sixteen.
const ID_PREFIX_MIN: usize = 4;

/// `fizz volume adopt`.
#[derive(Args, Debug)]
pub(crate) struct AdoptArgs {
    /// The name of a volume, or the absolute path of bind-mounted data
    volume: String,
    /// The node that has the data, or a standby copy of it
    #[arg(long, value_name = "NODE")]
    node: String,
}

/// `fizz volume reset`.
#[derive(Args, Debug)]
pub(crate) struct ResetArgs {
    /// The name of a volume, or the absolute path of bind-mounted data
    volume: String,
    /// Only reset data on this node, if several nodes lost data with this name
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Start the empty members of a group although no member with the data is healthy
    #[arg(long, conflicts_with = "node")]
    force: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// `fizz volume adopt`.
pub(crate) async fn adopt(invocation: &Invocation, args: AdoptArgs) -> Result<(), CliError> {
    let AdoptArgs { volume, node } = args;
    let all = list_data(&invocation.client, None).await?;
    let same_name = || all.iter().filter(|data| Path::new(&data.name) == Path::new(&volume));
    let is_mounted = same_name().any(|data| !data.services.is_empty());
    let original = earlier_copy_of(&volume).map(|(original, _)| original);
    if !is_mounted && let Some(original) = original {
        return Err(CliError::Failed(format!(
            "no service mounts `{volume}`, so adopting it would change nothing\n  hint: to use this data again, run \
             `fizz volume revert {original} {volume}`"
        )));
    }
    if let Some(original) = copied_data_name(&volume) {
        return Err(CliError::Failed(format!(
            "no service mounts `{volume}`, so adopting it would change nothing\n  hint: to continue with the standby \
             copy, run `fizz volume adopt {original} --node {node}`"
        )));
    }
    let mut current = same_name().filter(|data| data.state != DataState::Released).peekable();
    if is_mounted
        && current.peek().is_some()
        && current.all(|data| data.used && data.state == DataState::Available && is_on(data, &node))
    {
        return Err(CliError::Failed(format!(
            "services already use {volume} on {node}, so nothing was changed"
        )));
    }
    let request =
        AdoptVolume { volume: volume.clone(), project: invocation.globals.project_name.clone() };
    if invocation.perform(invocation.client.adopt_volume(&node, &request)).await?.is_none() {
        return Ok(());
    }
    invocation.output.note(&if is_mounted {
        format!("Services now use {volume} on {node}.")
    } else {
        format!("Services that mount {volume} will use it on {node}.")
    });
    Ok(())
}

/// Whether data is on the node with this name, or with an id that begins with it.
fn is_on(data: &Data, node: &str) -> bool {
    data.node_name == node || (node.len() >= ID_PREFIX_MIN && data.node.starts_with(node))
}

/// `fizz volume reset`.
pub(crate) async fn reset(invocation: &Invocation, args: ResetArgs) -> Result<(), CliError> {
    let ResetArgs { volume, node, force, yes } = args;
    if force {
        return start_empty_members(invocation, volume, yes).await;
    }
    let all = list_data(&invocation.client, None).await?;
    let lost = all.iter().filter(|data| {
        (Path::new(&data.name) == Path::new(&volume) || data.group_volume.as_ref() == Some(&volume))
            && data.state == DataState::Lost
            && node.as_ref().is_none_or(|node| is_on(data, node))
    });
    let changes = lost.map(|data| {
        let message =
            format!("{} will start without the data that was on {}", users(data), data.node_name);
        change(data, DataEffect::StartsEmpty, message)
    });
    data_plan::show_and_confirm(invocation, &changes.collect::<Vec<_>>(), yes)?;
    let request = ResetVolume { volume: volume.clone(), node, force: false };
    if invocation.perform(invocation.client.reset_volume(&request)).await?.is_some() {
        invocation.output.note(&format!("Services no longer wait for the lost data of {volume}."));
    }
    Ok(())
}

/// `fizz volume reset --force`.
async fn start_empty_members(
    invocation: &Invocation,
    volume: String,
    yes: bool,
) -> Result<(), CliError> {
    let change = DataChange {
        effect: DataEffect::StartsEmpty,
        subject: volume.clone(),
        message: "the empty members of its group start, and may create a new database that replaces the data of the others"
            .to_owned(),
        last_backup_ms: None,
    };
    data_plan::show_and_confirm(invocation, &[change], yes)?;
    let request = ResetVolume { volume, node: None, force: true };
    if invocation.perform(invocation.client.reset_volume(&request)).await?.is_some() {
        invocation.output.note("The empty members no longer wait for a member with the data.");
    }
    Ok(())
}
