//! Takes a project down.
//!
//! [`plan_down`] changes nothing. Its result says what would be removed and what would happen to data, so that the caller
//! can show it, ask for confirmation, or stop. [`down`] carries out that plan.

mod inventory;
mod options;
mod plan;
mod planned;
mod removal;

use futures_util::future::BoxFuture;

pub use options::DownOptions;
pub use planned::PlannedDown;
pub use removal::{
    DownProgress, Leftover, LeftoverKind, OnDownProgress, remove_images, remove_services,
    remove_volumes,
};

use crate::{api::Client, deployments, error::Error, project::Selection};

/// The result of a removal.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DownOutcome {
    /// The planned images and volumes that could not be removed.
    pub leftovers: Vec<Leftover>,
}

/// Reads what a project has, and decides what `fizz down` would remove of it. A project that is not deployed may still
/// have volumes.
pub async fn plan_down(
    client: &Client,
    project: &str,
    options: &DownOptions,
) -> Result<PlannedDown, Error> {
    plan_down_boxed(client, project, options).await
}

#[inline(never)]
fn plan_down_boxed<'a>(
    client: &'a Client,
    project: &'a str,
    options: &'a DownOptions,
) -> BoxFuture<'a, Result<PlannedDown, Error>> {
    Box::pin(async move {
        let selection = Selection { project: project.to_owned(), outline: options.outline.clone() };
        let deployment = if options.services.is_empty() || selection.outline.is_some() {
            client.deployment(project).await?
        } else {
            Some(deployments::get(client, project).await?)
        };
        let inventory =
            inventory::take_inventory(client, project, deployment.as_ref(), options).await?;
        inventory::check_names(&selection, &inventory, &options.services)?;
        let plan = plan::plan(&selection, &inventory, options);
        Ok(PlannedDown { deployment, options: options.clone(), plan })
    })
}

/// Removes what was planned, and waits until it is gone. It does not wait for dead nodes, which remove their containers
/// when they return; the client's [`Notifier`](crate::Notifier) gets a warning about those.
///
/// The option `volumes` is a yes for the volumes that it deletes. If anonymous volumes with data would be left behind, the daemon
/// refuses, unless the client [has consent](Client::with_consent). [`PlannedDown::data`] lists both.
pub async fn down(
    client: &Client,
    planned: PlannedDown,
    mut on_progress: impl FnMut(DownProgress<'_>) + Send,
) -> Result<DownOutcome, Error> {
    remove_services(client, &planned, &mut |it| on_progress(DownProgress::Waiting(it))).await?;
    let mut leftovers = vec![];
    let mut on_progress = |progress: DownProgress<'_>| {
        if let DownProgress::NotRemoved(leftover) = progress {
            leftovers.push(leftover.clone());
        }
        on_progress(progress);
    };
    remove_images(client, &planned, &mut on_progress).await?;
    remove_volumes(client, &planned, &mut on_progress).await?;
    Ok(DownOutcome { leftovers })
}
