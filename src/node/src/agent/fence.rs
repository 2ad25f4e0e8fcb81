//! Tells the daemon when this node's singletons must be dead, unless their lease is renewed. A separate process kills them
//! then, even if the daemon has died or hangs.

use fizz_model::{ContainerId, ObservedContainer, RuntimeId, RuntimeState};

use super::{ContainerAgent, members::other_members};
use crate::{
    Now,
    cluster::quorum::{FENCE_DELAY, Fence},
    overlap::RUNS_ONCE,
    store::Store,
};

impl ContainerAgent {
    pub(crate) fn fence(&self) -> &Fence {
        &self.fence
    }

    /// Sets the fence for these containers of singletons to the end of the lease.
    pub(super) fn update_fence(&mut self, store: &Store, singletons: &[ContainerId]) {
        let records = singletons.iter().filter_map(|id| store.state.container(*id));
        let containers: Vec<RuntimeId> = records.filter_map(|it| it.runtime_id.clone()).collect();
        // One other member is no majority. And an upgrade may still return to a daemon that would not renew the fence.
        let is_needed = other_members(store).nth(1).is_some() && store.can_write(RUNS_ONCE);
        if containers.is_empty() || !is_needed {
            self.fence = Fence::Off;
            return;
        }

        let kill_at = match (self.quorum.held_until(), &self.fence) {
            (Some(end), _) => end + FENCE_DELAY,
            (None, Fence::Armed { kill_at, .. }) => *kill_at,
            (None, Fence::Unchanged | Fence::Off) => return,
        };
        self.fence = Fence::Armed { containers, kill_at };
    }

    /// Notes the containers that the fence has killed since the daemon last ran.
    pub(crate) fn note_fenced(&mut self, containers: Vec<RuntimeId>) {
        self.fenced = containers;
    }

    /// Records that this node has stopped the containers that its fence has killed, so that they start again if they are
    /// still needed, whatever their restart policy.
    pub(crate) fn withdraw_fenced(
        &mut self,
        store: &mut Store,
        listed: &[ObservedContainer],
        now: Now,
    ) {
        let fenced = std::mem::take(&mut self.fenced);
        for container in listed.iter().filter(|it| fenced.contains(&it.runtime_id)) {
            let id = container.container;
            let was_up = store.state.container(id).is_some_and(|record| record.state.is_up());
            if was_up && matches!(container.state, RuntimeState::Exited { .. }) {
                store.update_container_record(id, now, |record| {
                    record.withdraw();
                    record.stopped_on_request = true;
                });
            }
        }
    }
}
