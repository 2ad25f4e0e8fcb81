//! Users' requests about deployed services: down, start, stop, restart, kill, remove, scale and run. They change the
//! services' intent, and reconciling carries it out.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::{
    DownRequest, Effect, Node, Now, Refusal, RemovedImages, Request, Response, RunRequest,
    ServiceVerb, cron::restart_schedule, definition, local_container::Operation,
};
use crate::{
    model::{
        ContainerId, ContainerName, ContainerState, Millis, ProjectName, ServiceKey, ServiceName,
    },
    state::{Change, ClusterState, DeploymentRecord, Intent, OneOff, Removal, ServiceRecord},
};

/// The signals that terminate a process, by name and by number (signal(7)).
const TERMINATING_SIGNALS: [&str; 10] =
    ["KILL", "9", "TERM", "15", "INT", "2", "QUIT", "3", "ABRT", "6"];

/// The name of a signal in upper case, without the prefix `SIG`.
fn normalized_signal(signal: &str) -> String {
    let signal = signal.to_ascii_uppercase();
    signal.strip_prefix("SIG").map_or(signal.clone(), str::to_owned)
}

impl Node {
    /// Carries out a request.
    pub(super) fn handle_request(
        &mut self,
        request: Request,
        now: Now,
    ) -> Result<Response, Refusal> {
        if request.is_user_change()
            && let Some(reason) = self.cluster.clock_problem()
        {
            return Err(Refusal::Conflict(reason));
        }
        match request {
            Request::Admit(request) => self.admit(*request, now),
            Request::Readmit(node, writer) => self.readmit(node, writer, now),
            Request::RemoveNode { node, force, rotation } => {
                self.remove_node(node, force, rotation.map(|rotation| *rotation), now)
            }
            Request::Rotate(rotation) => self.rotate_cluster_key(*rotation, now),
            Request::PutSecret(path, sealed) => self.put_secret(path, sealed, now),
            Request::RotateSecret(request) => self.rotate_secret(&request, now),
            Request::LockSecrets(request) => self.lock_secrets(&request, now),
            Request::UnlockSecrets(lock, key) => self.accept_lock_key(lock, key),
            Request::SetLabels(labels) => self.set_labels(labels, now),
            Request::VolumeRemoved(volume) => {
                self.advertised_resources.volume_removed(&volume, &self.projects);
                Ok(Response::Done)
            }
            Request::Volume(request) => self.handle_volume_request(*request, now),
            Request::Leave => self.leave(),
            Request::Upgrade(request) => self.upgrade(*request, now),
            Request::CreateGrant(name, grant) => self.create_grant(name, *grant, now),
            Request::RevokeGrant(name) => self.revoke_grant(name, now),
            Request::Certificate(request) => self.change_certificate(*request, now),
            Request::Deploy(request) => self.deploy(&request, now),
            Request::Down(request) => self.down(&request, now),
            Request::Services(project, services, verb) => {
                self.apply_verb(&project, &services, verb, now)
            }
            Request::Rollout(project, services, verb) => {
                self.control_rollout(&project, &services, verb, now)
            }
            Request::Rollback(request) => self.roll_back(&request, now),
            Request::Migrate(request) => self.migrate(&request, now),
            Request::Explain(key) => self.explain(&key, now),
            Request::Rebalance { dry_run } => Ok(self.rebalance(dry_run, now)),
            Request::SetAvailability(availability) => {
                self.update_own_record(now, |node| node.settings.availability = availability);
                Ok(Response::Done)
            }
            Request::Run(request) => self.run_one_off(*request, now),
            Request::StartAttached(container) => self.start_after_attach(container),
            Request::Remove { container, force, volumes } => {
                self.remove_on_request(container, force, volumes)
            }
        }
    }

    /// Changes a service's record on a user's request.
    pub(super) fn update_service(
        &mut self,
        key: &ServiceKey,
        now: Now,
        change: impl FnOnce(&mut ServiceRecord),
    ) {
        let record = self.changed_service_record(key, |record| {
            change(record);
            self.reset_rollout_if_empty(key, record);
        });
        if let Some(record) = record {
            self.write(Change::Service(key.clone(), Some(record)), now);
        }
    }

    /// Changes values in a service's record that follow from users' requests, such as the progress of its rollout. A
    /// concurrent request of a user on another node takes precedence over this change.
    pub(super) fn update_service_status(
        &mut self,
        key: &ServiceKey,
        now: Now,
        change: impl FnOnce(&mut ServiceRecord),
    ) {
        if let Some(record) = self.changed_service_record(key, change) {
            self.write_derived(Change::Service(key.clone(), Some(record)), now);
        }
    }

    /// A service's record after a change; `None` if that changes nothing.
    fn changed_service_record(
        &self,
        key: &ServiceKey,
        change: impl FnOnce(&mut ServiceRecord),
    ) -> Option<Arc<ServiceRecord>> {
        let current = self.state.services().get(key)?;
        let mut record = (**current).clone();
        change(&mut record);
        (record != **current).then(|| Arc::new(record))
    }

    fn down(&mut self, request: &DownRequest, now: Now) -> Result<Response, Refusal> {
        let keys = self.keys_with_init_containers(&request.project, &request.services)?;
        let intent = Intent::DeleteService { volumes: request.volumes };
        let mut changes = vec![];
        if request.services.is_empty() {
            let images = self.images_to_remove(&keys, request.images);
            let removal = Removal { volumes: request.volumes, images, grace: request.grace };
            changes.extend(self.deployment_removal(&request.project, removal, now));
        }
        changes.extend(keys.into_iter().filter_map(|key| {
            let record = self.changed_service_record(&key, |record| {
                (record.intent, record.grace) = (intent, request.grace);
            });
            Some(Change::Service(key, Some(record?)))
        }));
        self.write_batch(changes, now);
        Ok(Response::Done)
    }

    /// The images to remove together with these services.
    fn images_to_remove(
        &self,
        keys: &[ServiceKey],
        selection: Option<RemovedImages>,
    ) -> Vec<String> {
        let names_image = |key: &ServiceKey| {
            let definition = &self.state.services().get(key)?.template.definition;
            let definition: serde_json::Value = serde_json::from_str(definition).ok()?;
            Some(definition.get("image").is_some())
        };
        let is_selected = |key: &&ServiceKey| match selection {
            Some(RemovedImages::All) => true,
            Some(RemovedImages::Local) => names_image(key) == Some(false),
            None => false,
        };
        let specs = keys.iter().filter(is_selected).filter_map(|key| self.projects.spec_of(key));
        let images: BTreeSet<String> =
            specs.map(|service| service.container.image.clone()).collect();
        images.into_iter().collect()
    }

    /// The change that starts the removal of a deployment.
    fn deployment_removal(&self, name: &ProjectName, removal: Removal, now: Now) -> Option<Change> {
        let current = self.state.deployments().get(name)?;
        let record = DeploymentRecord {
            version: current.version + 1,
            updated: now.wall,
            removal: Some(removal),
            ..(**current).clone()
        };
        Some(Change::Deployment(name.clone(), Some(Arc::new(record))))
    }

    /// Applies a verb to the named services of a project, or to all.
    fn apply_verb(
        &mut self,
        project: &ProjectName,
        services: &[ServiceName],
        verb: ServiceVerb,
        now: Now,
    ) -> Result<Response, Refusal> {
        if let ServiceVerb::Kill(signal) = &verb {
            for key in self.keys_with_init_containers(project, services)? {
                self.kill(&key, signal, now);
            }
            return Ok(Response::Done);
        }
        self.refuse_during_removal(project)?;
        if let ServiceVerb::Scale(scale) = &verb {
            let names: Vec<ServiceName> = scale.keys().cloned().collect();
            return self.scale(project, &names, scale, now);
        }
        let time = self.cluster.time_of_day(now);
        for key in self.checked_keys(&verb, project, services)? {
            let intent = self.state.services().get(&key).map(|service| service.intent);
            if matches!(intent, Some(Intent::DeleteService { .. })) {
                continue;
            }
            match &verb {
                ServiceVerb::Start => self.update_service(&key, now, |record| {
                    restart_schedule(time, record);
                    record.intent = Intent::Run;
                    record.start_requests += 1;
                }),
                // Removed containers stay removed.
                ServiceVerb::Stop(_) if matches!(intent, Some(Intent::RemoveContainers { .. })) => {
                }
                ServiceVerb::Stop(grace) => self.update_service(&key, now, |record| {
                    (record.intent, record.grace) = (Intent::Stop, *grace);
                }),
                // The restart of a service does not run its completed init containers again, but continues stopped
                // ones.
                ServiceVerb::Restart { .. }
                    if self.initialized_service(&key).is_some()
                        && !services.contains(&key.service) =>
                {
                    self.update_service(&key, now, |record| {
                        record.intent = Intent::Run;
                        record.start_requests += 1;
                    });
                }
                ServiceVerb::Restart { grace, .. } => self.update_service(&key, now, |record| {
                    restart_schedule(time, record);
                    (record.intent, record.grace) = (Intent::Run, *grace);
                    record.restart_requests += 1;
                    record.completed_slots.clear();
                }),
                ServiceVerb::Remove { force, volumes } => {
                    // An init container is not removed while its service runs.
                    let initialized = self.initialized_service(&key).map(str::to_owned);
                    let is_up = self.containers.of_project(project).any(|container| {
                        let service = &container.service.service;
                        let is_relevant = *service == key.service
                            || initialized.as_deref() == Some(service.as_str());
                        is_relevant && container.state.is_up()
                    });
                    if *force || !is_up {
                        let intent = Intent::RemoveContainers { volumes: *volumes };
                        self.update_service(&key, now, |record| {
                            record.intent = intent;
                            record.completed_slots.clear();
                        });
                    }
                }
                ServiceVerb::Scale(_) | ServiceVerb::Kill(_) => {}
            }
        }
        if let ServiceVerb::Restart { grace, no_deps: false } = verb {
            let restarted: BTreeSet<ServiceName> = services.iter().cloned().collect();
            let mut dependents = self.projects.restarting_dependents(project, &restarted);
            dependents.retain(|service| !restarted.contains(service));
            self.restart_services(project, dependents, grace, now);
        }
        Ok(Response::Done)
    }

    /// The services that a verb applies to. Refuses a start if others use a port or name that the services need.
    fn checked_keys(
        &self,
        verb: &ServiceVerb,
        project: &ProjectName,
        services: &[ServiceName],
    ) -> Result<Vec<ServiceKey>, Refusal> {
        let keys = self.keys_with_init_containers(project, services)?;
        if matches!(verb, ServiceVerb::Start | ServiceVerb::Restart { .. }) {
            self.refuse_to_start(project, &keys)?;
        }
        Ok(keys)
    }

    /// Refuses changes to a project during its removal, as they would keep parts of the project.
    pub(super) fn refuse_during_removal(&self, project: &ProjectName) -> Result<(), Refusal> {
        if self.removal_of(project).is_some() {
            let reason =
                format!("`{project}` is being removed; wait until it is gone, then try again");
            return Err(Refusal::Conflict(reason));
        }
        Ok(())
    }

    fn scale(
        &mut self,
        project: &ProjectName,
        names: &[ServiceName],
        scale: &BTreeMap<ServiceName, u32>,
        now: Now,
    ) -> Result<Response, Refusal> {
        if names.is_empty() {
            let reason = "nothing to scale: say SERVICE=REPLICAS".to_owned();
            return Err(Refusal::Conflict(reason));
        }
        let keys = self.service_keys(project, names)?;
        for key in &keys {
            let replicas = scale.get(&key.service).copied().unwrap_or(1);
            if let Some(spec) = self.projects.spec_of(key) {
                definition::check_scale(spec, replicas)?;
            }
        }
        self.refuse_conflicts(project, &keys, scale)?;
        let time = self.cluster.time_of_day(now);
        for key in keys {
            let replicas = scale.get(&key.service).copied().unwrap_or(1);
            if replicas != 0 {
                self.start_init_containers(&key, now);
            }
            self.update_service(&key, now, |record| {
                record.start_requests += u64::from(record.intent != Intent::Run);
                restart_schedule(time, record);
                (record.replicas, record.intent) = (replicas, Intent::Run);
            });
        }
        Ok(Response::Done)
    }

    /// Sends a signal to every running container of a service on this node. After a signal that terminates a container,
    /// the restart policy does not start it again, as with Docker. Signals are not replicated, so containers on other
    /// nodes must be signalled through those nodes.
    fn kill(&mut self, key: &ServiceKey, signal: &str, now: Now) {
        let containers = self.state.containers().filter(|container| container.node == self.me);
        let running =
            containers.filter(|container| container.service == *key && container.state.is_up());
        let running: Vec<_> = running
            .filter_map(|container| Some((container.id, container.runtime_id.clone()?)))
            .collect();
        let stop_signal =
            self.projects.spec_of(key).and_then(|service| service.container.stop_signal.as_deref());
        let signal_name = normalized_signal(signal);
        let is_terminating = TERMINATING_SIGNALS.contains(&&*signal_name)
            || stop_signal.is_some_and(|name| normalized_signal(name) == signal_name);
        for (container, runtime_id) in running {
            if is_terminating {
                self.update_container_record(container, now, |record| {
                    record.stopped_on_request = true
                });
            }
            let signal = signal.to_owned();
            self.outbox.push(Effect::Signal { container, runtime_id, signal });
        }
    }

    /// Restarts these services of a project.
    pub(super) fn restart_services(
        &mut self,
        project: &ProjectName,
        services: BTreeSet<ServiceName>,
        grace: Option<Millis>,
        now: Now,
    ) {
        for service in services {
            let key = ServiceKey { project: project.clone(), service };
            self.update_service(&key, now, |record| {
                record.restart_requests += 1;
                record.completed_slots.clear();
                record.grace = grace;
            });
        }
    }

    /// Records a container for `fizz run`, if this is the node for it.
    fn run_one_off(&mut self, request: RunRequest, now: Now) -> Result<Response, Refusal> {
        let key = ServiceKey { project: request.project, service: request.service };
        self.refuse_during_removal(&key.project)?;
        let service = self.service_keys(&key.project, std::slice::from_ref(&key.service))?;
        let Some(record) =
            service.first().and_then(|service| self.state.services().get(service)).cloned()
        else {
            return Err(Refusal::NotFound { what: "service", name: key.to_string() });
        };
        if let Some(node) = self.place_one_off(&key, now).filter(|node| *node != self.me) {
            return Err(Refusal::Elsewhere(node));
        }
        let definition: Arc<str> = request.definition.to_string().into();
        if let Some(deployment) = self.state.deployments().get(&key.project) {
            let services = [(key.service.clone(), &*definition)];
            definition::decode_deployment(&deployment.model, services.into_iter())?;
        }
        let id = ContainerId(self.random.next_u128());
        let default_name = format!("{}-{}-run-{}", key.project, key.service, id.short());
        let name: ContainerName = match request.name {
            Some(name) => name,
            None => {
                default_name.parse().map_err(|error| Refusal::Invalid(vec![format!("{error}")]))?
            }
        };
        if self.state.containers().any(|container| container.name == name) {
            let reason = format!("a container `{name}` is there already: choose another `--name`");
            return Err(Refusal::Conflict(reason));
        }
        if !request.no_deps {
            self.start_dependencies(&key, now)?;
        }
        let mut container = self.new_container_record(id, &key, &record, &record.template, now);
        container.name = name;
        container.one_off = Some(OneOff {
            definition,
            remove: request.remove,
            no_deps: request.no_deps,
            waits_for_attach: request.waits_for_attach,
        });
        self.write(Change::Container(container.id, Some(Arc::new(container))), now);
        self.local_containers.entry(id).waits_for_attach = request.waits_for_attach;
        self.notify_container_state(id, ContainerState::Pending, None);
        Ok(Response::Recorded(id))
    }

    /// Starts the services that a service depends on, directly or indirectly.
    fn start_dependencies(&mut self, key: &ServiceKey, now: Now) -> Result<(), Refusal> {
        let service_key = |service| ServiceKey { project: key.project.clone(), service };
        let (mut pending, mut dependencies) = (vec![key.service.clone()], BTreeSet::new());
        while let Some(service) = pending.pop() {
            let Some(spec) = self.projects.spec_of(&service_key(service)) else { continue };
            let names = spec.depends_on.keys().cloned();
            pending.extend(names.filter(|name| dependencies.insert(name.clone())));
        }
        let dependencies: Vec<ServiceKey> = dependencies.into_iter().map(service_key).collect();
        self.refuse_to_start(&key.project, &dependencies)?;
        for key in dependencies {
            self.update_service(&key, now, |record| {
                record.intent = Intent::Run;
                record.start_requests += 1;
            });
        }
        Ok(())
    }

    /// Lets a container start that has waited for a client to attach.
    fn start_after_attach(&mut self, container: ContainerId) -> Result<Response, Refusal> {
        if self.state.container(container).is_none() {
            return Err(Refusal::NotFound { what: "container", name: container.to_string() });
        }
        if let Some(local_container) = self.local_containers.get_mut(&container) {
            local_container.waits_for_attach = false;
        }
        Ok(Response::Done)
    }

    /// Removes a container of this node, if it has ended or `force` is set.
    fn remove_on_request(
        &mut self,
        container: ContainerId,
        force: bool,
        volumes: bool,
    ) -> Result<Response, Refusal> {
        let name = container.to_string();
        let Some(record) = self.state.container(container) else {
            return Err(Refusal::NotFound { what: "container", name });
        };
        if record.node != self.me {
            return Err(Refusal::Elsewhere(record.node));
        }
        let name = record.name.clone();
        let runtime_id = record.runtime_id.clone();
        let local_container = self.local_containers.entry(container);
        if local_container.alive && !force {
            let reason = format!("`{name}` runs: stop it first, or remove it with force");
            return Err(Refusal::Conflict(reason));
        }
        if local_container.operation.is_some() {
            return Err(Refusal::Conflict(format!("`{name}` is busy: try again in a moment")));
        }
        let effect = Effect::Remove { container, runtime_id, volumes };
        self.start_operation(container, Operation::Remove, effect);
        Ok(Response::Done)
    }

    /// The named services of a project, or all if none is named.
    pub(super) fn service_keys(
        &self,
        project: &ProjectName,
        services: &[ServiceName],
    ) -> Result<Vec<ServiceKey>, Refusal> {
        service_keys(&self.state, project, services)
    }
}

/// The named services of a project, or all if none is named.
pub(super) fn service_keys(
    state: &ClusterState,
    project: &ProjectName,
    services: &[ServiceName],
) -> Result<Vec<ServiceKey>, Refusal> {
    if state.deployments().get(project).is_none() {
        return Err(Refusal::NotFound { what: "deployment", name: project.to_string() });
    }
    let keys: Vec<ServiceKey> = state.services_of(project).map(|(key, _)| key.clone()).collect();
    for service in services {
        if !keys.iter().any(|key| key.service == *service) {
            return Err(Refusal::NotFound { what: "service", name: service.to_string() });
        }
    }
    let is_selected = |key: &ServiceKey| services.is_empty() || services.contains(&key.service);
    Ok(keys.into_iter().filter(is_selected).collect())
}
