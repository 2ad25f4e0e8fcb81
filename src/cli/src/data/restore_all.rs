//! `fizz volume restore --all`: restores all lost data from its configured repositories, as after
//! `fizz init --restore`. Data that a node still has is never replaced.

use fizz_client::Route;
use fizz_wire::{LostCopy, VolumeBackupRequest, VolumeProtection, VolumeRestored, VolumeSnapshot};

use super::backup_text::note_restored;
use crate::{
    error::CliError,
    invocation::Invocation,
    output::{ListFormat, Listing},
};

/// Restores everything that it can, and then fails if any data is still lost. Without `node`, data goes to the member
/// with the name of its former node, or else to the node that is asked.
pub(crate) async fn restore_all(
    invocation: &Invocation,
    node: Option<&str>,
    listing: &Listing,
) -> Result<(), CliError> {
    let Invocation { client, output, .. } = invocation;
    let all: Vec<VolumeProtection> = client.get(&Route::new(&["volume-backups"])).await?;
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for data in &all {
        for copy in &data.lost {
            match restore_one(invocation, data, copy, node).await {
                Ok(restored) => {
                    note_restored(output, &data.volume, &restored);
                    done.push(restored);
                }
                Err(error) => {
                    output.error(&error);
                    failed.push(data.volume.as_str());
                }
            }
        }
    }
    if listing.format == ListFormat::Json {
        output.json(&done)?;
    }
    if !failed.is_empty() {
        return Err(CliError::Failed(format!("this data is still lost: {}", failed.join(", "))));
    }
    if done.is_empty() {
        output.note("No data is lost, so nothing was restored.");
    }
    Ok(())
}

async fn restore_one(
    invocation: &Invocation,
    data: &VolumeProtection,
    copy: &LostCopy,
    node: Option<&str>,
) -> Result<VolumeRestored, CliError> {
    let volume = &data.volume;
    let former = &copy.node_name;
    if data.repository.is_none() {
        return Err(CliError::Failed(format!(
            "`{volume}` has no `x-fizz.backup`\n  hint: restore it with `fizz volume restore {volume} --repo REPOSITORY`, \
             use a copy on a disk with `fizz volume adopt`, or start empty with `fizz volume reset {volume}`"
        )));
    }
    let node = node.or(copy.is_member.then_some(former.as_str()));
    let volume = volume.clone();
    let node = node.map(str::to_owned);
    let mut request = VolumeBackupRequest { volume, node, ..VolumeBackupRequest::default() };
    // If several nodes have data of this name, each has its own, and needs its own backup.
    if 1 < data.lost.len() + data.nodes.len() {
        let failed =
            |why: &str| CliError::Failed(format!("`{}` of node `{former}` {why}", data.volume));
        if request.node.as_ref() != Some(former) {
            return Err(failed(
                "shares its name with other data, so it must be restored to a node with the original node's name",
            ));
        }
        let route = Route::new(&["volume-backups", "list"]);
        let snapshots: Vec<VolumeSnapshot> = invocation.client.post(&route, &request).await?;
        let mut with_data = snapshots.into_iter().filter(|snapshot| snapshot.mark.is_none());
        let newest = with_data.rfind(|snapshot| snapshot.node_name == *former);
        request.snapshot = Some(newest.ok_or_else(|| failed("has no backup with data"))?.id);
    }
    invocation.client.post(&Route::new(&["volume-backups", "restore"]), &request).await
}
