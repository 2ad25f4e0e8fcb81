//! The invariants of services and their containers.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{
    Availability, Change, ClusterState, ContainerRecord, DesiredState, ServiceRecord, Stage, Write,
};
use fizz_model::{ContainerState, NodeId, ProjectName, RuntimeState, ServiceKey, Slot};
use fizz_node::{Node, Placements};

use crate::{
    guarantees::has_completed,
    machine::Machine,
    simulation::Simulation,
    slow_runtime::{CRASHING, RuntimeOperation, UNCREATABLE, UNHEALTHY},
    stacks::ServiceKind,
};

/// The images whose containers never become healthy.
const FAILING_IMAGES: &[&str] = &[UNHEALTHY, CRASHING, UNCREATABLE];

/// The maximum number of nodes whose placements are compared. Only the largest clusters have more.
const COMPARED_NODES_MAX: usize = 32;

impl Simulation {
    /// Counts a runtime operation for its deployment.
    pub(crate) fn count_operation(&mut self, index: usize, operation: &RuntimeOperation) {
        let container = match operation {
            RuntimeOperation::Create(launch, _) | RuntimeOperation::Start(launch, _) => {
                launch.container
            }
            RuntimeOperation::Stop(container, ..) | RuntimeOperation::Remove(container, _) => {
                *container
            }
            RuntimeOperation::Probe(..)
            | RuntimeOperation::Inspect(..)
            | RuntimeOperation::Exit(..) => return,
        };
        let Some(run) = &self.machines[index].run else { return };
        let Some(record) = run.node.state().container(container) else { return };
        let (id, record) = (self.machines[index].id, record.clone());
        if self.log {
            let description = match operation {
                RuntimeOperation::Create(launch, _) => {
                    format!("create (start: {})", !launch.no_start)
                }
                RuntimeOperation::Start(..) => "start".into(),
                RuntimeOperation::Stop(..) => "stop".into(),
                RuntimeOperation::Remove(..) => "remove".into(),
                RuntimeOperation::Probe(..)
                | RuntimeOperation::Inspect(..)
                | RuntimeOperation::Exit(..) => String::new(),
            };
            self.log_message(|| {
                format!("n{index} {id}: {description} {} of {}", record.name, record.template_hash)
            });
        }
        let project = record.service.project.clone();
        let workload = self.workload();
        match operation {
            RuntimeOperation::Create(..) => workload.operation_counts.count_created(&project),
            RuntimeOperation::Stop(..) => workload.operation_counts.count_stopped(&project),
            RuntimeOperation::Start(..) | RuntimeOperation::Remove(..) => {}
            RuntimeOperation::Probe(..)
            | RuntimeOperation::Inspect(..)
            | RuntimeOperation::Exit(..) => {}
        }
        *workload.activity.entry(project).or_default() += 1;
    }

    /// Counts a durable write for its deployment.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "no other kind of record counts for a deployment"
    )]
    pub(crate) fn record_write(&mut self, index: usize, write: &Write) {
        // The other nodes only apply the write.
        if self.workload.is_none() || write.dot.writer != self.machines[index].disk.writer {
            return;
        }
        let project = match &write.change {
            Change::Service(key, record) => {
                self.log_message(|| {
                    let summary = record.as_ref();
                    let summary = summary.map(|service| {
                        (service.replicas, &service.rollout, service.desired_state, image(service))
                    });
                    format!("n{index} writes {key}: {summary:?}")
                });
                match record.as_ref().map(|record| record.rollout.stage) {
                    Some(Stage::RollingBack) => self.counters.count("rollouts rolled back"),
                    Some(Stage::Paused) => self.counters.count("rollouts paused"),
                    Some(Stage::Done | Stage::Progressing | Stage::Canary) | None => {}
                }
                key.project.clone()
            }
            Change::Deployment(name, _) => name.clone(),
            Change::Container(id, record) => {
                self.log_message(|| match record {
                    Some(container) => {
                        let details = (
                            container.state,
                            container.consecutive_restarts,
                            container.liveness_failed,
                            container.reason.as_deref(),
                        );
                        format!("n{index} writes {} {id}: {details:?}", container.name)
                    }
                    None => format!("n{index} removes {id}"),
                });
                let Some(record) = record else { return };
                self.record_completion(record);
                let project = record.service.project.clone();
                self.workload().container_projects.insert(*id, project.clone());
                if record.liveness_failed {
                    self.workload().operation_counts.count_failure(&project);
                }
                project
            }
            Change::IpAllocation(allocation, allocated) => {
                let counter =
                    if allocated.is_some() { "addresses allocated" } else { "addresses released" };
                self.counters.count(counter);
                self.log_message(|| {
                    format!("n{index} {counter}: {:?} {}", allocation.v4(), allocation.container)
                });
                let Some(project) =
                    self.workload().container_projects.get(&allocation.container).cloned()
                else {
                    self.workload().other_writes += 1;
                    return;
                };
                project
            }
            _ => {
                self.workload().other_writes += 1;
                return;
            }
        };
        *self.workload().activity.entry(project).or_default() += 1;
    }

    /// The number of healthy web servers of each deployment, without those that will fail because of their image.
    pub(crate) fn healthy_replicas(&self) -> BTreeMap<ProjectName, u32> {
        let mut healthy: BTreeMap<&ProjectName, BTreeSet<Slot>> = BTreeMap::new();
        for machine in self.machines.iter().filter(|machine| machine.is_member()) {
            let Some(run) = &machine.run else { continue };
            for container in
                run.node.state().containers().filter(|container| container.node == machine.id)
            {
                let will_fail = machine.containers.values().any(|observed| {
                    observed.container == container.id
                        && FAILING_IMAGES.iter().any(|image| observed.image.0.contains(image))
                });
                let is_serving =
                    is_healthy(container) && is_running(machine, container) && !will_fail;
                if is_serving && container.service.service.to_string() == "web" {
                    healthy.entry(&container.service.project).or_default().insert(container.slot);
                }
            }
        }
        healthy.into_iter().map(|(name, slots)| (name.clone(), slots.len() as u32)).collect()
    }

    /// Checks that enough replicas of each deployment are healthy, as long as there are no faults.
    pub(crate) fn check_availability(&mut self) {
        let Some(workload) = &self.workload else { return };
        if !workload.is_fault_free || workload.min_available.is_empty() {
            return;
        }
        let healthy = self.healthy_replicas();
        let violation = workload.min_available.iter().find_map(|(project, min)| {
            let count = healthy.get(project).copied().unwrap_or_default();
            (count < *min)
                .then(|| format!("{project} has {count} healthy replicas, and must have {min}"))
        });
        if let Some(violation) = violation {
            self.log_services();
            self.fail(violation);
        }
    }

    /// The deployments that cannot become healthy because of their own definition or rollout.
    pub(crate) fn failing_projects(&self) -> BTreeSet<ProjectName> {
        let nodes = self.running_members();
        let Some(node) = nodes.first().and_then(|machine| node(machine)) else {
            return BTreeSet::new();
        };
        let services = node.state().services().iter();
        services
            .filter(|(_, service)| cannot_converge(service))
            .map(|(key, _)| key.project.clone())
            .collect()
    }

    /// The deployments with an unplaced replica, or with one that cannot leave a draining node. Capacity for it may
    /// become free through changes of other deployments.
    pub(crate) fn projects_with_unplaced_replicas(&self) -> BTreeSet<ProjectName> {
        let nodes = self.running_members();
        let Some(node) = nodes.first().and_then(|machine| node(machine)) else {
            return BTreeSet::new();
        };
        let state = node.state();
        let is_drained = |container: &ContainerRecord| {
            state
                .nodes()
                .get(&container.node)
                .is_some_and(|node| node.settings.availability == Availability::Draining)
        };
        let stranded = state
            .containers()
            .filter(|container| is_drained(container))
            .map(|container| &container.service);
        let has_unplaced = |key: &ServiceKey| {
            node.placements(&key.project)
                .is_some_and(|placements| !placements.unplaced(&key.service).is_empty())
        };
        let unplaced = state.services().iter().map(|(key, _)| key).filter(|key| has_unplaced(key));
        unplaced.chain(stranded).map(|key| key.project.clone()).collect()
    }

    /// The services whose last rollout is complete.
    pub(crate) fn finished_rollouts(&self) -> BTreeSet<ServiceKey> {
        let nodes = self.running_members();
        let Some(node) = nodes.first().and_then(|machine| node(machine)) else {
            return BTreeSet::new();
        };
        let services = node.state().services().iter();
        services
            .filter(|(_, service)| service.rollout.stage == Stage::Done)
            .map(|(key, _)| key.clone())
            .collect()
    }

    fn running_members(&self) -> Vec<&Machine> {
        self.machines.iter().filter(|machine| machine.is_member() && machine.is_running()).collect()
    }

    /// The first invariant of services that does not hold.
    pub(crate) fn first_violation(&self) -> Option<String> {
        let machines = self.running_members();
        let first = node(machines.first()?)?;
        let state = first.state();
        for machine in &machines {
            let other_state = node(machine)?.state();
            let has_same_digest = other_state.digest() == state.digest();
            if !has_same_digest && other_state.content_hash() != state.content_hash() {
                return Some(format!("n{} has different contents", machine.index));
            }
        }
        if let Some(violation) = self.address_violation(state) {
            return Some(violation);
        }
        // In a large cluster, only some nodes are compared.
        let step = machines.len().div_ceil(COMPARED_NODES_MAX);
        let machines: Vec<&Machine> = machines.into_iter().step_by(step).collect();
        for (name, deployment) in state.deployments().iter() {
            if deployment.removal.is_some() {
                return Some(format!("{name} is still being removed"));
            }
            let placements = first.place(name, machines[0].now(self.queue.now));
            for machine in &machines {
                let (index, node) = (machine.index, node(machine)?);
                let other_placements = node.place(name, machine.now(self.queue.now));
                if other_placements != placements {
                    return Some(format!(
                        "n{index} places {name} differently: {other_placements:?}"
                    ));
                }
                if node.placements(name) != Some(&placements) {
                    return Some(format!(
                        "n{index} has outdated placements of {name}: {placements:?}"
                    ));
                }
            }
            let is_failing = state.services_of(name).any(|(_, service)| cannot_converge(service));
            for (key, record) in state.services_of(name) {
                let violation = if is_failing {
                    self.duplicate_replica(state, key)
                } else {
                    self.service_violation(state, key, record, &placements)
                };
                if let Some(violation) = violation {
                    return Some(format!("{key}: {violation}"));
                }
            }
        }
        self.orphaned_container(state).or_else(|| self.unmet_request(state))
    }

    /// The first invariant that does not hold for a service that should be healthy.
    fn service_violation(
        &self,
        state: &ClusterState,
        key: &ServiceKey,
        record: &ServiceRecord,
        placements: &Placements,
    ) -> Option<String> {
        let (assignments, unplaced) =
            (placements.assignments(&key.service), placements.unplaced(&key.service));
        if record.desired_state != DesiredState::Run {
            return Some(format!("it is {:?}", record.desired_state));
        }
        // The rollout cannot finish if all replicas are unplaced.
        let can_finish = unplaced.is_empty() || !assignments.is_empty();
        if record.rollout.stage != Stage::Done && can_finish {
            return Some(format!("its rollout is {:?}", record.rollout));
        }
        if unplaced.iter().any(|unplaced| unplaced.reason.is_empty()) {
            return Some("a replica is unplaced without a reason".into());
        }
        let kind = self.kind_of(key);
        let mut found: BTreeSet<(Slot, NodeId)> = BTreeSet::new();
        for container in state.containers().filter(|container| container.service == *key) {
            let replica = (container.slot, container.node);
            if !assignments.iter().any(|assignment| (assignment.slot, assignment.node) == replica) {
                // An unplaced replica keeps its container.
                if unplaced.iter().any(|unplaced| {
                    unplaced.slot == container.slot
                        && unplaced.node.is_none_or(|node| node == container.node)
                }) {
                    continue;
                }
                return Some(format!(
                    "{} is on {}, where it should not run",
                    container.name, container.node
                ));
            }
            if !found.insert(replica) {
                return Some(format!("{} exists twice", container.name));
            }
            // A scheduled run keeps its template.
            if container.template_hash != record.template.hash && kind != ServiceKind::Scheduled {
                return Some(format!("{} has an outdated template", container.name));
            }
            if kind.is_job() {
                // A scheduled run may also fail for good, as the next tick starts another.
                let has_failed =
                    kind == ServiceKind::Scheduled && container.state == ContainerState::Failed;
                if !has_completed(container) && !has_failed {
                    return Some(format!(
                        "{} is {}, {:?}",
                        container.name, container.state, container.reason
                    ));
                }
                continue;
            }
            if !is_healthy(container) {
                return Some(format!(
                    "{} is {}, {:?}",
                    container.name, container.state, container.reason
                ));
            }
            let machine = self.machines.iter().find(|machine| machine.id == container.node)?;
            if !is_running(machine, container) {
                return Some(format!(
                    "{} is recorded as running, and does not run",
                    container.name
                ));
            }
        }
        let missing = assignments
            .iter()
            .find(|assignment| !found.contains(&(assignment.slot, assignment.node)));
        missing.map(|assignment| format!("{} should be on {}", assignment.slot, assignment.node))
    }

    /// A replica that runs twice. This must not happen even if the service cannot become healthy.
    fn duplicate_replica(&self, state: &ClusterState, key: &ServiceKey) -> Option<String> {
        let mut found = BTreeSet::new();
        let running = state
            .containers()
            .filter(|container| container.service == *key && container.state.is_up());
        let is_global = self.kind_of(key).is_global();
        let node = |container: &ContainerRecord| is_global.then_some(container.node);
        let mut running = running.filter(|container| {
            !found.insert((container.slot, container.template_hash, node(container)))
        });
        running.next().map(|container| format!("{} runs twice", container.name))
    }

    /// A container without a service, or without a record.
    fn orphaned_container(&self, state: &ClusterState) -> Option<String> {
        for container in state.containers() {
            if state.services().get(&container.service).is_none() {
                return Some(format!("{} has no service", container.name));
            }
        }
        for machine in self.running_members() {
            for container in machine.containers.values() {
                let known = state.container(container.container);
                if known.is_none_or(|known| known.node != machine.id) {
                    return Some(format!(
                        "n{} runs {}, which has no record",
                        machine.index, container.name
                    ));
                }
            }
        }
        None
    }

    /// The first request of a user that has not taken effect.
    fn unmet_request(&self, state: &ClusterState) -> Option<String> {
        let workload = self.workload.as_ref()?;
        for stack in workload.stacks.iter().filter(|_| workload.is_fault_free) {
            let key = stack.key();
            let Some(record) = state.services().get(&key) else {
                return Some(format!("{key} does not exist"));
            };
            if let Some(expected_image) = &stack.expected_image
                && image(record) != *expected_image
            {
                return Some(format!(
                    "{key} has the image {}, not {expected_image}",
                    image(record)
                ));
            }
            if stack.must_fail
                && stack.expected_image.is_some()
                && record.rollout.last_failure.is_none()
            {
                return Some(format!("{key} does not record that its change failed"));
            }
            if stack.settings.kind.has_replica_count() && record.replicas != stack.replicas {
                return Some(format!(
                    "{key} has {} replicas, not {}",
                    record.replicas, stack.replicas
                ));
            }
        }
        None
    }

    /// Logs all services and containers, to find the cause of a failure.
    pub(crate) fn log_services(&self) {
        for machine in self.running_members() {
            let Some(node) = node(machine) else { continue };
            self.log_message(|| format!("n{} {}", machine.index, machine.id));
            for (key, record) in node.state().services().iter() {
                let placements = node.place(&key.project, machine.now(self.queue.now));
                self.log_message(|| {
                    format!(
                        "  {key} {} x{} {:?} {:?} {:?} requested nodes {:?}\n      assignments {:?} unplaced {:?}",
                        image(record),
                        record.replicas,
                        record.desired_state,
                        record.rollout,
                        record.previous.is_some(),
                        record.target_nodes,
                        placements.assignments(&key.service),
                        placements.unplaced(&key.service)
                    )
                });
            }
            for container in node.state().containers() {
                self.log_message(|| {
                    format!(
                        "    {} {} on {} {} of {} attempts {} liveness failed {} {:?}",
                        container.name,
                        container.id,
                        container.node,
                        container.state,
                        container.template_hash,
                        container.consecutive_restarts,
                        container.liveness_failed,
                        container.reason
                    )
                });
            }
        }
    }
}

fn node(machine: &Machine) -> Option<&Node> {
    Some(&machine.run.as_ref()?.node)
}

fn is_healthy(container: &ContainerRecord) -> bool {
    container.state == ContainerState::Healthy
        || (container.state == ContainerState::Running && !container.has_health_check)
}

fn is_running(machine: &Machine, container: &ContainerRecord) -> bool {
    let mut matching =
        machine.containers.values().filter(|observed| observed.container == container.id);
    matching.any(|container| matches!(container.state, RuntimeState::Running { .. }))
}

/// Whether a service cannot become healthy because of its image, or its rollout waits for a user.
fn cannot_converge(service: &ServiceRecord) -> bool {
    let image = image(service);
    let is_waiting = matches!(service.rollout.stage, Stage::Paused | Stage::Canary);
    is_waiting || FAILING_IMAGES.iter().any(|failing_image| image.contains(failing_image))
}

fn image(service: &ServiceRecord) -> String {
    let definition: serde_json::Value = service.template.definition.parse().unwrap();
    definition["image"].as_str().unwrap_or_default().to_owned()
}
