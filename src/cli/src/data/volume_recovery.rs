//! `fizz volume adopt` and `fizz volume reset`: two of the ways out if data is lost. The third is `fizz volume restore`.

use clap::Args;
use fizz_client::Route;
use fizz_wire::{AdoptVolume, DataEffect, DataState, ResetVolume};
use serde_json::Value;

use crate::{deployment::data_plan, error::CliError, invocation::Invocation};

/// `fizz volume adopt`.
#[derive(Args, Debug)]
pub(crate) struct AdoptArgs {
    /// The name of a volume, or the absolute path of bind-mounted data
    volume: String,
    /// The node that has the data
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
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// `fizz volume adopt`.
pub(crate) async fn adopt(invocation: &Invocation, args: AdoptArgs) -> Result<(), CliError> {
    let AdoptArgs { volume, node } = args;
    let request =
        AdoptVolume { volume: volume.clone(), project: invocation.globals.project_name.clone() };
    invocation
        .client
        .post::<Value>(&Route::new(&["nodes", &node, "volume-adoptions"]), &request)
        .await?;
    invocation.output.note(&format!("Services now use {volume} on {node}."));
    Ok(())
}

/// `fizz volume reset`.
pub(crate) async fn reset(invocation: &Invocation, args: ResetArgs) -> Result<(), CliError> {
    let ResetArgs { volume, node, yes } = args;
    let all = data_plan::list_data(invocation, None).await?;
    let lost = all.iter().filter(|data| {
        let is_on_node = |node: &String| *node == data.node_name || data.node.starts_with(node);
        std::path::Path::new(&data.name) == std::path::Path::new(&volume)
            && data.state == DataState::Lost
            && node.as_ref().is_none_or(is_on_node)
    });
    let changes = lost.map(|data| {
        let message = format!(
            "{} will start without the data that was on {}",
            data_plan::users(data),
            data.node_name
        );
        data_plan::change(data, DataEffect::StartsEmpty, message)
    });
    data_plan::show_and_confirm(invocation, &changes.collect::<Vec<_>>(), yes)?;
    let request = ResetVolume { volume: volume.clone(), node };
    invocation.client.post::<Value>(&Route::new(&["volume-resets"]), &request).await?;
    invocation.output.note(&format!("Services no longer wait for the lost data of {volume}."));
    Ok(())
}
