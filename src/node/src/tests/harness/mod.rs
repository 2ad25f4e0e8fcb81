//! A test harness for one node, with a simulated runtime, disk and clock. All effects are carried out at once.

mod faults;
mod observations;
mod requests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use fizz_cluster::state::{ClusterState, EncodingVersion, NodeRecord, SealedSecret, WriterId};
use fizz_model::{
    ContainerId, ImageId, MonotonicTime, NodeId, NodeState, ObservedContainer, ProjectName,
    RuntimeId, RuntimeState, WallTime,
};
use serde_json::{Value, json};

use crate::{
    Effect, Event, Failure, HealthCheckResult, Launch, Node, Now, Observation, Refusal, Response,
    secret_of_container,
};

const ME: NodeId = NodeId(7);

/// The planned death of the daemon.
#[derive(Clone, Copy)]
struct Kill {
    /// The number of the effect at which the daemon is killed.
    effect_number: usize,
    /// Whether that effect is still carried out.
    is_carried_out: bool,
}

pub(super) struct Harness {
    node: Node,
    now: Now,
    disk_rows: BTreeMap<Vec<u8>, Vec<u8>>,
    containers: BTreeMap<RuntimeId, ObservedContainer>,
    /// The image name of each container, as its spec has it.
    images: BTreeMap<RuntimeId, String>,
    /// The contents of each container's configs at its last start, by container name.
    configs: BTreeMap<String, String>,
    /// The values of each container's secrets at its last start, by container name.
    secrets: BTreeMap<String, Vec<String>>,
    /// The host name and the variables of each container, by its name.
    identities: BTreeMap<String, String>,
    start_counts: BTreeMap<RuntimeId, u32>,
    /// The number of created containers.
    created_count: u32,
    /// The events that the node has not handled yet.
    events: VecDeque<Event>,
    reply: Option<Result<Response, Refusal>>,
    /// Whether the health checks of a service pass. By default they do.
    healthy: BTreeMap<String, bool>,
    /// The exit codes of services whose processes exit at once.
    exit_codes: BTreeMap<String, i64>,
    /// The exit codes of services whose processes are stopped. The default is 143.
    stop_codes: BTreeMap<String, i64>,
    refused_images: BTreeMap<String, Failure>,
    /// The services whose `post_start` hooks fail.
    failing_hooks: BTreeSet<String>,
    /// The images that were removed from the runtime.
    removed_images: BTreeSet<ImageId>,
    /// The images that are being pulled, and the launches that wait for them.
    pulls: BTreeMap<String, Vec<Launch>>,
    stops_hang: bool,
    removes_dependents: bool,
    images_have_volumes: bool,
    teardowns_fail: bool,
    can_reconnect: bool,
    hanging_stops: Vec<(ContainerId, RuntimeId)>,
    /// The operations of the runtime, in order.
    log: Vec<String>,
    /// The number of writes in each durable update.
    update_sizes: Vec<usize>,
    /// The services of the last deployment.
    last_services: Value,
    /// The number of effects so far.
    effect_count: usize,
    kill_at_effect: Option<Kill>,
    was_killed: bool,
    /// Whether two containers with the same name ever ran at once.
    ran_twice: bool,
    runtime_lost: bool,
}

fn startup_record() -> NodeRecord {
    NodeRecord {
        writer: WriterId(1),
        version: EncodingVersion::NEWEST.advertised_version("0"),
        cpus: 1,
        memory_bytes: 1,
        architecture: "x86_64".into(),
        kernel: "6".into(),
        ..NodeRecord::without_machine_facts("here".parse().unwrap(), NodeState::Alive, WallTime(0))
    }
}

/// A secret that is not encrypted. Each value has its own version.
pub(super) fn sealed(value: &str) -> SealedSecret {
    let mut fingerprint = [0; 16];
    fingerprint[..value.len()].copy_from_slice(value.as_bytes());
    SealedSecret { ciphertext: value.into(), fingerprint }
}

fn secret_value(sealed: &SealedSecret) -> String {
    String::from_utf8(sealed.ciphertext.clone()).unwrap()
}

fn shop() -> ProjectName {
    "shop".parse().unwrap()
}

fn model(services: Value) -> Value {
    json!({"name": "shop", "services": services, "networks": {"default": {"name": "shop_default"}}})
}

impl Harness {
    pub(super) fn new() -> Self {
        let node = Node::new(ME, startup_record(), ClusterState::new(WriterId(1)), 1);
        let now = Now { monotonic: MonotonicTime(1_000), wall: WallTime(1_000_000) };
        let mut harness = Self {
            node,
            now,
            disk_rows: BTreeMap::new(),
            containers: BTreeMap::new(),
            images: BTreeMap::new(),
            configs: BTreeMap::new(),
            secrets: BTreeMap::new(),
            identities: BTreeMap::new(),
            start_counts: BTreeMap::new(),
            created_count: 0,
            events: VecDeque::new(),
            reply: None,
            healthy: BTreeMap::new(),
            exit_codes: BTreeMap::new(),
            stop_codes: BTreeMap::new(),
            refused_images: BTreeMap::new(),
            failing_hooks: BTreeSet::new(),
            removed_images: BTreeSet::new(),
            pulls: BTreeMap::new(),
            stops_hang: false,
            removes_dependents: false,
            images_have_volumes: false,
            teardowns_fail: false,
            can_reconnect: true,
            hanging_stops: vec![],
            log: vec![],
            update_sizes: vec![],
            last_services: Value::Null,
            effect_count: 0,
            kill_at_effect: None,
            was_killed: false,
            ran_twice: false,
            runtime_lost: false,
        };
        harness.restore_runtime();
        harness
    }

    /// Lets the node handle all pending events, and carries out its effects.
    fn handle_events(&mut self) {
        while let Some(event) = self.events.pop_front() {
            self.now.wall.0 += 1;
            for effect in self.node.handle(event, self.now) {
                let kill =
                    self.kill_at_effect.filter(|kill| kill.effect_number == self.effect_count);
                self.effect_count += 1;
                if let Some(kill) = kill {
                    self.was_killed = true;
                    self.kill_at_effect = None;
                    if kill.is_carried_out {
                        self.carry_out(effect);
                    }
                    self.restart_daemon();
                    return;
                }
                self.carry_out(effect);
            }
        }
    }

    /// Carries out an effect. While the runtime is lost, operations that need it fail temporarily.
    fn carry_out(&mut self, effect: Effect) {
        let failed = || Err(Failure { reason: "the runtime is away".into(), is_transient: true });
        let is_lost = self.runtime_lost;
        match effect {
            Effect::Launch(launch) | Effect::Start(launch) | Effect::ReconnectNetworks(launch)
                if is_lost =>
            {
                self.events.push_back(Event::OperationFinished(launch.container, failed(), None));
            }
            Effect::Stop { container, .. } | Effect::Remove { container, .. } if is_lost => {
                self.events.push_back(Event::OperationFinished(container, failed(), None));
            }
            Effect::Signal { .. } | Effect::Inspect(..) if is_lost => {}
            Effect::TearDown { project, .. } if is_lost || self.teardowns_fail => {
                self.events.push_back(Event::TornDown(project, failed()));
            }
            Effect::Persist(updates) => self.persist(&updates),
            Effect::Reply(_, reply) => self.reply = Some(reply),
            Effect::Notify(_) | Effect::PrefetchImage(_) => {}
            Effect::Send { .. }
            | Effect::Fetch(_)
            | Effect::UnwrapKey(..)
            | Effect::ReattachOverlay { .. }
            | Effect::ProbePrimary { .. }
            | Effect::WrapKey(..)
            | Effect::RotateKey
            | Effect::Reconnect(_)
            | Effect::RestartAbove(_)
            | Effect::FetchLockKey(_)
            | Effect::SetSecretsKey(_)
            | Effect::LeftCluster => unreachable!("the node is in no cluster"),
            Effect::Launch(launch) => self.launch(&launch),
            Effect::Start(launch) => self.restart(&launch),
            Effect::ReconnectNetworks(launch) => self.connect(&launch),
            Effect::Stop { container, runtime_id, .. } if self.stops_hang => {
                self.hanging_stops.push((container, runtime_id));
            }
            Effect::Stop { container, runtime_id, hooks, grace, .. } => {
                self.log.extend(grace.map(|grace| format!("grace {}", grace.0)));
                let hooks = hooks.iter().map(|hook| format!("hook {}", hook.command.join(" ")));
                self.log.extend(hooks);
                self.log.push(format!("stop {runtime_id}"));
                let service = self.containers.get(&runtime_id).map(|c| c.service.clone());
                let code = service.and_then(|name| self.stop_codes.get(name.as_str()).copied());
                self.exit(&runtime_id, code.unwrap_or(143));
                self.finish_operation(container, Ok(()), Some(&runtime_id));
            }
            // Most programs reload their settings on SIGHUP.
            Effect::Signal { signal, .. } if signal == "SIGHUP" => {}
            Effect::Signal { container, runtime_id, .. } => {
                self.exit(&runtime_id, 137);
                self.inspect(container, &runtime_id);
            }
            Effect::Remove { container, runtime_id, .. } => {
                let by_label = self.containers.values().find(|c| c.container == container);
                let id = runtime_id.or_else(|| by_label.map(|c| c.runtime_id.clone()));
                if let Some(id) = id {
                    self.log.push(format!("remove {id}"));
                    self.remove(&id);
                }
                self.finish_operation(container, Ok(()), None);
            }
            Effect::TearDown { project, .. } => {
                self.log.push(format!("clear {project}"));
                self.events.push_back(Event::TornDown(project, Ok(())));
            }
            Effect::Probe { container, .. } => self.probe(container),
            Effect::Inspect(container, id) => self.inspect(container, &id),
        }
    }

    fn probe(&mut self, container: ContainerId) {
        let service = self.view().state.container(container).unwrap().service.clone();
        let passed = self.healthy.get(service.service.as_str()).copied().unwrap_or(true);
        let output = if passed { "ok" } else { "connecting to web\n  refused\n" }.into();
        let result = (!self.runtime_lost).then_some(HealthCheckResult { passed, output });
        self.events.push_back(Event::HealthChecked(container, result));
    }

    /// Whether a reconcile pass is due with the only container's next health check, in at most `millis`.
    pub(super) fn reconciles_before_check(&mut self, millis: u64) -> bool {
        let now = Now { monotonic: self.now.monotonic + fizz_model::Millis(millis), ..self.now };
        let Node { store, agent, .. } = &mut self.node;
        assert!(agent.next_wake(store).is_some_and(|due| due <= now.monotonic));
        agent.handle_timers(store, now);
        store.work_queue.next_due().is_some_and(|due| due <= self.now.monotonic)
    }

    /// Whether this result of the only container's health check makes a reconcile pass due.
    pub(super) fn reconciles_after_check(&mut self, passed: bool) -> bool {
        let container = self.view().state.containers().next().unwrap().id;
        let result = HealthCheckResult { passed, output: "".into() };
        let Node { store, agent, .. } = &mut self.node;
        crate::enqueue_affected_projects(
            store,
            agent,
            &Event::HealthChecked(container, Some(result)),
        );
        store.work_queue.next_due().is_some_and(|due| due <= self.now.monotonic)
    }

    fn remove(&mut self, id: &RuntimeId) {
        self.containers.remove(id);
        self.containers.retain(|_, other| {
            let is_removed = self.removes_dependents && other.namespace_owners.contains(id);
            if is_removed {
                self.events
                    .push_back(Event::ContainerObserved(other.container, Observation::default()));
            }
            !is_removed
        });
    }

    /// Starts an existing container.
    fn restart(&mut self, launch: &Launch) {
        let id = launch.runtime_id.clone().unwrap();
        let not_found = Failure { reason: "it is not there".into(), is_transient: false };
        let exists = self.containers.contains_key(&id);
        let result = if exists { self.start(&id, launch) } else { Err(not_found) };
        self.finish_operation(launch.container, result, Some(&id));
    }

    /// Creates a container if it does not exist, and starts it unless it must only be created.
    fn launch(&mut self, launch: &Launch) {
        if let Some(waiting) = self.pulls.get_mut(&launch.spec.image) {
            return waiting.push(launch.clone());
        }
        if let Some(failure) = self.refused_images.get(&launch.spec.image).cloned() {
            self.log.push(format!("refuse {}", launch.name));
            return self.finish_operation(launch.container, Err(failure), None);
        }
        let existing =
            self.containers.values().find(|container| container.container == launch.container);
        let id = match existing {
            Some(container) => container.runtime_id.clone(),
            None => self.create(launch),
        };
        let result = if launch.no_start {
            self.log.push(format!("make {}", launch.name));
            Ok(())
        } else {
            self.start(&id, launch)
        };
        self.finish_operation(launch.container, result, Some(&id));
    }

    fn connect(&mut self, launch: &Launch) {
        self.log.push(format!("connect {}", launch.name));
        let id = launch.runtime_id.clone().unwrap();
        let result = if self.can_reconnect {
            Ok(())
        } else {
            Err(Failure { reason: "the address is taken".into(), is_transient: false })
        };
        if result.is_ok() {
            self.containers.get_mut(&id).unwrap().networks = Some(["shop_default".into()].into());
        }
        self.finish_operation(launch.container, result, Some(&id));
    }

    fn create(&mut self, launch: &Launch) -> RuntimeId {
        let variables = launch.spec.environment.iter();
        let variables =
            variables.filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?)));
        let identity: Vec<String> = launch.spec.hostname.iter().cloned().chain(variables).collect();
        self.identities.insert(launch.name.to_string(), identity.join(" "));
        self.created_count += 1;
        let id = RuntimeId(self.created_count.to_string().into());
        let name = if launch.has_temporary_name {
            format!("{}-{}", launch.name, launch.container.short())
        } else {
            launch.name.to_string()
        };
        assert!(
            self.containers.values().all(|container| container.name != name),
            "{name} is taken"
        );
        for (service, _) in &launch.spec.links {
            assert!(launch.links.iter().any(|(known, _)| known == service), "a link leads nowhere");
        }
        assert!(
            launch.namespace_owners.iter().all(|(_, owner)| self.containers.contains_key(owner)),
            "{name} would join a container that was removed"
        );
        let pinned_image =
            launch.image.clone().filter(|image| !self.removed_images.contains(image));
        let created = super::runtime::created_container(id.clone(), launch, self.now.wall);
        let observed = ObservedContainer {
            name,
            image: pinned_image.unwrap_or(created.image),
            namespace_owners: launch.namespace_owners.iter().map(|(_, id)| id.clone()).collect(),
            writes_volumes: self.images_have_volumes,
            ..created
        };
        self.containers.insert(id.clone(), observed);
        self.images.insert(id.clone(), launch.spec.image.clone());
        id
    }

    /// Starts a container, and runs its hooks.
    fn start(&mut self, id: &RuntimeId, launch: &Launch) -> Result<(), Failure> {
        self.log.push(format!("start {}", launch.name));
        let configs =
            launch.spec.configs.iter().filter_map(|config| {
                launch.project.configs.get(&config.source)?.content.as_deref()
            });
        let configs = String::from_utf8(configs.flatten().copied().collect()).unwrap();
        self.configs.insert(launch.name.to_string(), configs);
        let state = self.view().base.state;
        let secrets = launch.spec.secrets.iter().map(|mount| {
            let spec = &launch.project.secrets[&mount.source];
            let value = secret_of_container(&state, &launch.service, &mount.source, spec);
            value.map_or_else(|error| error, |(_, sealed)| secret_value(sealed))
        });
        self.secrets.insert(launch.name.to_string(), secrets.collect());
        let is_duplicate = self.containers.values().any(|container| {
            let is_running = matches!(container.state, RuntimeState::Running { .. });
            container.name == launch.name.as_str() && container.runtime_id != *id && is_running
        });
        self.ran_twice |= is_duplicate;
        *self.start_counts.entry(id.clone()).or_default() += 1;
        let started_at = self.now.wall;
        let container = self.containers.get_mut(id).unwrap();
        container.name = launch.name.to_string();
        container.state = RuntimeState::Running { started_at, paused: false };
        if let Some(&code) = self.exit_codes.get(container.service.as_str()) {
            self.now.wall.0 += 1;
            self.exit(id, code);
        }
        let hook_fails = self.failing_hooks.contains(launch.service.service.as_str());
        match launch.spec.post_start.first() {
            Some(hook) if hook_fails => {
                let reason = format!("post_start hook `{}` failed", hook.command.join(" "));
                Err(Failure { reason: reason.into(), is_transient: false })
            }
            Some(_) | None => Ok(()),
        }
    }

    fn exit(&mut self, id: &RuntimeId, code: i64) {
        let finished_at = self.now.wall;
        if let Some(container) = self.containers.get_mut(id)
            && matches!(container.state, RuntimeState::Running { .. })
        {
            container.state = RuntimeState::Exited { code, oom_killed: false, finished_at };
        }
    }

    fn finish_operation(
        &mut self,
        id: ContainerId,
        result: Result<(), Failure>,
        runtime_id: Option<&RuntimeId>,
    ) {
        let container = runtime_id
            .and_then(|runtime_id| self.containers.get(runtime_id))
            .cloned()
            .map(Box::new);
        let observation = Some(Observation { container, image_health: None });
        self.events.push_back(Event::OperationFinished(id, result, observation));
    }

    fn inspect(&mut self, id: ContainerId, runtime_id: &RuntimeId) {
        let container = self.containers.get(runtime_id).cloned().map(Box::new);
        let observation = Observation { container, image_health: None };
        self.events.push_back(Event::ContainerObserved(id, observation));
    }

    fn report_container(&mut self, id: &RuntimeId) {
        let Some(observed) = self.containers.get(id).cloned() else { return };
        let observation =
            Observation { container: Some(Box::new(observed.clone())), image_health: None };
        self.events.push_back(Event::ContainerObserved(observed.container, observation));
    }

    fn report_all_containers(&mut self) {
        let list = self.containers.values().cloned().collect();
        self.events.push_back(Event::ContainersListed(list, BTreeMap::new()));
    }
}
