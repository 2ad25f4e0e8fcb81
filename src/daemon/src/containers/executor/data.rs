//! Keeps containers from being created or started on anything but their recorded data. A runtime would create a missing
//! volume or directory, and the container would start empty.

use std::collections::BTreeMap;

use fizz_cluster::state::DataKind;
use fizz_compose::host_paths::is_below;
use fizz_model::{ContainerId, spec::ServiceFizzSettings};
use fizz_node::{Failure, Launch};
use fizz_scheduler::mounted_data;

use super::ExecutorState;

impl ExecutorState {
    /// Fails unless the used data of a container is there. The failure is transient: the node gets the same findings,
    /// and decides whether the container waits.
    pub(super) async fn verify_data(&self, launch: &Launch) -> Result<(), Failure> {
        let settings = ServiceFizzSettings::default();
        let mounted = mounted_data(&launch.spec, &settings, &launch.project).map(|data| data.name);
        let names: Vec<String> =
            mounted.chain(self.kept_anonymous_volumes(launch).into_values()).collect();
        let watcher = &self.data;
        let verified = watcher.verify(|name, record| {
            record.is_used && names.iter().any(|mounted| is_below(mounted, name))
        });
        verified.await.map_err(|reason| Failure { reason: reason.into(), is_transient: true })
    }

    /// Tells the node how a container has left its data, while the node still knows when the container has run.
    pub(super) async fn report_data_of(&self, container: ContainerId) {
        let service = self
            .node
            .views
            .borrow()
            .state
            .container(container)
            .map(|record| record.service.clone());
        let Some(key) = service else { return };
        let watcher = &self.data;
        let verified = watcher.verify(|_, record| {
            record.project == key.project && record.services.contains(&key.service)
        });
        if let Err(why) = verified.await {
            tracing::debug!(%container, why, "can't verify the data of an exited container");
        }
    }

    /// The recorded anonymous volumes that a replica is to get again, by their paths in the container.
    pub(super) fn kept_anonymous_volumes(&self, launch: &Launch) -> BTreeMap<String, String> {
        if !launch.keep_volumes || launch.one_off {
            return BTreeMap::new();
        }
        let view = self.node.views.borrow();
        let own =
            view.state.all_data().filter(|(key, record)| key.node == view.me && record.is_needed());
        let kept = own.filter_map(|(key, record)| {
            let DataKind::AnonymousVolume { slot, target } = &record.kind else { return None };
            (*slot == launch.slot && record.service().as_ref() == Some(&launch.service))
                .then(|| (target.clone(), key.name.clone()))
        });
        kept.collect()
    }
}
