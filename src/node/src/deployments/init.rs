//! Init containers: jobs that run before a service, and that are deployed and removed with it.
//!
//! Each is stored as a service of its own.

use std::{collections::BTreeSet, slice, sync::Arc};

use fizz_cluster::state::{DesiredState, RevisionRecord, ServiceRecord, Stage, Template};
use fizz_model::{
    ProjectName, ServiceKey, ServiceName, Slot,
    spec::{ProjectSpec, ServiceSpec},
};
use serde_json::Value;

use super::lookup::service_keys;
use crate::{DeployRequest, Now, Refusal, projects::definition, store::Store};

/// The service that an init container belongs to; `None` if `key` is no init container.
pub(crate) fn init_container_of<'a>(store: &'a Store, key: &ServiceKey) -> Option<&'a str> {
    store.projects.spec_of(key)?.init_container_of()
}

/// The named services of a project with their init containers, or all services if none is named.
pub(super) fn keys_with_init_containers(
    store: &Store,
    project: &ProjectName,
    services: &[ServiceName],
) -> Result<Vec<ServiceKey>, Refusal> {
    let mut keys = service_keys(&store.state, project, services)?;
    if !services.is_empty() {
        let init_containers = init_containers_of(store, project, services).into_iter();
        keys.extend(init_containers.filter(|key| !services.contains(&key.service)));
    }
    Ok(keys)
}

/// The init containers of these services.
fn init_containers_of(
    store: &Store,
    project: &ProjectName,
    services: &[ServiceName],
) -> Vec<ServiceKey> {
    let keys = store.state.services_of(project).map(|(key, _)| key);
    keys.filter(|key| is_init_container_of(store, key, services)).cloned().collect()
}

/// Whether a service is an init container of one of these services.
pub(crate) fn is_init_container_of(
    store: &Store,
    key: &ServiceKey,
    services: &[ServiceName],
) -> bool {
    let initialized = init_container_of(store, key);
    initialized.is_some_and(|name| services.iter().any(|service| service.as_str() == name))
}

/// The deployed init containers that the new definitions of applied services no longer have.
pub(super) fn obsolete_init_containers(
    store: &Store,
    project: &ProjectSpec,
    applied: &BTreeSet<ServiceName>,
) -> Vec<ServiceKey> {
    let deployed = store.state.services_of(&project.name).map(|(key, _)| key);
    let obsolete = deployed.filter(|key| {
        !project.services.contains_key(&key.service)
            && init_container_of(store, key)
                .is_some_and(|name| applied.iter().any(|service| service.as_str() == name))
    });
    obsolete.cloned().collect()
}

/// Rolls back the init containers of a service that is rolled back. Those that the earlier version did not have are
/// removed. The others do not run again, as they have completed for that version before.
pub(crate) fn roll_back_init_containers(store: &mut Store, key: &ServiceKey, now: Now) {
    let Some(record) = store.state.services().get(key).cloned() else { return };
    if record.rollout.stage != Stage::RollingBack {
        return;
    }
    let Some(spec) = store.projects.spec_of_template(key, record.template.hash) else { return };
    let init_containers = spec.init_containers.clone();
    let is_global = spec.deploy.mode.is_global();
    let revisions = store.state.revisions_of(&key.project).map(|(_, revision)| revision);
    let revision = revisions
        .filter(|revision| {
            let template = revision.services.get(&key.service);
            template.is_some_and(|template| template.is_same(&record.template))
        })
        .last()
        .cloned();
    for init_container in init_containers_of(store, &key.project, slice::from_ref(&key.service)) {
        if !init_containers.contains(&init_container.service) {
            store.update_service_status(&init_container, now, |record| {
                record.desired_state = DesiredState::DeleteService { volumes: false };
            });
            continue;
        }
        let template = revision
            .as_ref()
            .and_then(|revision| template_from_revision(store, revision, &init_container));
        let Some(template) = template else { continue };
        store.update_service_status(&init_container, now, |record| {
            record.template = template;
            // For a global service, the completed nodes are derived from its containers.
            if !is_global {
                record.completed_job_slots = (1..=record.replicas).map(Slot).collect();
            }
        });
    }
}

/// The template of a service in an earlier revision, with copies of its networks, volumes, configs and secrets that
/// have changed since.
fn template_from_revision(
    store: &Store,
    revision: &RevisionRecord,
    key: &ServiceKey,
) -> Option<Template> {
    let template = revision.services.get(&key.service)?;
    let old_model: Value = revision.model.parse().ok()?;
    let mut current_model: Value =
        store.state.deployments().get(&key.project)?.model.parse().ok()?;
    Some(definition::save_top_level_entries(template, &old_model, &mut current_model))
}

/// Starts the stopped and removed init containers of a service.
pub(super) fn start_init_containers(store: &mut Store, key: &ServiceKey, now: Now) {
    for init_container in init_containers_of(store, &key.project, slice::from_ref(&key.service)) {
        store.update_service(&init_container, now, |record| {
            if matches!(
                record.desired_state,
                DesiredState::Stop | DesiredState::RemoveContainers { .. }
            ) {
                record.desired_state = DesiredState::Run;
                record.start_requests += 1;
            }
        });
    }
}

/// Whether an applied service is an init container that need not run: it has not run before, its service has no
/// replicas, and the request does not name it.
pub(super) fn is_unneeded_init_container(
    project: &ProjectSpec,
    spec: &ServiceSpec,
    request: &DeployRequest,
    current: Option<&Arc<ServiceRecord>>,
) -> bool {
    let service = spec
        .init_container_of()
        .and_then(|name| project.services.get(&name.parse::<ServiceName>().ok()?));
    let Some(service) = service else { return false };
    let replicas_in_file = definition::replica_count(service.deploy.mode);
    let replicas = request.scale.get(&service.name).copied().unwrap_or(replicas_in_file);
    replicas == 0 && current.is_none_or(is_removed) && !request.services.contains(&spec.name)
}

fn is_removed(record: &Arc<ServiceRecord>) -> bool {
    matches!(
        record.desired_state,
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. }
    )
}
