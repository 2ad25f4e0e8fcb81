//! This node's replicas that use multicast, and so can't find their peers in the mesh.

use fizz_cluster::state::ContainerRecord;
use fizz_node::NodeView;
use fizz_wire::AddedAlertKind;

use super::Service;
use crate::{Condition, Evidence};

/// A container that the multicasts of this one would reach with Docker, and that is likely to listen to them: it runs on a
/// shared network, and is another replica or has the same image. Programs without one, such as a media server that announces
/// itself, form no cluster.
#[must_use]
pub fn multicast_peer<'a>(
    view: &'a NodeView,
    container: &ContainerRecord,
) -> Option<&'a ContainerRecord> {
    let state = &view.state;
    if container.one_off.is_some() || state.addresses_of(container.id).next().is_none() {
        return None;
    }

    let project = view.projects.get(&container.service.project)?;
    let service = project.services.get(&container.service.service)?;
    let is_peer = |other: &&ContainerRecord| {
        let is_alike = if other.service == container.service {
            // The old and the new container of an update are one replica.
            other.slot != container.slot
                || (service.deploy.mode.is_global() && other.node != container.node)
        } else {
            other.desired_image.is_some() && other.desired_image == container.desired_image
        };
        is_alike
            && other.state.is_up()
            && other.one_off.is_none()
            && other.addresses.keys().any(|network| container.addresses.contains_key(network))
    };
    let replicas = state.containers_of(&container.service);
    replicas.chain(state.containers_in(&container.service.project)).map(AsRef::as_ref).find(is_peer)
}

impl Service<'_> {
    pub(super) fn lost_multicast(&self, evidence: &Evidence) -> Option<Condition> {
        let mut containers = self.live.iter().filter(|it| it.state.is_up());
        let sender =
            containers.find(|it| evidence.multicast.contains(&(it.id, it.restart_count)))?;
        let peer = multicast_peer(self.view, sender)?;

        let cause = format!(
            "{} uses multicast or broadcast, which does not reach {} or any other container in the mesh",
            self.name_and_node(sender),
            peer.name
        );
        let hint = format!(
            "turn off the program's discovery by multicast, and have it look up `{}` in DNS, which lists all replicas",
            peer.service.service
        );
        let title = "can't find its peers by multicast";
        Some(self.problem(AddedAlertKind::MulticastLost, "multicast", title).because(cause, hint))
    }
}
