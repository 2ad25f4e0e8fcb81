//! After `fizz up`: tries the repositories of new backup schedules, so that a mistake shows before the first backup.

use std::time::Duration;

use fizz_client::Project;
use fizz_wire::{VolumeBackupChecked, VolumeBackupRequest, VolumeProtection};
use futures_util::future::join_all;
use tokio::time::sleep;

use crate::{data::backup_text::new_repository_text, error::CliError, invocation::Invocation};

/// How often and how long `fizz up` in the foreground asks whether the data has a node.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
const POLLS_MAX: u32 = 300;

/// Tries the repositories for the data that nodes have now. A failure is a warning, as the project is deployed.
pub(crate) async fn check(invocation: &Invocation, project: &Project) {
    check_with_polls(invocation, project, 0).await;
}

/// Tries the repositories while the project starts in the foreground, and returns the result of that.
pub(crate) async fn check_during<T>(
    invocation: &Invocation,
    project: &Project,
    foreground: impl Future<Output = T>,
) -> T {
    tokio::pin!(foreground);
    tokio::select! {
        result = &mut foreground => result,
        () = check_with_polls(invocation, project, POLLS_MAX) => foreground.await,
    }
}

async fn check_with_polls(invocation: &Invocation, project: &Project, polls_max: u32) {
    let of_volumes = project.spec.volumes.values().filter_map(|v| v.x_fizz.backup.as_ref());
    let of_paths = project.spec.services.values().flat_map(|s| s.x_fizz.bind_backups.values());
    if !of_volumes.chain(of_paths).any(|backup| backup.schedule.is_some()) {
        return;
    }
    let untried = match untried(invocation, &project.name, polls_max).await {
        Ok(untried) => untried,
        Err(error) => {
            let why = first_line(&error);
            return invocation
                .output
                .warn(&format!("the backup repositories were not checked: {why}"));
        }
    };
    let checks = untried.iter().flat_map(|data| {
        data.untried_on.iter().map(move |node| check_one(invocation, &data.volume, node))
    });
    join_all(checks).await;
}

/// The project's data with schedules. Waits until all of it is on a node.
async fn untried(
    invocation: &Invocation,
    project: &str,
    mut polls_left: u32,
) -> Result<Vec<VolumeProtection>, CliError> {
    loop {
        let mut all = invocation.client.volume_protections().await?;
        all.retain(|data| data.project == project && data.is_scheduled);
        if polls_left == 0 || all.iter().all(|data| !data.nodes.is_empty()) {
            return Ok(all);
        }
        polls_left -= 1;
        sleep(POLL_INTERVAL).await;
    }
}

async fn check_one(invocation: &Invocation, volume: &str, node: &str) {
    let Invocation { client, output, .. } = invocation;
    let volume = volume.to_owned();
    let node = Some(node.to_owned());
    let request = VolumeBackupRequest { volume, node, ..VolumeBackupRequest::default() };
    match client.check_backup_repository(&request).await {
        Ok(VolumeBackupChecked {
            node_name,
            repository,
            is_new_repository,
            repository_warning,
        }) => {
            if is_new_repository {
                output.note(&new_repository_text(&repository, &node_name));
            }
            output
                .note(&format!("Node {node_name} can back up {} to {repository}.", request.volume));
            if let Some(warning) = &repository_warning {
                output.warn(warning);
            }
        }
        Err(error) => output.warn(&first_line(&error)),
    }
}

/// An error without its hint, which would say to repeat the command.
fn first_line(error: &CliError) -> String {
    error.to_string().lines().next().unwrap_or_default().to_owned()
}
