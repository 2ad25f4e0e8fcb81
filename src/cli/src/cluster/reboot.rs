//! `fizz node reboot`: starts a rolling reboot, and follows it. The nodes carry it out themselves.

use std::{
    collections::BTreeMap,
    io::{self, IsTerminal},
    time::Duration,
};

use clap::{ArgGroup, Args};
use fizz_model::Millis;
use fizz_wire::{NodeReboot, Reboot, RebootStage, RebootState, StartReboot};
use tokio::time::{Instant, sleep, timeout};

use crate::{
    deployment::watch::interrupt_error,
    error::CliError,
    invocation::Invocation,
    output::{Listing, format::parse_duration, table::columns},
    signals::ShutdownSignals,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long one query may take. The machine that answers may be going down.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

const CONTINUES: &str = "The reboot continues. Follow it with `fizz node reboot --wait`, or end it with `fizz node reboot --abort`.";

/// `fizz node reboot`.
#[derive(Args, Debug)]
#[command(group = ArgGroup::new("action").required(true))]
pub(crate) struct RebootArgs {
    /// Nodes to reboot, in this order
    #[arg(value_name = "NODE", group = "action")]
    nodes: Vec<String>,
    /// Reboot all nodes, and the one that gets this command last
    #[arg(short, long, group = "action")]
    all: bool,
    /// Show the progress of the last reboot
    #[arg(long, group = "action")]
    status: bool,
    /// Wait until the reboot in progress has ended
    #[arg(long, group = "action")]
    wait: bool,
    /// End the reboot before the next machine goes down
    #[arg(long, group = "action")]
    abort: bool,
    /// Maximum time for each step of a node, such as its drain or its boot [default: 15m]
    #[arg(short, long, value_name = "DURATION", value_parser = parse_timeout)]
    timeout: Option<Millis>,
    /// Don't wait for the nodes to reboot
    #[arg(short, long, conflicts_with = "wait")]
    detach: bool,
    /// Don't ask to confirm that services will be down
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    listing: Listing,
}

fn parse_timeout(text: &str) -> Result<Millis, String> {
    parse_duration(text).ok_or_else(|| "use a duration such as 30m".to_owned())
}

/// `fizz node reboot`.
pub(crate) async fn reboot(invocation: &Invocation, args: RebootArgs) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let show = |reboot: &Reboot| output.listing(args.listing.format, reboot, || text(reboot));
    if args.status {
        return show(&client.reboot_status().await?);
    }
    let reboot = if args.abort {
        let Some(aborted) = invocation.perform(client.abort_reboot()).await? else { return Ok(()) };
        aborted
    } else if args.wait {
        client.reboot_status().await?
    } else {
        let timeout_ms = args.timeout.map(|it| it.0);
        let request =
            StartReboot { nodes: args.nodes.clone(), all: args.all, timeout_ms, dry_run: true };
        let planned = client.start_reboot(&request).await?;
        if invocation.is_dry_run() {
            return show(&planned);
        }
        confirm(invocation, &planned, args.yes).await?;
        client.start_reboot(&StartReboot { dry_run: false, ..request }).await?
    };
    if args.detach {
        return show(&reboot);
    }
    let ended = follow(invocation, reboot).await.inspect_err(|_| output.note(CONTINUES))?;
    conclude(invocation, &ended, args.abort)
}

async fn confirm(invocation: &Invocation, planned: &Reboot, yes: bool) -> Result<(), CliError> {
    let mut risks = risks(planned);
    if super::upgrade::loses_lock_key(invocation).await {
        risks.push("the secrets are locked, and no other node keeps their key: services with secrets stay down until three \
                    people run `fizz secret unlock`".to_owned());
    }
    for risk in &risks {
        invocation.output.warn(risk);
    }
    if yes
        || risks.is_empty()
        || (io::stdin().is_terminal() && invocation.output.confirm("Reboot anyway?")?)
    {
        return Ok(());
    }
    Err(CliError::Failed("nothing was rebooted\n  hint: add --yes to reboot anyway".to_owned()))
}

fn risks(planned: &Reboot) -> Vec<String> {
    let interrupting = planned.nodes.iter().filter(|node| !node.interrupted.is_empty());
    let outages = interrupting.map(|it| {
        format!("{} will be down while node `{}` reboots", it.interrupted.join(", "), it.name)
    });
    outages
        .chain(
            planned
                .problems
                .iter()
                .map(|it| format!("the reboot will not wait for this problem to end: {it}")),
        )
        .collect()
}

/// Prints each change until the reboot has ended. The node that answers may be among those that reboot.
async fn follow(invocation: &Invocation, mut reboot: Reboot) -> Result<Reboot, CliError> {
    let mut shutdown = ShutdownSignals::new()?;
    let mut printed = BTreeMap::new();
    let mut last_answer = Instant::now();
    loop {
        for node in reboot
            .nodes
            .iter()
            .filter(|it| ![RebootStage::Waiting, RebootStage::Failed].contains(&it.stage))
        {
            let line = format!(" Node {}  {}", node.name, progress_text(node));
            if printed.insert(node.name.clone(), line.clone()).as_ref() != Some(&line) {
                invocation.output.note(&line);
            }
        }
        if reboot.state != RebootState::Running {
            return Ok(reboot);
        }
        let query = async {
            sleep(POLL_INTERVAL).await;
            timeout(QUERY_TIMEOUT, invocation.client.reboot_status()).await
        };
        let answer = tokio::select! {
            answer = query => answer,
            status = shutdown.next() => return Err(interrupt_error(status)),
        };
        match answer
            .unwrap_or_else(|_| Err(CliError::Failed("the node does not answer".to_owned())))
        {
            Ok(now) if now.started_ms > reboot.started_ms => {
                return Err(CliError::Failed("somebody has started another reboot".to_owned()));
            }
            Ok(now) if now.started_ms == reboot.started_ms => {
                reboot = now;
                last_answer = Instant::now();
            }
            Err(error) if last_answer.elapsed() > Duration::from_millis(reboot.timeout_ms) => {
                return Err(error);
            }
            Ok(_) | Err(_) => {}
        }
    }
}

fn conclude(invocation: &Invocation, reboot: &Reboot, has_aborted: bool) -> Result<(), CliError> {
    let remaining = reboot.nodes.iter().filter(|it| it.stage != RebootStage::Done);
    let names: Vec<&str> = remaining.clone().map(|it| it.name.as_str()).collect();
    let outcome = match remaining.into_iter().next() {
        _ if reboot.state == RebootState::None => "No reboot has been requested.",
        _ if reboot.state == RebootState::Done => "All nodes have rebooted, and are healthy again.",
        _ if has_aborted => "The reboot was aborted.",
        Some(node) if reboot.state == RebootState::Failed => {
            return Err(CliError::Failed(format!(
                "the reboot has stopped at node `{}`: {}\n  hint: check `fizz status`; then continue with `fizz node reboot {}`",
                node.name,
                node.detail,
                names.join(" ")
            )));
        }
        Some(_) | None => return Err(CliError::Failed("the reboot was aborted".to_owned())),
    };
    invocation.output.note(outcome);
    Ok(())
}

fn progress_text(node: &NodeReboot) -> String {
    match node.detail.as_str() {
        "" => node.stage.to_string(),
        why if node.stage == RebootStage::Failed => format!("failed: {why}"),
        awaited => format!("{}: waiting for {awaited}", node.stage),
    }
}

fn text(reboot: &Reboot) -> String {
    if reboot.state == RebootState::None {
        return "No reboot has been requested.".to_owned();
    }
    let rows = reboot.nodes.iter().map(|node| [node.name.clone(), progress_text(node)]);
    let warnings: String = risks(reboot).iter().map(|risk| format!("\nWarning: {risk}")).collect();
    format!("State   {}{warnings}\n\n{}", reboot.state, columns(["NODE", "PROGRESS"], rows))
}
