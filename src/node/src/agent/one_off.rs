//! One-off containers: those of `fizz run`, as of `docker compose run`.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{Change, DesiredState, OneOff};
use fizz_model::{ContainerId, ContainerName, ContainerState, ServiceKey, ServiceName};

use super::{ContainerAgent, apply_steps::new_container_record};
use crate::{
    Now, Refusal, Response, RunRequest,
    data::{view::DataView, writer_refusals::refuse_one_off_writer},
    deployments::{
        lookup::{in_dependency_order, refuse_during_removal, service_keys},
        ports::refuse_to_start,
    },
    placement::services::place_one_off,
    projects::definition,
    store::Store,
    versions::progress::VersionProgress,
};

impl ContainerAgent {
    /// Writes the record of a container for `fizz run`. If another node must run it, the refusal names that node.
    pub(crate) fn run_one_off(
        &mut self,
        store: &mut Store,
        request: RunRequest,
        now: Now,
    ) -> Result<Response, Refusal> {
        let key = ServiceKey { project: request.project, service: request.service };
        refuse_during_removal(store, &key.project)?;
        let service = service_keys(&store.state, &key.project, std::slice::from_ref(&key.service))?;
        let Some(record) =
            service.first().and_then(|service| store.state.services().get(service)).cloned()
        else {
            return Err(Refusal::NotFound { what: "service", name: key.to_string() });
        };
        if let Some(node) = place_one_off(store, &key, now).filter(|node| *node != store.me) {
            return Err(Refusal::Elsewhere(node));
        }
        if let Some(view) = DataView::deployed(store, &key.project)
            && let Some(needs) = view.needs(&key, None)
            && let Some(wait) = needs.wait(None, Some(store.me))
        {
            return Err(Refusal::Conflict(wait.describe(store)));
        }
        refuse_one_off_writer(store, &key)?;
        let definition: Arc<str> = request.definition.to_string().into();
        if let Some(deployment) = store.state.deployments().get(&key.project) {
            let services = [(key.service.clone(), &*definition)];
            definition::decode_deployment(&deployment.model, services.into_iter())?;
        }
        let id = ContainerId::from_random(store.random.next_u128());
        let default_name = format!("{}-{}-run-{}", key.project, key.service, id.short());
        let name: ContainerName = match request.name {
            Some(name) => name,
            None => {
                default_name.parse().map_err(|error| Refusal::Invalid(vec![format!("{error}")]))?
            }
        };
        if store.state.containers().any(|container| container.name == name) {
            let reason = format!("container `{name}` already exists: choose another `--name`");
            return Err(Refusal::Conflict(reason));
        }
        let progress = VersionProgress::of(store, &key.project);
        let held = progress.as_ref().and_then(|it| it.held_template(&key.service)).cloned();
        // The earlier version needs none of the migrations that its update waits for.
        let pending = progress.filter(|_| held.is_some()).into_iter().flat_map(|it| it.pending);
        let pending: BTreeSet<ServiceName> = pending.cloned().collect();
        if !request.no_deps {
            start_dependencies(store, &key, &pending, now)?;
        }
        let template = held.as_ref().unwrap_or(&record.template);
        let mut container = new_container_record(store, id, &key, &record, template, now);
        container.name = name;
        container.one_off = Some(OneOff {
            definition,
            remove: request.remove,
            no_deps: request.no_deps,
            waits_for_attach: request.waits_for_attach,
        });
        store.write(Change::Container(container.id, Some(Arc::new(container))), now);
        self.containers.entry(id).waits_for_attach = request.waits_for_attach;
        store.notify_container_state(id, ContainerState::Pending, None);
        Ok(Response::Recorded(id))
    }

    /// Lets a container start that has waited for a client to attach.
    pub(crate) fn start_after_attach(
        &mut self,
        store: &Store,
        container: ContainerId,
    ) -> Result<Response, Refusal> {
        if store.state.container(container).is_none() {
            return Err(Refusal::NotFound { what: "container", name: container.to_string() });
        }
        if let Some(local_container) = self.containers.get_mut(&container) {
            local_container.waits_for_attach = false;
        }
        Ok(Response::Done)
    }
}

/// Starts the services that a service depends on, directly or indirectly, apart from those in `skipped`.
fn start_dependencies(
    store: &mut Store,
    key: &ServiceKey,
    skipped: &BTreeSet<ServiceName>,
    now: Now,
) -> Result<(), Refusal> {
    let service_key = |service| ServiceKey { project: key.project.clone(), service };
    let mut pending = vec![key.service.clone()];
    let mut dependencies = BTreeSet::new();
    while let Some(service) = pending.pop() {
        let Some(spec) = store.projects.spec_of(&service_key(service)) else { continue };
        for name in spec.depends_on.keys() {
            if dependencies.insert(name.clone()) {
                pending.push(name.clone());
            }
        }
    }
    let dependencies = dependencies.difference(skipped).cloned();
    let dependencies: Vec<ServiceKey> = dependencies.map(service_key).collect();
    refuse_to_start(store, &key.project, &dependencies)?;
    for key in in_dependency_order(store, dependencies) {
        store.update_service(&key, now, |record| {
            record.desired_state = DesiredState::Run;
            record.start_requests += 1;
        });
    }
    Ok(())
}
