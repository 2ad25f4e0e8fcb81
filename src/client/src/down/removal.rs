//! The three steps of a removal: the services, then their images, and then their volumes.

use fizz_wire::{DataState, ProblemKind, RemoveDeployment};
use futures_util::future::BoxFuture;

use super::planned::PlannedDown;
use crate::{
    api::Client,
    deployments,
    error::Error,
    wait::{
        Goal, OnWaitProgress, WaitProgress, Watcher,
        readiness::{self, ServiceFilter, Snapshot},
    },
};

/// What happens during a removal, which a caller may show.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum DownProgress<'a> {
    /// The nodes are removing the services. Events also report the volumes and images that the nodes remove with them.
    Waiting(WaitProgress<'a>),
    /// The image with this name was removed from a node.
    ImageRemoved(&'a str),
    /// The volume with this name was deleted from a node.
    VolumeRemoved(&'a str),
    /// Something that was planned could not be removed.
    NotRemoved(&'a Leftover),
}

/// An image or a volume that a node has refused to remove.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Leftover {
    /// What it is.
    pub kind: LeftoverKind,
    /// Its name.
    pub name: String,
    /// The name of the node that still has it.
    pub node: String,
    /// Why the node has refused, for people.
    pub reason: String,
}

/// What a [`Leftover`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeftoverKind {
    /// An image that other containers use.
    ImageInUse,
    /// An image that stays for another reason.
    Image,
    /// A volume.
    Volume,
}

/// A function that gets the progress of a removal.
pub type OnDownProgress<'a> = &'a mut (dyn FnMut(DownProgress<'_>) + Send);

/// Removes the planned services, and the project if none is left. Waits until they are gone.
#[inline(never)]
pub fn remove_services<'a>(
    client: &'a Client,
    planned: &'a PlannedDown,
    on_progress: OnWaitProgress<'a>,
) -> BoxFuture<'a, Result<(), Error>> {
    Box::pin(async move {
        let Some(deployment) = &planned.deployment else { return Ok(()) };
        let project = deployment.name.as_str();
        let mut removal =
            ServiceRemoval { client, project, watcher: Watcher::new(client, project, &[]) };
        let requests = planned.first_requests();
        if planned.plan.is_one_request
            && let [whole] = &requests[..]
        {
            return removal.remove_project(whole, on_progress).await;
        }
        let mut first_event = None;
        for request in &requests {
            let accepted = client.remove_deployment(project, request).await?;
            first_event = first_event.or(Some(accepted.event));
        }
        if let Some(event) = first_event {
            let removed = planned.services();
            let init_containers = deployments::init_containers_of(deployment, &removed);
            let filter: ServiceFilter = removed.into_iter().chain(init_containers).collect();
            removal.wait_until_removed(event, &filter, on_progress).await?;
        }
        if planned.plan.removes_project {
            removal.remove_project(&planned.plain_request(), on_progress).await?;
        }
        Ok(())
    })
}

struct ServiceRemoval<'a> {
    client: &'a Client,
    project: &'a str,
    watcher: Watcher<'a>,
}

impl ServiceRemoval<'_> {
    /// Has the nodes remove the whole project, and waits until it is gone.
    async fn remove_project(
        &mut self,
        request: &RemoveDeployment,
        on_progress: OnWaitProgress<'_>,
    ) -> Result<(), Error> {
        let event = match self.client.remove_deployment(self.project, request).await {
            Ok(accepted) => accepted.event,
            // An earlier removal has finished meanwhile.
            Err(error) if error.is_not_found() => return Ok(()),
            Err(error) => return Err(error),
        };
        self.wait_until_removed(event, &ServiceFilter::new(), on_progress).await
    }

    async fn wait_until_removed(
        &mut self,
        event: u64,
        filter: &ServiceFilter,
        on_progress: OnWaitProgress<'_>,
    ) -> Result<(), Error> {
        let condition = |snapshot: &Snapshot| readiness::removed(snapshot, filter);
        let goal = Goal { after_event: Some(event), filter, condition: &condition };
        // This condition never fails, as the nodes try again until all is gone.
        self.watcher.watch(goal, on_progress).await.map(drop)
    }
}

/// Removes the planned images from all nodes, once the services are gone. An image that other containers use is kept,
/// as in `docker compose`.
pub async fn remove_images(
    client: &Client,
    planned: &PlannedDown,
    on_progress: OnDownProgress<'_>,
) -> Result<(), Error> {
    let images = planned.images();
    // With one request, the nodes have removed the images by themselves.
    if planned.plan.is_one_request || images.is_empty() {
        return Ok(());
    }
    let nodes = client.nodes().await?;
    for image in &images {
        for node in &nodes {
            match client.remove_image(&node.id, image).await {
                Ok(()) => on_progress(DownProgress::ImageRemoved(image)),
                // The node has no such image, or no container runtime.
                Err(error) if error.is_not_found() || error.is_kind(&ProblemKind::Unsupported) => {}
                Err(Error::Refused(problem)) => {
                    let is_in_use = problem.kind == ProblemKind::Conflict;
                    on_progress(DownProgress::NotRemoved(&Leftover {
                        kind: if is_in_use {
                            LeftoverKind::ImageInUse
                        } else {
                            LeftoverKind::Image
                        },
                        name: image.clone(),
                        node: node.name.clone(),
                        reason: problem.detail,
                    }));
                }
                Err(error) => return Err(error),
            }
        }
    }
    Ok(())
}

/// Deletes those planned volumes that still exist, once the services are gone. One that a container uses is kept, as in
/// `docker compose`.
pub async fn remove_volumes(
    client: &Client,
    planned: &PlannedDown,
    on_progress: OnDownProgress<'_>,
) -> Result<(), Error> {
    // Volumes are planned only if the caller has asked for their removal.
    let client = client.with_consent();
    for volume in planned.volumes() {
        if volume.data.as_ref().is_some_and(|data| data.state == DataState::Unreachable) {
            continue;
        }
        let (name, node) = (&volume.name, Some(volume.node.as_str()));
        match client.remove_volume(name, node).await {
            Ok(()) => on_progress(DownProgress::VolumeRemoved(name)),
            Err(error) if error.is_not_found() => {}
            // Its node may have removed it at the same time.
            Err(_) if client.volume(name, node).await.is_err_and(|it| it.is_not_found()) => {}
            Err(Error::Refused(problem)) => on_progress(DownProgress::NotRemoved(&Leftover {
                kind: LeftoverKind::Volume,
                name: name.clone(),
                node: volume.node_name.clone(),
                reason: problem.detail,
            })),
            Err(error) => return Err(error),
        }
    }
    Ok(())
}
