//! Removes what a deleted project has left on this node, and then its records in the replicated state.

use fizz_cluster::state::Change;
use fizz_model::{ProjectName, ServiceKey};

use super::{ContainerAgent, teardown::NextStep};
use crate::{
    Effect, EventSubject, Failure, Now,
    deployments::{lookup::removal_of, watches::delete_obsolete_watches},
    placement::services::is_coordinator,
    secrets::mounts::drop_unused_secrets,
    store::Store,
};

impl ContainerAgent {
    /// Handles the end of a teardown: a project's networks and volumes were removed, or could not be.
    pub(crate) fn teardown_finished(
        &mut self,
        store: &mut Store,
        project: &ProjectName,
        result: Result<(), Failure>,
        now: Now,
    ) {
        match result {
            Err(failure) if failure.is_transient => {
                return self.teardowns.retry_later(project, now.monotonic);
            }
            Err(failure) => {
                let subject = EventSubject::Project(project.clone());
                store.pending_output.notify("resource.failed", subject, None, Some(failure.reason));
            }
            Ok(()) => {}
        }
        self.teardowns.finish(project);
        self.delete_removed_container_records(store, project, now);
        self.delete_deployment_if_torn_down(store, project, now);
    }

    /// Removes a deleted deployment that this Fizz release cannot decode. Its containers stop in any order, and without
    /// their grace periods.
    pub(super) fn remove_undecodable_deployment(
        &mut self,
        store: &mut Store,
        name: &ProjectName,
        now: Now,
    ) {
        if removal_of(store, name).is_none() || store.projects.get(name).is_some() {
            return;
        }
        let keys: Vec<ServiceKey> =
            store.state.services_of(name).map(|(key, _)| key.clone()).collect();
        store.delete_service_records(keys, now);
        self.tear_down(store, name, now);
    }

    /// Removes this node's networks and volumes of a project that is being removed, once all of its containers on this
    /// node are removed.
    pub(super) fn tear_down(&mut self, store: &mut Store, name: &ProjectName, now: Now) {
        // The project may have been deployed again.
        let Some(removal) = removal_of(store, name).cloned() else {
            return self.delete_removed_container_records(store, name, now);
        };
        let local_records =
            || store.containers.of_project(name).filter(|container| container.node == store.me);
        let are_all_gone = local_records()
            .all(|record| self.containers.get(&record.id).is_some_and(|local| local.is_removed));
        if !are_all_gone {
            return;
        }
        let is_empty = local_records().next().is_none();
        match self.teardowns.next_step(name, is_empty, now.monotonic) {
            NextStep::Wait => {}
            NextStep::DeleteDeployment => self.delete_deployment_if_torn_down(store, name, now),
            NextStep::TearDown => {
                let project = name.clone();
                let volumes = removal.volumes;
                let images = removal.images;
                store.pending_output.push(Effect::TearDown { project, volumes, images });
            }
        }
    }

    /// Deletes the record of a removed deployment once only dead nodes have containers of it, if any. Only the
    /// coordinator does this; if it fails, another node becomes the coordinator.
    pub(super) fn delete_deployment_if_torn_down(
        &mut self,
        store: &mut Store,
        name: &ProjectName,
        now: Now,
    ) {
        let is_removed = removal_of(store, name).is_some();
        let is_in_use = store.state.services_of(name).next().is_some()
            || store.containers.of_project(name).any(|container| {
                container.node == store.me || store.cluster.is_alive(container.node)
            });
        if is_removed && !is_in_use && is_coordinator(store, name) {
            self.teardowns.forget(name);
            delete_deployment_record(store, name, now);
        }
    }
}

/// Deletes the record of a deployment, with its secrets and its history.
fn delete_deployment_record(store: &mut Store, name: &ProjectName, now: Now) {
    let secrets = store.state.secrets().iter().map(|(path, _)| path);
    let own_secrets = secrets.filter(|path| path.project() == Some(name));
    let mut changes: Vec<Change> =
        own_secrets.map(|path| Change::Secret(path.clone(), None)).collect();
    let revisions = store.state.revisions_of(name);
    changes.extend(revisions.map(|(key, _)| Change::Revision(key.clone(), None)));
    changes.push(Change::Deployment(name.clone(), None));
    store.write_batch(changes, now);
    delete_obsolete_watches(store, name, now);
    drop_unused_secrets(store, now);
    store.projects.remove(name);
    store.host.advertised_inventory.recompute(&store.projects);
    store.work_queue.schedule_at(name, None);
    store.last_published_status.forget_services_of(name);
}
