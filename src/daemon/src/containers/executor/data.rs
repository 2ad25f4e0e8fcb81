//! Keeps containers from being created or started on anything but their recorded data. A runtime would create a missing
//! volume or directory, and the container would start empty.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::DataKind;
use fizz_compose::host_paths::is_below;
use fizz_model::{ContainerId, Millis, PathContent, spec::ServiceFizzSettings};
use fizz_node::{Failure, Launch};
use fizz_scheduler::mounted_data;

use super::ExecutorState;
use crate::data::data_paths;

/// How long a one-off container waits for the other nodes to report a path. They look at their paths every ten seconds.
const ONE_OFF_WAIT_MAX: Millis = Millis::from_secs(20);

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

    /// Fails if this node has no files at a path that a container only reads, while another node may have them. The node then
    /// advertises that, and the replica is placed where the files are.
    pub(super) async fn verify_read_paths(&self, launch: &Launch) -> Result<(), Failure> {
        let view = self.node.view();
        let settings = ServiceFizzSettings::default();
        let mounted = mounted_data(&launch.spec, &settings, &launch.project);
        let read = mounted.filter(|data| data.kind == DataKind::Path && !data.is_written);
        let paths: BTreeSet<String> = read.map(|data| data.name).collect();
        if paths.is_empty() || !view.advertises_data_ties() {
            return Ok(());
        }

        let Some(mut lacking) = data_paths::contents(paths).await else {
            let reason = "a disk with its mounted files is not responding".into();
            return Err(Failure { reason, is_transient: true });
        };
        let spec = launch.project.services.get(&launch.service.service);
        let is_global = spec.is_some_and(|spec| spec.deploy.mode.is_global());
        lacking.retain(|_, content| match content {
            PathContent::Missing => true,
            PathContent::Empty => !is_global,
            PathContent::Filled => false,
        });
        if lacking.is_empty() {
            return Ok(());
        }

        let read_paths = view.read_paths();
        let is_elsewhere =
            |path: &&String| read_paths.contains(*path) && view.may_be_filled_elsewhere(path);
        let Some(path) = lacking.keys().find(is_elsewhere) else { return Ok(()) };
        self.report_inventory().await;
        // A container of `fizz run` has no other node, so it waits only until the other nodes have looked.
        let created = view.state.container(launch.container).map(|record| record.created);
        let has_waited =
            created.is_some_and(|created| created + ONE_OFF_WAIT_MAX < self.clock.now().wall);
        let reason = format!(
            "{} has no files at {path}, which another node may have; copy them there",
            view.name_of(view.me)
        );
        Err(Failure { reason: reason.into(), is_transient: !(launch.one_off && has_waited) })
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
