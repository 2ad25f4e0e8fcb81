//! `fizz pause` and `fizz unpause`: suspend and resume the processes of containers.

use clap::Args;

use super::selected::Selected;
use crate::{
    containers,
    error::CliError,
    invocation::Invocation,
    output::{
        progress_display::ProgressDisplay,
        progress_row::{Row, Severity},
    },
};

/// `fizz pause` and `fizz unpause`.
#[derive(Args, Debug)]
pub(crate) struct PauseArgs {
    /// Services [default: those of the Compose file whose profiles are active]
    services: Vec<String>,
}

/// Pauses or unpauses the running replicas. After a failure it still tries the others.
pub(crate) async fn set_paused(
    invocation: &Invocation,
    args: PauseArgs,
    is_paused: bool,
) -> Result<(), CliError> {
    let Some(selected) = Selected::find(invocation, &args.services).await? else { return Ok(()) };
    let (verb, status) = if is_paused { ("pause", "Paused") } else { ("unpause", "Unpaused") };
    let mut replicas = selected.replicas(invocation).await?;
    for lost in replicas.iter().filter(|it| it.state.is_up() && containers::is_lost(it)) {
        invocation
            .client
            .report_unreached(&format!("can't {verb} {}, as its node is dead", lost.name));
    }
    replicas.retain(containers::is_running);
    let display = ProgressDisplay::new(invocation.output);
    let mut result = Ok(());
    for replica in replicas {
        let client = &invocation.client;
        let change = if is_paused {
            client.pause_container(&replica.id)
        } else {
            client.unpause_container(&replica.id)
        };
        let changed = invocation.perform(change).await;
        if matches!(changed, Ok(None)) {
            continue;
        }
        let (status, severity) =
            if changed.is_ok() { (status, Severity::Done) } else { ("Error", Severity::Warning) };
        display.show(&Row {
            kind: "Container",
            name: replica.name,
            status: status.to_owned(),
            severity,
        });
        result = result.and(changed.map(drop));
    }
    display.finish();
    result
}
