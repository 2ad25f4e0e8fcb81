//! `fizz volumes`, `fizz volume ls`, `rm` and `inspect`.

use std::collections::BTreeSet;

use clap::{Args, Subcommand};
use fizz_client::data::{deletions, list_data};
use fizz_wire::{Data, DataKind, DataState, Service, Standby, Volume};
use serde_json::json;

use super::{volume_backups, volume_move, volume_recovery, volume_revert};
use crate::{
    containers::container_row::labels_text,
    deployment::data_plan,
    error::CliError,
    invocation::Invocation,
    output::{
        format::{ago, now, rfc3339},
        rows::{Field, Rows},
        table::table,
    },
    projects::deployments,
};

/// The fields of a volume that a Go template in `--format` can use.
const FIELDS: [Field<Volume>; 10] = [
    Field("Driver", "DRIVER", |volume| volume.driver.clone().into()),
    Field("Name", "VOLUME NAME", |volume| volume.name.clone().into()),
    Field("Project", "PROJECT", |volume| volume.project.clone().unwrap_or_default().into()),
    Field("Mountpoint", "MOUNTPOINT", |volume| volume.mountpoint.clone().into()),
    Field("Labels", "LABELS", |volume| labels_text(&volume.labels).into()),
    Field("Label", "", |volume| json!(volume.labels)),
    Field("Scope", "SCOPE", |_| "local".into()),
    // Docker measures these only for `docker system df`.
    Field("Links", "LINKS", |_| "N/A".into()),
    Field("Size", "SIZE", |_| "N/A".into()),
    Field("Node", "NODE", |volume| volume.node_name.clone().into()),
];

/// `fizz volume`.
#[derive(Debug, Subcommand)]
pub(crate) enum VolumeCommand {
    /// List volumes of the specified project, or of all projects
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Remove volumes and their data
    Rm(RmArgs),
    /// Show detailed information about volumes
    Inspect(InspectArgs),
    /// Move a volume or bind-mounted data to another node, with the services that use it
    Mv(volume_move::MoveArgs),
    /// Back up a volume or a bind-mounted path with restic
    Backup(volume_backups::CreateBackupArgs),
    /// List the backups of a volume or path
    Backups(volume_backups::BackupArgs),
    /// Restore a volume or path from a backup; its current data is set aside, not deleted
    Restore(volume_backups::RestoreArgs),
    /// Remove one backup of a volume or path from its repository
    RmBackup(volume_backups::RemoveBackupArgs),
    /// Swap the data that a restore, move, failover or update has set aside back in; the current data is kept
    Revert(volume_revert::RevertArgs),
    /// Replace lost data with data already on a node, such as a disk from another machine
    Adopt(volume_recovery::AdoptArgs),
    /// Give up on lost data, so that its services start with empty volumes
    Reset(volume_recovery::ResetArgs),
}

/// `fizz volume ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// Only display volume names
    #[arg(short, long)]
    pub(crate) quiet: bool,
    #[command(flatten)]
    pub(crate) rows: Rows,
}

/// `fizz volume rm`.
#[derive(Args, Debug)]
pub(crate) struct RmArgs {
    /// Names of volumes
    #[arg(required = true)]
    pub(crate) names: Vec<String>,
    /// The node to use, if several have a volume with this name
    #[arg(long)]
    pub(crate) node: Option<String>,
    /// Don't ask to confirm changes to data
    #[arg(short, long)]
    pub(crate) yes: bool,
}

/// `fizz volume inspect`.
#[derive(Args, Debug)]
pub(crate) struct InspectArgs {
    /// Names of volumes
    #[arg(required = true)]
    pub(crate) names: Vec<String>,
    /// The node to use, if several have a volume with this name
    #[arg(long)]
    pub(crate) node: Option<String>,
}

/// `fizz volumes`: those of the project, as `docker compose volumes` lists them.
#[derive(Args, Debug)]
pub(crate) struct VolumesArgs {
    /// Only list volumes that these services mount; all by default
    pub(crate) services: Vec<String>,
    #[command(flatten)]
    pub(crate) list: LsArgs,
    #[command(subcommand)]
    pub(crate) command: Option<VolumeCommand>,
}

/// `fizz volumes`.
pub(crate) async fn volumes(invocation: &Invocation, args: VolumesArgs) -> Result<(), CliError> {
    if let Some(command) = args.command {
        return volume(invocation, command).await;
    }
    let project = invocation.project_name()?;
    let mut volumes = list_volumes(invocation, Some(&project)).await?;
    if !args.services.is_empty() {
        let deployment = invocation.client.deployment(&project).await?;
        if let Some(deployment) = &deployment {
            deployments::check_services(deployment, &args.services)?;
        }
        let services = deployment.iter().flat_map(|deployment| &deployment.services);
        let mounted =
            mounted_volumes(services.filter(|service| args.services.contains(&service.name)));
        volumes
            .retain(|volume| volume.resource.as_deref().is_some_and(|key| mounted.contains(key)));
    }
    print(invocation, &volumes, &args.list)
}

/// The keys in the Compose file of the volumes that services mount.
fn mounted_volumes<'a>(services: impl Iterator<Item = &'a Service>) -> BTreeSet<&'a str> {
    let mounts =
        services.filter_map(|service| service.definition.get("volumes")?.as_array()).flatten();
    let volumes = mounts.filter(|mount| mount["type"] == "volume");
    volumes.filter_map(|volume| volume.get("source")?.as_str()).collect()
}

/// `fizz volume`.
pub(crate) async fn volume(
    invocation: &Invocation,
    command: VolumeCommand,
) -> Result<(), CliError> {
    match command {
        VolumeCommand::Ls(args) => {
            let project = invocation.globals.project_name.as_deref();
            print(invocation, &list_volumes(invocation, project).await?, &args)
        }
        VolumeCommand::Mv(args) => volume_move::move_volume(invocation, &args).await,
        VolumeCommand::Rm(args) => rm(invocation, &args).await,
        VolumeCommand::Adopt(args) => volume_recovery::adopt(invocation, args).await,
        VolumeCommand::Revert(args) => volume_revert::revert(invocation, &args).await,
        VolumeCommand::Reset(args) => volume_recovery::reset(invocation, args).await,
        VolumeCommand::Inspect(args) => inspect(invocation, &args).await,
        VolumeCommand::Backup(args) => volume_backups::backup(invocation, &args).await,
        VolumeCommand::Backups(args) => volume_backups::list(invocation, &args).await,
        VolumeCommand::Restore(args) => volume_backups::restore(invocation, args).await,
        VolumeCommand::RmBackup(args) => volume_backups::remove(invocation, args).await,
    }
}

/// Lists the volumes of a project, or of all projects.
async fn list_volumes(
    invocation: &Invocation,
    project: Option<&str>,
) -> Result<Vec<Volume>, CliError> {
    let (mut volumes, warnings) = invocation.client.volumes(project).await?;
    for warning in &warnings {
        invocation.output.warn(warning);
    }
    let mut unlisted = list_data(&invocation.client, project).await?;
    unlisted.retain(|data| {
        needs_row(data)
            && !volumes
                .iter()
                .any(|volume| (&volume.name, &volume.node) == (&data.name, &data.node))
    });
    volumes.extend(unlisted.into_iter().map(Volume::from));
    volumes.sort_by(|a, b| (&a.name, &a.node_name).cmp(&(&b.name, &b.node_name)));
    Ok(volumes)
}

/// Whether recorded data is listed although no runtime lists it for a project: it is lost, it is a volume on a dead
/// node, or it has backups.
fn needs_row(data: &Data) -> bool {
    let has_backups = data.last_backup_ms.is_some() || data.backup_failure.is_some();
    match data.state {
        DataState::Lost => true,
        DataState::Unreachable => data.kind == DataKind::Volume || has_backups,
        DataState::Available => has_backups,
        DataState::Released | DataState::Other(_) => false,
    }
}

fn print(invocation: &Invocation, volumes: &[Volume], args: &LsArgs) -> Result<(), CliError> {
    let output = &invocation.output;
    for data in volumes.iter().filter_map(|volume| volume.data.as_ref()) {
        if let Some((loss, ways_out)) = data.loss.as_ref().zip(data.ways_out.as_ref()) {
            output.warn(&format!("{loss}; {ways_out}"));
        }
        if let Some(failure) = &data.backup_failure {
            output.warn(&format!("the last backup of {} failed: {failure}", data.description));
        }
    }
    if args.quiet {
        // Scripts pass these names to `fizz volume rm`.
        let existing = volumes.iter().filter(|volume| !volume.driver.is_empty());
        for volume in existing {
            output.line(&volume.name)?;
        }
        return Ok(());
    }
    args.rows.format.print(output, &FIELDS, volumes, volumes_table)
}

/// The table. It has a column for the node, the state, standby copies and backups only if that tells anything.
fn volumes_table(volumes: &[Volume]) -> String {
    type Cell = fn(&Volume) -> Option<String>;
    let is_shown = |cell: Cell| volumes.iter().any(|volume| cell(volume).is_some());
    let standby: Cell = |volume| volume.standby.as_ref().map(standby_text);
    let backup: Cell = |volume| backup_text(volume.data.as_ref()?);
    let has_trouble = is_shown(|volume| {
        let state = volume.data.as_ref().map(|data| &data.state);
        state.filter(|state| **state != DataState::Available).map(ToString::to_string)
    });
    let columns: [(&str, bool, Cell); 8] = [
        ("DRIVER", true, |volume| Some(volume.driver.clone())),
        ("VOLUME NAME", true, |volume| Some(volume.name.clone())),
        ("PROJECT", true, |volume| volume.project.clone()),
        ("MOUNTPOINT", true, |volume| Some(volume.mountpoint.clone())),
        (
            "NODE",
            has_trouble || volumes.iter().any(|volume| volume.node != volumes[0].node),
            |volume| Some(volume.node_name.clone()),
        ),
        ("STATE", has_trouble, |volume| Some(volume.data.as_ref()?.state.to_string())),
        ("STANDBY", is_shown(standby), standby),
        ("LAST BACKUP", is_shown(backup), backup),
    ];
    let shown = || columns.iter().filter(|(_, is_shown, _)| *is_shown);
    let rows = volumes.iter().map(|volume| {
        shown()
            .map(|(.., cell)| {
                cell(volume).filter(|text| !text.is_empty()).unwrap_or_else(|| "-".into())
            })
            .collect::<Vec<_>>()
    });
    table(shown().map(|(heading, ..)| (*heading).to_owned()).collect::<Vec<_>>(), rows)
}

/// The age and the result of the last backup.
fn backup_text(data: &Data) -> Option<String> {
    let success = data.last_backup_ms.map(|time| ago(now(), time));
    let Some(failed) = data.backup_failed_ms.map(|time| ago(now(), time)) else { return success };
    let success = success.as_deref().unwrap_or("never");
    Some(format!("failed {failed}; last success: {success}").to_lowercase())
}

/// The standby copies of a volume with their ages, and the last failure. Other nodes keep these copies for the case
/// that the volume's own node dies.
fn standby_text(standby: &Standby) -> String {
    let copies =
        standby.copies_ms.iter().map(|(node, time)| format!("{node} ({})", ago(now(), *time)));
    let mut parts: Vec<String> = copies.collect();
    parts.extend(parts.is_empty().then(|| "no copy is ready".to_owned()));
    parts.extend(standby.outdated_ms.keys().map(|node| format!("the copy on {node} is outdated")));
    let unready = standby.unready.iter();
    parts.extend(unready.map(|(node, reason)| format!("{node} can't take over: {reason}")));
    parts.extend(standby.restored_from_ms.map(|time| {
        format!("restored from a copy dated {}, later writes are lost", rfc3339(time / 1000, ""))
    }));
    parts.extend(
        standby.failure.clone().filter(|it| !standby.unready.values().any(|why| why == it)),
    );
    parts.join("; ")
}

/// Shows which data is deleted and asks once. Then removes all volumes that can be removed, and fails if one cannot.
async fn rm(invocation: &Invocation, args: &RmArgs) -> Result<(), CliError> {
    let client = &invocation.client;
    let mut failure = None;
    let mut volumes: Vec<Volume> = vec![];
    for name in &args.names {
        match client.volume(name, args.node.as_deref()).await {
            Ok(volume) => volumes.push(volume),
            Err(error) => note_refusal(invocation, &mut failure, error)?,
        }
    }
    confirm_removal(invocation, &volumes, args.yes).await?;
    for volume in &volumes {
        match invocation.perform(client.remove_volume(&volume.name, Some(&volume.node))).await {
            Ok(Some(())) => invocation.output.line(&volume.name)?,
            Ok(None) => {}
            Err(error) => note_refusal(invocation, &mut failure, error)?,
        }
    }
    failure.map_or(Ok(()), Err)
}

/// Keeps the daemon's latest refusal in `failure`, and prints the one before it. Any other error is returned.
fn note_refusal(
    invocation: &Invocation,
    failure: &mut Option<CliError>,
    error: CliError,
) -> Result<(), CliError> {
    if !matches!(error, CliError::Refused(_)) {
        return Err(error);
    }
    if let Some(earlier) = failure.replace(error) {
        invocation.output.error(&earlier);
    }
    Ok(())
}

/// Shows what `volume rm` does to data, and asks.
async fn confirm_removal(
    invocation: &Invocation,
    volumes: &[Volume],
    yes: bool,
) -> Result<(), CliError> {
    let recorded = list_data(&invocation.client, None).await?;
    let changes = volumes.iter().flat_map(|volume| deletions::of_removal(volume, &recorded));
    data_plan::show_and_confirm(invocation, &changes.collect::<Vec<_>>(), yes)
}

async fn inspect(invocation: &Invocation, args: &InspectArgs) -> Result<(), CliError> {
    let mut volumes: Vec<Volume> = Vec::new();
    for name in &args.names {
        volumes.push(invocation.client.volume(name, args.node.as_deref()).await?);
    }
    invocation.output.json(&volumes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mounted_volumes_do_not_include_folders() {
        let service: Service = serde_json::from_value(json!({
            "project": "shop", "name": "web", "intent": "run", "image": "x", "mode": "replicated",
            "replicas": 1, "running": 1, "healthy": 1, "ready": true, "revision": "r",
            "definition": {"volumes": [
                {"type": "volume", "source": "data", "target": "/data"},
                {"type": "bind", "source": "/srv", "target": "/srv"},
                {"type": "volume", "target": "/cache"},
            ]},
        }))
        .unwrap();
        assert_eq!(mounted_volumes([&service].into_iter()), BTreeSet::from(["data"]));
    }
}
