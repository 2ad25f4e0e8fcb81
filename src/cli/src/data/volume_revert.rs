//! `fizz volume revert`: swaps an earlier copy, `NAME.before-TIME`, back in. The nodes do the work, and this follows it.

use std::time::Duration;

use clap::Args;
use fizz_client::wait::readiness::{ServiceFilter, Snapshot, ready};
use fizz_model::WallTime;
use fizz_wire::{
    DataChange, DataEffect, EarlierCopy, RevertState, RevertVolume, ServiceIntent, VolumeRevert,
};
use tokio::time::sleep;

use crate::{
    deployment::{data_plan, watch::ProjectWatcher},
    error::CliError,
    invocation::Invocation,
    projects::deployments,
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// `fizz volume revert`.
#[derive(Args, Debug)]
pub(crate) struct RevertArgs {
    /// The name of a volume, or the absolute path of bind-mounted data
    volume: String,
    /// The copy to swap in, such as shop_data.before-20260102T132300Z [default: the newest]
    copy: Option<String>,
    /// The node that has the copy, if several nodes have their own data with this name
    #[arg(long, value_name = "NODE")]
    node: Option<String>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// `fizz volume revert`.
pub(crate) async fn revert(invocation: &Invocation, args: &RevertArgs) -> Result<(), CliError> {
    let output = &invocation.output;
    let copy = find_copy(invocation, args).await?;
    let change = DataChange {
        effect: DataEffect::Reverted,
        subject: args.volume.clone(),
        message: format!(
            "returns to {} on {}; the writes since {} are discarded, and the current data is set aside",
            copy.name,
            copy.node_name,
            WallTime(copy.time_ms).utc()
        ),
        last_backup_ms: None,
    };
    let emptied = copy.missing_for.iter().map(|volume| DataChange {
        effect: DataEffect::Reverted,
        subject: volume.clone(),
        message: "has no such copy, so it starts empty; the current data is set aside".to_owned(),
        last_backup_ms: None,
    });
    let changes: Vec<DataChange> = [change].into_iter().chain(emptied).collect();
    // The daemon's plan has these changes.
    if !invocation.is_dry_run() {
        data_plan::show_and_confirm(invocation, &changes, args.yes)?;
    }
    let request = RevertVolume { volume: args.volume.clone(), copy: copy.name.clone() };
    let change = invocation.client.revert_volume(&copy.node, &request);
    let Some(started) = invocation.perform(change).await? else {
        return Ok(());
    };
    for warning in &started.warnings {
        output.warn(warning);
    }
    if !started.services.is_empty() {
        output.note(&format!("Stopping {} to swap the data", started.services.join(", ")));
    }
    tokio::select! {
        result = wait_until_done(invocation, &args.volume, &started) => result?,
        _ = tokio::signal::ctrl_c() => {
            output.note("The revert continues.");
            return Err(CliError::Interrupted);
        }
    }
    output.note(&format!(
        "Reverted {} on {}. The replaced data is kept as {}; to return to it, run `fizz volume revert {}`.",
        started.volumes.join(", "),
        started.node_name,
        started.kept_as.join(", "),
        args.volume
    ));
    wait_for_services(invocation, &started.services).await
}

/// The copy that the arguments name, or the newest.
async fn find_copy(invocation: &Invocation, args: &RevertArgs) -> Result<EarlierCopy, CliError> {
    let volume = &args.volume;
    let (mut copies, warnings) = invocation.client.earlier_copies(volume).await?;
    if let Some(node) = &args.node {
        let node = invocation.client.node(node).await?;
        copies.retain(|copy| copy.node == node.id);
    }
    let is_certain = warnings.is_empty() || args.node.is_some();
    let doubt = (!is_certain).then(|| warnings.join("; "));
    choose(volume, args.copy.as_deref(), &copies, doubt).cloned().map_err(CliError::Failed)
}

/// Chooses among copies, which are sorted by time. `doubt` tells why there may be others.
fn choose<'a>(
    volume: &str,
    name: Option<&str>,
    copies: &'a [EarlierCopy],
    doubt: Option<String>,
) -> Result<&'a EarlierCopy, String> {
    let listed = copies.iter().map(|copy| format!("{} on {}", copy.name, copy.node_name));
    let hint = match listed.collect::<Vec<_>>().join(", ") {
        list if list.is_empty() => {
            "a restore, a move, a failover or `x-fizz.update.snapshot` leaves such a copy"
                .to_owned()
        }
        list => format!("name one of these: {list}"),
    };
    let wanted = name.or_else(|| Some(copies.last()?.name.as_str()));
    let matching: Vec<_> =
        copies.iter().filter(|copy| Some(copy.name.as_str()) == wanted).collect();
    let problem = match (&matching[..], name, doubt) {
        ([copy], None, None) if !copy.missing_for.is_empty() => format!(
            "the newest copy, {}, does not include {}, which would start empty",
            copy.name,
            copy.missing_for.join(", ")
        ),
        ([copy], Some(_), _) | ([copy], None, None) => return Ok(copy),
        (_, None, Some(doubt)) => {
            format!("can't tell which copy of `{volume}` is the newest: {doubt}")
        }
        ([], Some(name), Some(doubt)) => format!("can't find `{name}`: {doubt}"),
        ([], Some(name), None) => format!("`{volume}` has no earlier copy `{name}`"),
        ([], None, None) => format!("`{volume}` has no earlier copy, so nothing was changed"),
        ([copy, ..], ..) => format!("several nodes have `{}`: choose one with `--node`", copy.name),
    };
    Err(format!("{problem}\n  hint: {hint}"))
}

async fn wait_until_done(
    invocation: &Invocation,
    volume: &str,
    started: &VolumeRevert,
) -> Result<(), CliError> {
    loop {
        let revert = match invocation.client.last_volume_revert(volume).await {
            // The queried node may not know of this revert yet.
            Err(error) if error.is_not_found() => None,
            result => Some(result?).filter(|it| it.requested_ms >= started.requested_ms),
        };
        let problem = revert.and_then(|revert| match revert.state {
            _ if revert.requested_ms != started.requested_ms => {
                Some(Err("another revert has followed this one".to_owned()))
            }
            RevertState::Done => Some(Ok(())),
            RevertState::Failing => Some(Err(format!(
                "the revert has not completed: {}\n  hint: the services stay stopped while {} tries again; to \
                 continue with the current data, run `fizz start`",
                revert.reason.unwrap_or_default(),
                revert.node_name
            ))),
            RevertState::Abandoned => {
                Some(Err("somebody has started the services without the copy".to_owned()))
            }
            RevertState::Pending | RevertState::Other(_) => None,
        });
        match problem {
            Some(result) => return result.map_err(CliError::Failed),
            None => sleep(POLL_INTERVAL).await,
        }
    }
}

/// Waits until those of the services (`project/service`) that are to run are ready again.
async fn wait_for_services(invocation: &Invocation, services: &[String]) -> Result<(), CliError> {
    let keys: Vec<(&str, &str)> = services.iter().filter_map(|key| key.split_once('/')).collect();
    for keys in keys.chunk_by(|a, b| a.0 == b.0) {
        let project = keys[0].0;
        let deployed = deployments::get(&invocation.client, project).await?.services;
        let running = deployed.into_iter().filter(|service| {
            service.intent == ServiceIntent::Run && keys.contains(&(project, service.name.as_str()))
        });
        let filter: ServiceFilter = running.map(|service| service.name).collect();
        if !filter.is_empty() {
            let mut watch = ProjectWatcher::begin(invocation, project).await?;
            watch.filter.clone_from(&filter);
            watch.wait_from_now_until(|snapshot: &Snapshot| ready(snapshot, &filter)).await?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(name: &str, node: &str) -> EarlierCopy {
        EarlierCopy {
            name: name.to_owned(),
            node: node.to_owned(),
            node_name: node.to_owned(),
            time_ms: 0,
            missing_for: vec![],
        }
    }

    #[test]
    fn the_newest_copy_is_the_default_only_if_that_is_certain() {
        let copies = [copy("old", "a"), copy("new", "b")];
        let doubt = || Some("c is dead".to_owned());
        assert_eq!(choose("db", None, &copies, None), Ok(&copies[1]));
        assert_eq!(choose("db", Some("old"), &copies, doubt()), Ok(&copies[0]));
        assert!(choose("db", None, &copies, doubt()).unwrap_err().contains("c is dead"));
        assert!(choose("db", Some("x"), &copies, None).unwrap_err().contains("old on a, new on b"));
        assert!(choose("db", None, &[], None).unwrap_err().contains("nothing was changed"));
        let partial = [EarlierCopy { missing_for: vec!["db-2".to_owned()], ..copy("new", "a") }];
        assert!(choose("db", None, &partial, None).unwrap_err().contains("does not include db-2"));
        assert_eq!(choose("db", Some("new"), &partial, None), Ok(&partial[0]));
        let twins = [copy("new", "a"), copy("new", "b")];
        assert!(choose("db", None, &twins, None).unwrap_err().contains("`--node`"));
    }
}
