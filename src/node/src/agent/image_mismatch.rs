//! Replaces a replica that runs another image than the pinned one, once its node has the pinned image.
//!
//! Nobody has asked for this replacement, and there is no version to roll back to. So it is left to a user if it would
//! interrupt the service, or run another image on its data.

use fizz_cluster::state::{ContainerRecord, DesiredState, Stage};
use fizz_model::{ContainerId, spec::MountKind};

use super::ContainerAgent;
use crate::{Now, store::Store};

impl ContainerAgent {
    /// Records the image that a container was really created from. It is then outdated for all nodes, and is replaced
    /// in its turn.
    pub(crate) fn image_mismatch_found(&self, store: &mut Store, id: ContainerId, now: Now) {
        let Some(record) = store.state.container(id) else { return };
        let writes_volumes = self.containers.get(&id).is_none_or(|it| it.writes_volumes);
        if writes_volumes || !is_safe_to_replace(store, record) {
            return;
        }
        store.update_container_record(id, now, |record| {
            record.desired_image.clone_from(&record.image);
        });
    }
}

fn is_safe_to_replace(store: &Store, record: &ContainerRecord) -> bool {
    let key = &record.service;
    let Some(service) = store.state.services().get(key) else { return false };
    let Some(spec) = store.projects.spec_of(key) else { return false };
    let has_data = spec.container.mounts.iter().any(|mount| match mount.kind {
        MountKind::Volume { .. } | MountKind::Bind(_) => !mount.read_only,
        MountKind::Tmpfs { .. } | MountKind::Image { .. } => false,
    });
    let has_other_server = store.containers.of_service(key).any(|other| {
        other.id != record.id
            && other.one_off.is_none()
            && other.is_serving()
            && (other.node == store.me || store.cluster.is_alive(other.node))
    });
    service.desired_state == DesiredState::Run
        && service.rollout.stage == Stage::Done
        && !spec.deploy.mode.is_job()
        && !has_data
        && has_other_server
}
