//! Removes the networks of a removed project and, on request, its volumes, anonymous ones included, and its images.

use std::sync::Arc;

use fizz_api::is_deleted_with_project;
use fizz_cluster::state::{DataKey, DataKind};
use fizz_model::{ContainerId, ProjectName, RuntimeId};
use fizz_node::Failure;
use fizz_runtime::{RuntimeError, VolumeInfo, anonymous_mounts, labels};
use fizz_wire::{self as wire, EventKind, ResourceKind};
use tracing::warn;

use super::{ExecutorState, failure::runtime_failure};

impl ExecutorState {
    /// Removes a project's networks, the given images and, if `volumes` is set, its volumes. An object that does not
    /// exist is no error. An object that is still in use stays and is reported, and the removal continues.
    pub(super) async fn tear_down(
        self: &Arc<Self>,
        project: &ProjectName,
        volumes: bool,
        images: &[String],
    ) -> Result<(), Failure> {
        let runtime = &self.runtime;
        let networks =
            runtime.networks(labels::PROJECT, project.as_str()).await.map_err(runtime_failure)?;
        for name in networks.into_iter().filter(|name| !self.is_external(project, name)) {
            let _guard = self.resource_locks.lock(format!("network {name}")).await;
            let result = runtime.remove_network(&name).await;
            self.report_removal(project, ResourceKind::Network, &name, result)?;
        }
        if volumes {
            for volume in runtime.volumes(None).await.map_err(runtime_failure)? {
                if !self.belongs_to(project, &volume) {
                    continue;
                }
                let _guard = self.resource_locks.lock(format!("volume {}", volume.name)).await;
                let result = runtime.remove_volume(&volume.name).await;
                self.report_removal(project, ResourceKind::Volume, &volume.name, result)?;
            }
            self.report_inventory().await;
        }
        for image in images {
            let result = runtime.remove_image(image).await;
            if result.is_ok() {
                self.images.remove_name(image).await;
            }
            self.report_removal(project, ResourceKind::Image, image, result)?;
        }
        Ok(())
    }

    /// Removes a container and its anonymous volumes. Engines remove only those that they have created for this very
    /// container, not those that it has from the container that it replaced.
    pub(super) async fn remove_with_volumes(
        &self,
        container: ContainerId,
        id: &RuntimeId,
    ) -> Result<(), RuntimeError> {
        let runtime = &self.runtime;
        let mut volumes = anonymous_mounts(&runtime.inspect(id).await?);
        volumes.retain(|_, name| self.is_volume_of_replica(container, name));
        runtime.remove(id, true).await?;
        for name in volumes.values() {
            match runtime.remove_volume(name).await {
                Ok(()) | Err(RuntimeError::NotFound { .. }) => {}
                Err(error) => warn!(name, %error, "cannot remove an anonymous volume"),
            }
        }
        Ok(())
    }

    /// Whether a volume is recorded as an anonymous one of this container's replica.
    fn is_volume_of_replica(&self, container: ContainerId, name: &str) -> bool {
        let view = self.node.views.borrow();
        let replica = view.state.container(container).filter(|record| record.one_off.is_none());
        replica.zip(view.state.data(name, view.me)).is_some_and(|(replica, data)| {
            matches!(data.kind, DataKind::AnonymousVolume { slot, .. } if slot == replica.slot)
                && data.service().as_ref() == Some(&replica.service)
        })
    }

    /// Whether a project now declares a network external that it has once created.
    fn is_external(&self, project: &ProjectName, network: &str) -> bool {
        let view = self.node.views.borrow();
        let mut networks =
            view.projects.get(project).into_iter().flat_map(|it| it.networks.values());
        networks.any(|it| it.external && it.name == network)
    }

    fn belongs_to(&self, project: &ProjectName, volume: &VolumeInfo) -> bool {
        let view = self.node.views.borrow();
        let key = DataKey { name: volume.name.clone(), node: view.me };
        is_deleted_with_project(&view, project, &key, &volume.labels)
    }

    /// Appends the result of a removal to the event log. Returns an error only if the removal may succeed later.
    fn report_removal(
        &self,
        project: &ProjectName,
        kind: ResourceKind,
        name: &str,
        result: Result<(), RuntimeError>,
    ) -> Result<(), Failure> {
        let (event_kind, reason) = match result {
            Ok(()) => (EventKind::ResourceRemoved, None),
            Err(RuntimeError::NotFound { .. }) => return Ok(()),
            Err(RuntimeError::Conflict(reason)) => {
                warn!(%project, name, reason, "keeping the {kind}: it is in use");
                (EventKind::ResourceFailed, Some(reason))
            }
            Err(error) => return Err(runtime_failure(error)),
        };
        self.log.append(wire::Event {
            at_ms: self.clock.now().wall.0,
            kind: event_kind,
            project: Some(project.to_string()),
            name: Some(name.to_owned()),
            state: Some(kind.to_string()),
            reason,
            ..wire::Event::default()
        });
        Ok(())
    }
}
