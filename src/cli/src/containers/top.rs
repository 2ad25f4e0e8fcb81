//! `fizz top`: the processes of containers.

use clap::Args;
use fizz_wire::Top;

use super::{find_or_empty, is_running};
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing, table::table},
};

/// `fizz top`.
#[derive(Args, Debug)]
pub(crate) struct TopArgs {
    /// Services; all by default
    pub(crate) services: Vec<String>,
    #[command(flatten)]
    pub(crate) listing: Listing,
}

/// `fizz top`.
pub(crate) async fn top(invocation: &Invocation, args: TopArgs) -> Result<(), CliError> {
    let project = invocation.project_name()?;
    let client = &invocation.client;
    let containers = find_or_empty(invocation, &project, &args.services, false).await?;
    let mut tops: Vec<Top> = Vec::new();
    for container in containers.iter().filter(|container| is_running(container)) {
        tops.push(client.container_processes(&container.id).await?);
    }
    match args.listing.format {
        ListFormat::Json => invocation.output.json(&tops),
        ListFormat::Table => {
            for top in &tops {
                invocation.output.line(&top_text(top))?;
            }
            Ok(())
        }
    }
}

fn top_text(top: &Top) -> String {
    format!("{}\n{}\n", top.name, table(top.titles.clone(), top.processes.iter().cloned()))
}
