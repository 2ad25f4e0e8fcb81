//! Removes single containers on a client's request, as at the end of `fizz run --rm`.

use std::collections::BTreeSet;

use fizz_model::{ContainerId, ProjectName, ServiceName};

use super::{
    ContainerAgent,
    local_container::{Operation, RemovalRequest},
};
use crate::{Now, Refusal, Response, data::anonymous::release_anonymous_volumes, store::Store};

impl ContainerAgent {
    /// Accepts the removal of a container of this node, if the container does not run or `force` is set.
    ///
    /// The request is accepted even while the container is being created or started. A short job can end before its
    /// start has been reported, and a client that has seen it end cannot know that.
    pub(crate) fn request_removal(
        &mut self,
        store: &mut Store,
        id: ContainerId,
        force: bool,
        volumes: bool,
        now: Now,
    ) -> Result<Response, Refusal> {
        let Some(record) = store.state.container(id) else {
            return Err(Refusal::NotFound { what: "container", name: id.to_string() });
        };
        if record.node != store.me {
            return Err(Refusal::Elsewhere(record.node));
        }
        let local_container = self.containers.entry(id);
        let is_starting = !record.state.has_ended()
            && matches!(local_container.operation, Some(Operation::Launch | Operation::Start));
        if (local_container.alive || is_starting) && !force {
            let name = &record.name;
            let reason = format!("`{name}` is running: stop it first, or force the removal");
            return Err(Refusal::Conflict(reason));
        }
        local_container.removal_request = Some(RemovalRequest { volumes });
        if volumes && record.one_off.is_none() {
            let changes = release_anonymous_volumes(
                store,
                &record.service,
                |volume| (volume.slot, volume.key.node) == (record.slot, record.node),
                now,
            );
            store.write_batch(changes, now);
        }
        if local_container.operation.is_none() {
            self.remove_container(store, id, volumes);
        }
        Ok(Response::Done)
    }

    /// Starts the requested removals that have waited for another operation, or have failed.
    pub(super) fn start_requested_removals(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        services: &BTreeSet<ServiceName>,
        now: Now,
    ) {
        let due = store.containers.of_services(project, services).filter_map(|record| {
            let local_container = self.containers.get(&record.id)?;
            let request = local_container.removal_request?;
            (!local_container.is_busy(now.monotonic)).then_some((record.id, request))
        });
        for (id, request) in due.collect::<Vec<_>>() {
            self.remove_container(store, id, request.volumes);
        }
    }
}
