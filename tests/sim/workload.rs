//! Scenarios with deployments: users deploy, update, scale, move and remove services, first without faults and then
//! with them.

use std::collections::BTreeMap;

use fizz_cluster::state::Availability;
use fizz_model::{ContainerId, ProjectName, Random, RuntimeState, WallTime};
use fizz_node::{DownRequest, Request, RollbackRequest, ServiceVerb};
use fizz_testing::{Micros, SECOND};

use crate::{
    events::SimEvent,
    guarantees::Guarantees,
    operation_counts::OperationCounts,
    simulation::Simulation,
    slow_runtime::RuntimeOperation,
    stacks::{FIRST_KINDS, ServiceKind, Stack},
    users::Purpose,
};

/// The deployments of a scenario, and what is known about them.
#[derive(Default)]
pub(crate) struct Workload {
    pub(crate) stacks: Vec<Stack>,
    /// The number of web servers of each deployment that must be healthy as long as there are no faults.
    pub(crate) min_available: BTreeMap<ProjectName, u32>,
    /// The number of operations and writes for each deployment.
    pub(crate) activity: BTreeMap<ProjectName, u64>,
    /// The number of writes that belong to no deployment.
    pub(crate) other_writes: u64,
    /// The project of each container that ever existed.
    pub(crate) container_projects: BTreeMap<ContainerId, ProjectName>,
    /// Whether there have been no faults so far.
    pub(crate) is_fault_free: bool,
    /// Whether there have been only faults that singletons are protected against.
    pub(crate) singletons_protected: bool,
    /// Whether no node has been cordoned or drained so far.
    pub(crate) all_schedulable: bool,
    pub(crate) operation_counts: OperationCounts,
    pub(crate) guarantees: Guarantees,
}

/// An action of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UserAction {
    HealthyImage,
    UnhealthyImage,
    Scale,
    ChangeAvailability,
    Rebalance,
    Rollback,
    Down,
    KillContainer,
}

/// The actions without other faults, by their frequency.
const ACTIONS_WITHOUT_FAULTS: &[UserAction] = &[
    UserAction::HealthyImage,
    UserAction::HealthyImage,
    UserAction::HealthyImage,
    UserAction::UnhealthyImage,
    UserAction::UnhealthyImage,
    UserAction::Scale,
    UserAction::Scale,
    UserAction::ChangeAvailability,
    UserAction::ChangeAvailability,
    UserAction::Rebalance,
    UserAction::Rollback,
];

/// The actions during faults, by their frequency.
const ACTIONS_DURING_FAULTS: &[UserAction] = &[
    UserAction::HealthyImage,
    UserAction::HealthyImage,
    UserAction::UnhealthyImage,
    UserAction::Scale,
    UserAction::ChangeAvailability,
    UserAction::Rebalance,
    UserAction::Rollback,
    UserAction::Down,
    UserAction::KillContainer,
];

impl Simulation {
    /// Runs a whole scenario with this number of deployments.
    pub(crate) fn run_workload(&mut self, stacks: usize, seed: u64) {
        self.set_up(stacks, FIRST_KINDS[seed as usize % FIRST_KINDS.len()]);
        self.bootstrap();
        let machine_count = self.machines.len();
        let initial_count = if 10 < machine_count {
            machine_count
        } else {
            machine_count - self.random.below(2).min(machine_count - 2)
        };
        for newcomer in 1..initial_count {
            self.advance(SECOND / 5);
            self.join(newcomer, 0);
        }
        self.advance(2 * SECOND);
        let count = self.workload().stacks.len();
        for stack_index in 0..count {
            self.deploy(stack_index);
        }
        self.queue.schedule(self.queue.now, SimEvent::CheckMembers);
        self.await_healthy_services("the first deployments");
        self.start_tick_checks();
        self.run_user_actions();
        if self.failure.is_none() && self.random.below(4) != 0 {
            let singletons_protected = self.random.below(3) == 0;
            let workload = self.workload();
            (workload.is_fault_free, workload.singletons_protected) = (false, singletons_protected);
            workload.min_available.clear();
            let length = 10 + self.random.below(30) as Micros;
            self.inject_faults(length * SECOND, singletons_protected, seed as usize);
        }
        self.check_final_state();
    }

    /// Gives the machines random CPUs, memory and labels.
    pub(crate) fn randomize_machines(&mut self) {
        for machine in &mut self.machines {
            machine.cpus = 1 + u32::try_from(self.random.below(4)).unwrap();
            machine.memory_bytes = (2 + self.random.below(7) as u64) << 30;
            let kind = if self.random.below(2) == 0 { "ssd" } else { "disk" };
            machine.labels = BTreeMap::from([("disk".into(), kind.into())]);
        }
    }

    fn set_up(&mut self, stacks: usize, first_kind: ServiceKind) {
        self.randomize_machines();
        let kind = |index: usize| (index == 0).then_some(first_kind);
        let stacks =
            (0..stacks).map(|index| Stack::new(index, kind(index), &mut self.random)).collect();
        let workload = Workload {
            stacks,
            is_fault_free: true,
            singletons_protected: true,
            all_schedulable: true,
            ..Workload::default()
        };
        self.workload = Some(Box::new(workload));
    }

    pub(crate) fn workload(&mut self) -> &mut Workload {
        self.workload.get_or_insert_default()
    }

    /// Runs random actions of users, without faults.
    fn run_user_actions(&mut self) {
        let has_scheduled = self
            .workload()
            .stacks
            .iter()
            .any(|stack| stack.settings.kind == ServiceKind::Scheduled);
        for _ in 0..2 + self.random.below(5) {
            if self.failure.is_some() {
                return;
            }
            if has_scheduled {
                let pause = self.random.below(60_000) as Micros * 1_000;
                self.advance(pause);
            }
            self.update_min_available();
            let action = ACTIONS_WITHOUT_FAULTS[self.random.below(ACTIONS_WITHOUT_FAULTS.len())];
            self.run_user_action(action);
            if self.random.below(3) == 0 {
                let seconds_max = [2, 10][self.random.below(2)];
                let pause = self.random.below(1_000 * seconds_max) as Micros * 1_000;
                self.advance(pause);
                let action =
                    ACTIONS_WITHOUT_FAULTS[self.random.below(ACTIONS_WITHOUT_FAULTS.len())];
                self.run_user_action(action);
            }
            self.await_healthy_services("the requests of users");
            if self.workload().all_schedulable {
                self.check_ticks();
            }
        }
    }

    /// Sets the number of replicas that must stay healthy from now on, as all deployments are healthy.
    fn update_min_available(&mut self) {
        let (healthy, finished) = (self.healthy_replicas(), self.finished_rollouts());
        let workload = self.workload();
        for stack in &mut workload.stacks {
            stack.is_converged = finished.contains(&stack.key());
        }
        // Surplus replicas are still healthy until they have stopped.
        let replicas =
            |stack: &Stack| healthy.get(&stack.name).map_or(0, |count| stack.replicas.min(*count));
        let min_available =
            |stack: &Stack| (stack.name.clone(), stack.min_available(replicas(stack)));
        workload.min_available = workload.stacks.iter().map(min_available).collect();
    }

    /// Waits until all services are healthy and no invariant is violated. `after`: what happened before, for messages.
    pub(crate) fn await_healthy_services(&mut self, after: &str) {
        let end = self.queue.now + self.convergence_timeout();
        let mut violation = None;
        while self.failure.is_none() && self.queue.now < end {
            self.advance(SECOND);
            if self.faults_ended {
                // Members that the others no longer recognize must join again.
                self.readmit_pending();
            }
            violation = self.first_violation();
            if violation.is_none() {
                return self.check_operation_counts();
            }
        }
        if let Some(violation) = violation {
            self.log_services();
            self.fail(format!("the services do not become healthy after {after}: {violation}"));
        }
    }

    fn convergence_timeout(&self) -> Micros {
        (150 + 4 * self.machines.len() as u64) * SECOND
    }

    fn check_final_state(&mut self) {
        if self.failure.is_some() {
            return;
        }
        self.end_faults();
        self.await_healthy_services("all faults");
        self.await_convergence();
        // Unhealthy deployments may have started a rollback in the meantime.
        self.await_healthy_services("all faults");
        if self.failure.is_some() {
            return;
        }
        self.check_idle();
        if let Some(violation) = self.first_violation().filter(|_| self.failure.is_none()) {
            // A scheduled service may be running at this moment.
            if self
                .workload()
                .stacks
                .iter()
                .any(|stack| stack.settings.kind == ServiceKind::Scheduled)
            {
                return self.await_healthy_services("an idle minute");
            }
            self.fail(format!("the services do not stay healthy: {violation}"));
        }
    }

    /// Checks that there are no operations and no writes for a minute, as all services are healthy.
    pub(crate) fn check_idle(&mut self) {
        let (before, writes_before) =
            (self.workload().activity.clone(), self.workload().other_writes);
        // Failing deployments may be rolled back in the meantime, and be healthy then.
        let mut exempt = self.failing_projects();
        self.advance(60 * SECOND);
        let after = self.workload().activity.clone();
        exempt.append(&mut self.failing_projects());
        let scheduled = self
            .workload()
            .stacks
            .iter()
            .filter(|stack| stack.settings.kind == ServiceKind::Scheduled);
        exempt.extend(scheduled.map(|stack| stack.name.clone()).collect::<Vec<_>>());
        let has_activity = |pair: &(&ProjectName, &u64)| before.get(pair.0) != Some(pair.1);
        let active: Vec<_> =
            after.iter().filter(has_activity).filter(|pair| !exempt.contains(pair.0)).collect();
        if !active.is_empty() {
            self.log_services();
            self.fail(format!(
                "there are operations although all services are healthy: {active:?}"
            ));
        }
        if self.workload().other_writes != writes_before {
            self.fail("there are writes although all services are healthy".to_owned());
        }
    }

    /// Runs a random action of a user during faults.
    pub(crate) fn run_random_action(&mut self) {
        let action = ACTIONS_DURING_FAULTS[self.random.below(ACTIONS_DURING_FAULTS.len())];
        self.run_user_action(action);
    }

    fn run_user_action(&mut self, action: UserAction) {
        let count = self.workload().stacks.len();
        let stack_index = self.random.below(count);
        let stack = self.workload().stacks[stack_index].clone();
        match action {
            UserAction::UnhealthyImage if stack.settings.kind == ServiceKind::Scheduled => {
                self.change_image(stack_index, true)
            }
            UserAction::HealthyImage | UserAction::UnhealthyImage => {
                self.change_image(stack_index, action == UserAction::HealthyImage)
            }
            UserAction::Scale => self.scale(stack_index),
            UserAction::ChangeAvailability => self.change_availability(),
            UserAction::Rebalance => {
                self.counters.count("rebalances");
                self.workload().operation_counts.count_disruption();
                self.send_user_request(Request::Rebalance { dry_run: false });
            }
            UserAction::Rollback => {
                self.counters.count("rollbacks requested");
                self.count_request(stack_index);
                self.workload().stacks[stack_index].expected_image = None;
                self.reset_completed_jobs(stack_index);
                let request = RollbackRequest {
                    project: stack.name,
                    service: None,
                    version: None,
                    content: None,
                    runs_migrations: true,
                    if_version: None,
                    dry_run: false,
                };
                self.send_user_request(Request::Rollback(Box::new(request)));
            }
            UserAction::Down => {
                self.counters.count("deployments removed");
                self.count_request(stack_index);
                let project = stack.name;
                self.send_user_request(Request::Down(DownRequest {
                    project,
                    services: vec![],
                    volumes: false,
                    images: None,
                    grace: None,
                }));
            }
            UserAction::KillContainer => self.kill_container(),
        }
    }

    /// Sends a request to a random member.
    fn send_user_request(&mut self, request: Request) {
        let members =
            self.machines.iter().filter(|machine| machine.is_member() && machine.is_running());
        let members: Vec<usize> = members.map(|member| member.index).collect();
        if let Some(index) = members.get(self.random.below(members.len())) {
            self.send_request(*index, request, Purpose::Other);
        }
    }

    /// Deploys a stack as it is defined now.
    pub(crate) fn deploy(&mut self, stack_index: usize) {
        self.count_request(stack_index);
        let request = self.workload().stacks[stack_index].request();
        self.send_user_request(request);
    }

    /// Deploys a stack with another image, whose containers become healthy or not.
    pub(crate) fn change_image(&mut self, stack_index: usize, is_healthy: bool) {
        self.counters.count(if is_healthy {
            "healthy image changes"
        } else {
            "unhealthy image changes"
        });
        let mut stack = self.workload().stacks[stack_index].clone();
        let previous_image = stack.expected_image.clone();
        stack.set_new_image(is_healthy, &mut self.random);
        self.reset_completed_jobs(stack_index);
        let mut containers = self.machines.iter().flat_map(|machine| machine.containers.values());
        let runs_anywhere = containers.any(|container| container.project == stack.name);
        (stack.expected_image, stack.must_fail) = match (is_healthy, stack.settings.failure_action)
        {
            (true, _) => (Some(stack.image.clone()), false),
            // A job has no running version to roll back to.
            (false, _) if stack.settings.kind.is_job() => (None, false),
            // If the last change was not complete, the rollback goes to it or to the version before. Without replicas,
            // no change fails.
            (false, "rollback") => (
                previous_image.filter(|_| {
                    stack.is_converged
                        && runs_anywhere
                        && (stack.replicas != 0 || !stack.settings.kind.has_replica_count())
                }),
                true,
            ),
            // Without a rollback, the failed change stays until the next healthy one.
            (false, _) => (None, false),
        };
        stack.is_converged = false;
        self.workload().stacks[stack_index] = stack;
        self.deploy(stack_index);
    }

    fn scale(&mut self, stack_index: usize) {
        let stack = self.workload().stacks[stack_index].clone();
        if !stack.settings.kind.has_replica_count() {
            return;
        }
        self.counters.count("scalings");
        let choices = stack.settings.replicas_max() as usize + 1;
        let replicas = u32::try_from(self.random.below(choices)).unwrap();
        self.update_replicas_max(stack_index);
        let changed = &mut self.workload().stacks[stack_index];
        changed.replicas = replicas;
        if replicas == 0 && changed.must_fail && !changed.is_converged {
            // The change may or may not have failed before the service was scaled to zero.
            changed.expected_image = None;
        }
        self.count_request(stack_index);
        self.reset_completed_jobs(stack_index);
        let workload = self.workload();
        let min_available = stack.min_available(replicas);
        if let Some(minimum) = workload.min_available.get_mut(&stack.name) {
            *minimum = min_available.min(*minimum);
        }
        let verb = ServiceVerb::Scale(BTreeMap::from([(stack.key().service, replicas)]));
        self.send_user_request(Request::Services(stack.name, vec![], verb));
    }

    /// Allows the completed jobs of a deployment to run again.
    fn reset_completed_jobs(&mut self, stack_index: usize) {
        let workload = self.workload();
        let stack = &workload.stacks[stack_index];
        // Each tick runs once, regardless of changes.
        if stack.settings.kind != ServiceKind::Scheduled {
            workload.guarantees.reset_project(&stack.name);
        }
    }

    /// Drains, cordons or uncordons a random node.
    fn change_availability(&mut self) {
        self.workload().operation_counts.count_disruption();
        let choices = [Availability::Draining, Availability::Cordoned, Availability::Schedulable];
        let availability = choices[self.random.below(3)];
        self.workload().all_schedulable &= availability == Availability::Schedulable;
        self.counters.count(match availability {
            Availability::Draining => "drains",
            Availability::Cordoned => "cordons",
            Availability::Schedulable => "uncordons",
        });
        self.send_user_request(Request::SetAvailability(availability));
    }

    /// Exits the process of a random container.
    fn kill_container(&mut self) {
        let machines = self.machines.iter().filter(|machine| machine.is_member());
        let running = machines.flat_map(|machine| {
            machine.containers.iter().filter_map(move |(id, container)| match container.state {
                RuntimeState::Running { started_at, .. } => {
                    Some((machine.index, id.clone(), started_at))
                }
                RuntimeState::Created
                | RuntimeState::Exited { .. }
                | RuntimeState::PartlyRemoved => None,
            })
        });
        let running: Vec<(usize, _, WallTime)> = running.collect();
        if running.is_empty() {
            return;
        }
        let (index, id, started_at) = running[self.random.below(running.len())].clone();
        let outages = self.machines[index].outages;
        self.queue.schedule(
            self.queue.now,
            SimEvent::FinishOperation(index, outages, RuntimeOperation::Exit(id, started_at, 1)),
        );
    }
}

/// A random number of deployments for a scenario.
pub(crate) fn stack_count(machines: usize, random: &mut Random) -> usize {
    if 10 < machines { 10 + random.below(10) } else { 1 + random.below(4) }
}
