//! A container runtime whose operations take time. It keeps running while its node does not, and stops when its machine
//! loses power. The image's name determines how a container behaves.

use fizz_model::{ContainerId, RuntimeId, RuntimeState, WallTime, spec::PublishedPorts};
use fizz_node::{Effect, Event, Failure, HealthCheckResult, Launch};
use fizz_testing::{MILLI, Micros, SECOND};

use crate::{
    events::SimEvent,
    runtime::{created_container, observe},
    simulation::Simulation,
};

/// Part of an image's name: no container can be created from it.
pub(crate) const UNCREATABLE: &str = "unmakeable";
/// Part of an image's name: its containers exit with an error after a while.
pub(crate) const CRASHING: &str = "crashing";
/// Part of an image's name: its containers never pass a health check.
pub(crate) const UNHEALTHY: &str = "bad";
/// Part of an image's name: its containers run to completion.
pub(crate) const TASK: &str = "task";

/// The maximum duration of a task.
const TASK_DURATION_MAX: Micros = 4 * SECOND;

/// The maximum duration of a stop without a grace period.
const GRACE_DEFAULT: Micros = 2 * SECOND;

/// An operation of the container runtime. The last field of most is the id of the node's run that requested it.
pub(crate) enum RuntimeOperation {
    Create(Box<Launch>, u64),
    Start(Box<Launch>, u64),
    /// Stops the process that was running when the stop was requested. The time is that process's start.
    Stop(ContainerId, Option<WallTime>, u64),
    Remove(ContainerId, u64),
    Probe(ContainerId, u64),
    Inspect(ContainerId, u64),
    /// The process that started at this time exits by itself, with this status.
    Exit(RuntimeId, WallTime, i64),
}

impl Simulation {
    /// Starts the runtime operation that a node's effect requests.
    pub(crate) fn start_operation(&mut self, index: usize, run_id: u64, effect: Effect) {
        let (operation, duration_max) = match effect {
            Effect::Launch(launch) => (RuntimeOperation::Create(launch, run_id), 1_500 * MILLI),
            Effect::Start(launch) | Effect::ReconnectNetworks(launch) => {
                (RuntimeOperation::Start(launch, run_id), 300 * MILLI)
            }
            Effect::Stop { container, grace, .. } => {
                let grace = grace.map_or(GRACE_DEFAULT, |grace| grace.0 * MILLI);
                let stops_quickly = self.random.below(3) != 0;
                (
                    RuntimeOperation::Stop(container, self.process_start(index, container), run_id),
                    if stops_quickly { 200 * MILLI } else { grace.max(MILLI) },
                )
            }
            Effect::Remove { container, .. } => {
                (RuntimeOperation::Remove(container, run_id), 200 * MILLI)
            }
            Effect::Probe { container, .. } => {
                (RuntimeOperation::Probe(container, run_id), 50 * MILLI)
            }
            Effect::Signal { container, .. } | Effect::Inspect(container, _) => {
                (RuntimeOperation::Inspect(container, run_id), 50 * MILLI)
            }
            Effect::TearDown { project, .. } => {
                let when = self.random_time_within(200 * MILLI);
                let event = Event::TornDown(project, Ok(()));
                return self.queue.schedule(when, SimEvent::DeliverEvent(index, run_id, event));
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
            | Effect::LeftCluster => return,
        };
        self.count_operation(index, &operation);
        self.schedule_operation(index, operation, duration_max);
    }

    fn schedule_operation(
        &mut self,
        index: usize,
        operation: RuntimeOperation,
        duration_max: Micros,
    ) {
        let when = self.random_time_within(duration_max);
        self.queue.schedule(
            when,
            SimEvent::FinishOperation(index, self.machines[index].outages, operation),
        );
    }

    pub(crate) fn finish_operation(
        &mut self,
        index: usize,
        outages: u64,
        operation: RuntimeOperation,
    ) {
        if self.machines[index].outages != outages {
            return;
        }
        self.update_trace(outages);
        match operation {
            RuntimeOperation::Create(launch, run_id) => {
                self.create_container(index, launch, run_id)
            }
            RuntimeOperation::Start(launch, run_id) => self.start_container(index, &launch, run_id),
            RuntimeOperation::Stop(container, started_at, run_id) => {
                let code = [0, 143][self.random.below(2)];
                if self.process_start(index, container) == started_at {
                    self.exit_processes(index, code, |observed| observed.container == container);
                }
                self.report_result(index, run_id, container, None);
            }
            RuntimeOperation::Remove(container, run_id) => {
                self.machines[index]
                    .containers
                    .retain(|_, observed| observed.container != container);
                self.report_result(index, run_id, container, None);
            }
            RuntimeOperation::Probe(container, run_id) => {
                let result = self.probe_result(index, container);
                self.deliver_event(index, run_id, Event::HealthChecked(container, result));
            }
            RuntimeOperation::Inspect(container, run_id) => {
                let observation = observe(&self.machines[index].containers, container);
                self.deliver_event(index, run_id, Event::ContainerObserved(container, observation));
            }
            RuntimeOperation::Exit(id, started_at, code) => {
                let running = RuntimeState::Running { started_at, paused: false };
                let is_same_process =
                    |container: &&fizz_model::ObservedContainer| container.state == running;
                let Some(exited) = self.machines[index].containers.get(&id).filter(is_same_process)
                else {
                    return;
                };
                let (container, project) = (exited.container, exited.project.clone());
                if code != 0 {
                    self.counters.count("containers that exited by themselves");
                    self.workload().operation_counts.count_failure(&project);
                }
                self.exit_processes(index, code, |observed| observed.runtime_id == id);
                let run_id = self.machines[index].run.as_ref().map(|run| run.id);
                let observation = observe(&self.machines[index].containers, container);
                if let Some(run_id) = run_id {
                    self.deliver_event(
                        index,
                        run_id,
                        Event::ContainerObserved(container, observation),
                    );
                }
            }
        }
    }

    fn create_container(&mut self, index: usize, launch: Box<Launch>, run_id: u64) {
        let container = launch.container;
        if launch.spec.image.contains(UNCREATABLE) {
            let failure = Failure { reason: "there is no such image".into(), is_transient: false };
            self.counters.count("containers that could not be created");
            self.workload().operation_counts.count_failure(&launch.service.project);
            return self.report_result(index, run_id, container, Some(failure));
        }
        let wall = self.machines[index].now(self.queue.now).wall;
        let id = RuntimeId(format!("{container}").into());
        let containers = &mut self.machines[index].containers;
        containers.entry(id.clone()).or_insert_with(|| created_container(id, &launch, wall));
        if launch.no_start {
            return self.report_result(index, run_id, container, None);
        }
        self.schedule_operation(index, RuntimeOperation::Start(launch, run_id), 300 * MILLI);
    }

    fn start_container(&mut self, index: usize, launch: &Launch, run_id: u64) {
        let container = launch.container;
        let published_ports = |ports: &[fizz_model::spec::PortSpec]| {
            let fixed_ports = ports.iter().filter_map(|port| match port.published {
                PublishedPorts::One(port) => Some(port),
                PublishedPorts::Range(..) | PublishedPorts::Any => None,
            });
            fixed_ports.collect::<Vec<_>>()
        };
        let requested_ports = published_ports(&launch.spec.ports);
        let is_port_taken = self.machines[index].containers.values().any(|other| {
            let is_running = matches!(other.state, RuntimeState::Running { .. });
            let uses_port =
                other.ports.iter().any(|port| requested_ports.contains(&port.published));
            is_running && uses_port && other.container != container
        });
        if is_port_taken {
            self.counters.count("starts with a port conflict");
            let failure = Failure { reason: "the port is taken".into(), is_transient: false };
            self.workload().operation_counts.count_failure(&launch.service.project);
            return self.report_result(index, run_id, container, Some(failure));
        }
        let started_at = self.machines[index].now(self.queue.now).wall;
        let id = RuntimeId(format!("{container}").into());
        let Some(created) = self.machines[index].containers.get_mut(&id) else {
            self.workload().operation_counts.count_failure(&launch.service.project);
            let failure =
                Failure { reason: "there is no such container".into(), is_transient: false };
            return self.report_result(index, run_id, container, Some(failure));
        };
        if !matches!(created.state, RuntimeState::Running { .. }) {
            created.state = RuntimeState::Running { started_at, paused: false };
            created.ports = requested_ports.into_iter().map(observed_port).collect();
            if created.image.0.contains(CRASHING) {
                self.schedule_operation(
                    index,
                    RuntimeOperation::Exit(id, started_at, 1),
                    400 * MILLI,
                );
            } else if created.image.0.contains(TASK) {
                // One in four tasks fails and is retried.
                let code = i64::from(self.random.below(4) == 0);
                self.schedule_operation(
                    index,
                    RuntimeOperation::Exit(id, started_at, code),
                    TASK_DURATION_MAX,
                );
            }
            self.record_start(index, container);
            self.check_single_run(index, container);
            self.write_to_volumes();
        }
        self.report_result(index, run_id, container, None);
    }

    /// The start time of a container's process, if it is running.
    fn process_start(&self, index: usize, container: ContainerId) -> Option<WallTime> {
        let observed = self.machines[index]
            .containers
            .values()
            .find(|observed| observed.container == container)?;
        match observed.state {
            RuntimeState::Running { started_at, .. } => Some(started_at),
            RuntimeState::Created | RuntimeState::Exited { .. } | RuntimeState::PartlyRemoved => {
                None
            }
        }
    }

    /// Exits the processes of the selected containers of a machine.
    pub(crate) fn exit_processes(
        &mut self,
        index: usize,
        code: i64,
        is_selected: impl Fn(&fizz_model::ObservedContainer) -> bool,
    ) {
        let wall = self.machines[index].now(self.queue.now).wall;
        for exited in
            self.machines[index].containers.values_mut().filter(|container| is_selected(container))
        {
            if matches!(exited.state, RuntimeState::Running { .. }) {
                exited.state = RuntimeState::Exited { code, oom_killed: false, finished_at: wall };
            }
        }
    }

    /// The result of a health check. `None` if the container does not run.
    fn probe_result(&self, index: usize, container: ContainerId) -> Option<HealthCheckResult> {
        let observed = self.machines[index]
            .containers
            .values()
            .find(|observed| observed.container == container)?;
        let RuntimeState::Running { started_at, .. } = observed.state else { return None };
        let uptime = self.machines[index].now(self.queue.now).wall.0.saturating_sub(started_at.0);
        let is_started = u64::try_from(container.0 % 1_500).unwrap_or_default() <= uptime;
        let passed = is_started && !observed.image.0.contains(UNHEALTHY);
        Some(HealthCheckResult { passed, output: "checked".into() })
    }

    /// Reports the result of an operation to the run of the node that requested it. If that run has ended, the current
    /// one gets the container's new state instead.
    fn report_result(
        &mut self,
        index: usize,
        run_id: u64,
        container: ContainerId,
        failure: Option<Failure>,
    ) {
        let observation = observe(&self.machines[index].containers, container);
        let current_run = self.machines[index].run.as_ref().map(|run| run.id);
        if let Some(current) = current_run.filter(|current| *current != run_id) {
            return self.deliver_event(
                index,
                current,
                Event::ContainerObserved(container, observation),
            );
        }
        let observation = Some(observation);
        let result = failure.map_or(Ok(()), Err);
        self.deliver_event(index, run_id, Event::OperationFinished(container, result, observation));
    }

    fn deliver_event(&mut self, index: usize, run_id: u64, event: Event) {
        let when = self.random_time_within(5 * MILLI);
        self.queue.schedule(when, SimEvent::DeliverEvent(index, run_id, event));
    }

    /// A machine loses power: its node and all containers stop.
    pub(crate) fn cut_machine_power(&mut self, index: usize) {
        self.counters.count("power losses");
        self.crash(index);
        self.machines[index].outages += 1;
        self.exit_processes(index, 137, |_| true);
    }
}

/// A published port, as the runtime reports it.
fn observed_port(port: u16) -> fizz_model::ObservedPort {
    fizz_model::ObservedPort {
        protocol: "tcp".into(),
        target: port,
        host_ip: String::new(),
        published: port,
        host_mode: false,
    }
}
