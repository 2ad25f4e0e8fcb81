//! A container runtime that completes every operation at once.
//!
//! The unit tests of `fizz-node` include this file, too, so each parent module imports that crate as `node`.

use std::collections::BTreeMap;

use fizz_model::{ContainerId, ImageId, ObservedContainer, RuntimeId, RuntimeState, WallTime};

use super::node::{Effect, Event, HealthCheckResult, Launch, Observation};

type Containers = BTreeMap<RuntimeId, ObservedContainer>;

/// Applies an effect to the containers of a machine. Returns the event with the result, if the node expects one.
pub(crate) fn apply(containers: &mut Containers, effect: Effect, now: WallTime) -> Option<Event> {
    let finished_event = |container, containers: &Containers| {
        Some(Event::OperationFinished(container, Ok(()), Some(observe(containers, container))))
    };
    match effect {
        Effect::Launch(launch) if launch.no_start => {
            let id = RuntimeId(format!("{}", launch.container).into());
            containers.entry(id.clone()).or_insert_with(|| created_container(id, &launch, now));
            finished_event(launch.container, containers)
        }
        Effect::Launch(launch) | Effect::Start(launch) | Effect::ReconnectNetworks(launch) => {
            let id = RuntimeId(format!("{}", launch.container).into());
            let state = RuntimeState::Running { started_at: now, paused: false };
            containers
                .entry(id.clone())
                .or_insert_with(|| created_container(id, &launch, now))
                .state = state;
            finished_event(launch.container, containers)
        }
        Effect::Stop { container, .. } => {
            stop(containers, container, now);
            finished_event(container, containers)
        }
        Effect::Signal { container, .. } | Effect::Inspect(container, _) => {
            Some(Event::ContainerObserved(container, observe(containers, container)))
        }
        Effect::Remove { container, .. } => {
            containers.retain(|_, observed| observed.container != container);
            finished_event(container, containers)
        }
        Effect::TearDown { project, .. } => Some(Event::TornDown(project, Ok(()))),
        Effect::Probe { container, .. } => {
            let result = HealthCheckResult { passed: true, output: "ok".into() };
            Some(Event::HealthChecked(container, Some(result)))
        }
        Effect::Persist(_)
        | Effect::Reply(..)
        | Effect::Notify(_)
        | Effect::Send { .. }
        | Effect::Fetch(_)
        | Effect::UnwrapKey(..)
        | Effect::ReattachOverlay { .. }
        | Effect::WrapKey(..)
        | Effect::RotateKey
        | Effect::Reconnect(_)
        | Effect::RestartAbove(_)
        | Effect::PrefetchImage(_)
        | Effect::ProbePrimary { .. }
        | Effect::FetchLockKey(_)
        | Effect::SetSecretsKey(_)
        | Effect::LeftCluster => None,
    }
}

/// A container as the runtime reports it.
pub(crate) fn observe(containers: &Containers, id: ContainerId) -> Observation {
    let observed = containers.values().find(|observed| observed.container == id);
    Observation { container: observed.cloned().map(Box::new), image_health: None }
}

/// Ends a container's process, as SIGTERM does.
pub(crate) fn stop(containers: &mut Containers, id: ContainerId, finished_at: WallTime) {
    for container in containers.values_mut().filter(|container| container.container == id) {
        container.state = RuntimeState::Exited { code: 143, oom_killed: false, finished_at };
    }
}

/// A created container, as the runtime reports it.
pub(crate) fn created_container(
    id: RuntimeId,
    launch: &Launch,
    now: WallTime,
) -> ObservedContainer {
    ObservedContainer {
        command: String::new(),
        runtime_id: id,
        name: launch.name.to_string(),
        container: launch.container,
        project: launch.service.project.clone(),
        service: launch.service.service.clone(),
        slot: launch.slot,
        template_hash: launch.template_hash,
        one_off: launch.one_off,
        image: ImageId(format!("sha256:{}", launch.spec.image).into()),
        state: RuntimeState::Created,
        created: now,
        addresses: BTreeMap::new(),
        networks: None,
        ports: vec![],
        namespace_owners: vec![],
        writes_volumes: false,
    }
}
