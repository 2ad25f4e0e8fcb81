//! The containers that Docker Compose has created for a project of the same name. A container of Fizz gets the
//! anonymous volumes of the one that it replaces, and never starts while one of them runs on the same data.

use std::path::Path;

use fizz_model::{
    ObservedContainer, RuntimeId,
    spec::{ContainerSpec, MountKind},
};
use fizz_node::{Failure, Launch};
use fizz_runtime::{ComposeContainer, ComposeMount, ComposeMountKind};

use super::{ExecutorState, failure::runtime_failure, request};

impl ExecutorState {
    /// The container of Docker Compose that `fizz up --adopt` has set aside for this replica, if there is one.
    pub(super) async fn adopted_container(
        &self,
        launch: &Launch,
    ) -> Result<Option<RuntimeId>, Failure> {
        if let Some(docker) = self.runtime.docker_api()
            && !docker.may_have_set_aside().await.map_err(runtime_failure)?
        {
            return Ok(None);
        }
        let containers = self.compose_containers(launch).await?;
        let adopted = containers.into_iter().find(|old| is_replaced_by(old, launch));
        Ok(adopted.map(|container| container.id))
    }

    /// Fails while a container of Docker Compose runs on data that the launched container mounts.
    pub(super) async fn refuse_second_writer(
        &self,
        launch: &Launch,
        container: &ObservedContainer,
    ) -> Result<(), Failure> {
        // The spec lacks the volumes that the container has inherited, and those of its image.
        if !container.writes_volumes && !mounts_data(&launch.spec) {
            return Ok(());
        }
        let containers = self.compose_containers(launch).await?;
        let shares_data = |old: &&ComposeContainer| {
            is_replaced_by(old, launch) || old.mounts.iter().any(|mount| is_shared(mount, launch))
        };
        let Some(old) = containers.iter().filter(|old| old.is_running).find(shares_data) else {
            return Ok(());
        };
        let reason = format!(
            "Docker Compose container {} is using the same data; stop it with `docker compose down`",
            old.name
        );
        Err(Failure { reason: reason.into(), is_transient: true })
    }

    async fn compose_containers(&self, launch: &Launch) -> Result<Vec<ComposeContainer>, Failure> {
        let listed = self.runtime.compose_containers(&launch.service.project).await;
        listed.map_err(runtime_failure)
    }
}

fn mounts_data(spec: &ContainerSpec) -> bool {
    let has_own_mounts = spec.mounts.iter().any(|mount| match mount.kind {
        MountKind::Volume { .. } | MountKind::Bind(_) => true,
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
    });
    has_own_mounts || !spec.volumes_from.is_empty()
}

fn is_replaced_by(old: &ComposeContainer, launch: &Launch) -> bool {
    old.is_set_aside
        && !launch.one_off
        && old.service == launch.service.service.as_str()
        && old.replica == Some(launch.slot.0)
}

/// Whether the launched container mounts the same data, and one of the two containers can write to it.
fn is_shared(old: &ComposeMount, launch: &Launch) -> bool {
    let mut mounts = launch.spec.mounts.iter().filter(|new| old.is_writable || !new.read_only);
    mounts.any(|new| match &new.kind {
        MountKind::Volume { name: Some(key), .. } => {
            request::find_volume(launch, key).is_ok_and(|volume| volume.name == old.source)
        }
        MountKind::Bind(bind) => {
            let new = Path::new(&bind.source);
            let old_path = Path::new(&old.source);
            old.kind == ComposeMountKind::Bind
                && (new.starts_with(old_path) || old_path.starts_with(new))
        }
        MountKind::Volume { name: None, .. }
        | MountKind::Tmpfs { .. }
        | MountKind::Image { .. } => false,
    })
}
