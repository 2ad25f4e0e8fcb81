//! Metrics of all services and of this node's containers, from a [`NodeView`].

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{DesiredState, ServiceRecord};
use fizz_model::{
    NodeId, NodeState, ServiceKey,
    spec::{DeployMode, ServiceSpec},
};
use fizz_node::NodeView;
use fizz_wire::{RolloutStage, Subject, SubjectKind, SubjectState};
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};

use crate::render;

/// The metrics of services and containers. Each node has samples of all services, and of its own containers only.
#[derive(Debug, Default)]
pub(super) struct ServiceMetrics {
    states: Family<SubjectLabel, Gauge>,
    ready: Family<ServiceLabel, Gauge>,
    stuck: Family<ServiceLabel, Gauge>,
    wanted: Family<ServiceLabel, Gauge>,
    healthy: Family<ServiceLabel, Gauge>,
    updated: Family<ServiceLabel, Gauge>,
    rollout: Family<StageLabel, Gauge>,
    restarts: Family<ContainerLabel, Counter>,
    members: Family<GroupLabel, Gauge>,
    missing_members: Family<GroupLabel, Gauge>,
    waiting_members: Family<GroupLabel, Gauge>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ServiceLabel {
    project: String,
    service: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabel {
    project: String,
    group: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SubjectLabel {
    project: String,
    subject: String,
    state: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StageLabel {
    project: String,
    service: String,
    stage: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ContainerLabel {
    project: String,
    service: String,
    container: String,
}

/// Counts of a service's replicas on nodes that are not dead.
#[derive(Default)]
struct ReplicaCounts {
    nodes: BTreeSet<NodeId>,
    healthy: i64,
    updated: i64,
}

impl ServiceMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let help = "1 for the state of a node, service or import as this node sees it: ok, changing, \
                    stopped or problem";
        registry.register("subject_state", help, self.states.clone());
        registry.register("service_ready", "Whether a service's state is ok", self.ready.clone());
        let help = "Whether a service cannot become ready without manual intervention";
        registry.register("service_stuck", help, self.stuck.clone());
        let help = "Desired replicas of a service; absent for jobs and cron services";
        registry.register("service_replicas_wanted", help, self.wanted.clone());
        let help = "Replicas of a service that are running, pass their health check and are not terminating";
        registry.register("service_replicas_healthy", help, self.healthy.clone());
        let help = "Healthy replicas of a service that run its newest version";
        registry.register("service_replicas_updated", help, self.updated.clone());
        // `going` means progressing, and `returning` means rolling back.
        let help = "1 for the stage of a service's update: going, canary, paused or returning; \
                    absent when it is done";
        registry.register("service_rollout", help, self.rollout.clone());
        let help = "Restarts of a container on this node";
        registry.register("container_restarts", help, self.restarts.clone());
        registry.register("group_members", "Members of a group", self.members.clone());
        let help =
            "Members of a group that are not running and healthy, or have only just returned";
        registry.register("group_members_missing", help, self.missing_members.clone());
        let help = "Members of a group that wait for their turn to be stopped or paused";
        registry.register("group_members_waiting", help, self.waiting_members.clone());
    }

    /// Creates a sample of each metric, as the text omits metrics without samples.
    #[cfg(test)]
    pub(super) fn create_samples(&self) {
        let project = String::new();
        let service = String::new();
        let text = String::new();
        let label = ServiceLabel { project: project.clone(), service: service.clone() };
        for family in self.service_gauges() {
            drop(family.get_or_create(&label));
        }
        for family in self.group_gauges() {
            drop(family.get_or_create(&GroupLabel::default()));
        }
        drop(self.ready.get_or_create(&label));
        drop(self.states.get_or_create(&SubjectLabel::default()));
        let stage =
            StageLabel { project: project.clone(), service: service.clone(), stage: text.clone() };
        drop(self.rollout.get_or_create(&stage));
        let container = ContainerLabel { project, service, container: text };
        drop(self.restarts.get_or_create(&container));
    }

    fn service_gauges(&self) -> [&Family<ServiceLabel, Gauge>; 4] {
        [&self.stuck, &self.wanted, &self.healthy, &self.updated]
    }

    fn group_gauges(&self) -> [&Family<GroupLabel, Gauge>; 3] {
        [&self.members, &self.missing_members, &self.waiting_members]
    }

    fn update_groups(&self, view: &NodeView) {
        for family in self.group_gauges() {
            family.clear();
        }
        for group in &view.groups {
            let label =
                GroupLabel { project: group.project.to_string(), group: group.name.to_string() };
            let counts = [group.members, group.missing, group.waits.len()];
            for (family, count) in self.group_gauges().into_iter().zip(counts) {
                family.get_or_create(&label).set(i64::try_from(count).unwrap_or(i64::MAX));
            }
        }
    }

    pub(super) fn update_states(&self, subjects: &[Subject]) {
        self.states.clear();
        self.ready.clear();
        for Subject { name, kind, project, state, .. } in subjects {
            let project = project.clone().unwrap_or_default();
            if *kind == SubjectKind::Service
                && let Some((_, service)) = name.split_once('/')
            {
                let label = ServiceLabel { project: project.clone(), service: service.to_owned() };
                self.ready.get_or_create(&label).set(i64::from(*state == SubjectState::Ok));
            }
            let label = SubjectLabel { project, subject: name.clone(), state: state.to_string() };
            self.states.get_or_create(&label).set(1);
        }
    }

    pub(super) fn update(&self, view: &NodeView) {
        // Without this, removed services and containers would keep their last values.
        for family in self.service_gauges() {
            family.clear();
        }
        self.rollout.clear();
        self.restarts.clear();
        self.update_groups(view);
        let mut replicas = self.update_containers(view);
        for (key, record) in view.state.services().iter() {
            let label =
                ServiceLabel { project: key.project.to_string(), service: key.service.to_string() };
            self.stuck.get_or_create(&label).set(i64::from(view.stuck.contains_key(key)));
            let counts = replicas.remove(key).unwrap_or_default();
            if let Some(wanted) = wanted_replicas(record, render::spec_of(view, key), &counts) {
                self.wanted.get_or_create(&label).set(wanted);
                self.healthy.get_or_create(&label).set(counts.healthy);
                self.updated.get_or_create(&label).set(counts.updated);
            }
            let stage = render::stage(record.rollout.stage);
            if stage != RolloutStage::Done {
                let ServiceLabel { project, service } = label;
                let label = StageLabel { project, service, stage: stage.to_string() };
                self.rollout.get_or_create(&label).set(1);
            }
        }
    }

    /// Counts the replicas of all services, and updates the restarts of this node's containers.
    fn update_containers<'a>(&self, view: &'a NodeView) -> BTreeMap<&'a ServiceKey, ReplicaCounts> {
        let mut all: BTreeMap<&ServiceKey, ReplicaCounts> = BTreeMap::new();
        for container in view.state.containers() {
            let key = &container.service;
            if container.node == view.me {
                let label = ContainerLabel {
                    project: key.project.to_string(),
                    service: key.service.to_string(),
                    container: container.name.to_string(),
                };
                self.restarts.get_or_create(&label).inc_by(u64::from(container.restart_count));
            }
            // Other nodes replace the containers of a dead node.
            let is_lost = view.unreachable_state(container.node) == Some(NodeState::Dead);
            if is_lost || container.one_off.is_some() {
                continue;
            }
            let counts = all.entry(key).or_default();
            counts.nodes.insert(container.node);
            if container.is_serving() {
                let service = view.state.services().get(key);
                // The template is what the service's new containers are created from.
                let is_updated =
                    service.is_some_and(|service| container.matches_template(&service.template));
                counts.healthy += 1;
                counts.updated += i64::from(is_updated);
            }
        }
        all
    }
}

/// How many replicas are to run. `None` for jobs and cron services.
fn wanted_replicas(
    record: &ServiceRecord,
    spec: Option<&ServiceSpec>,
    counts: &ReplicaCounts,
) -> Option<i64> {
    let spec = spec?;
    // Cron schedules are among the service's `x-fizz` settings.
    if spec.deploy.mode.is_job() || spec.x_fizz.cron.is_some() {
        return None;
    }
    // A user has stopped or removed the service.
    if record.desired_state != DesiredState::Run {
        return Some(0);
    }
    match spec.deploy.mode {
        // Each node that may run a replica has recorded its container.
        DeployMode::Global => Some(i64::try_from(counts.nodes.len()).unwrap_or(i64::MAX)),
        DeployMode::Replicated(_) | DeployMode::ReplicatedJob(_) | DeployMode::GlobalJob => {
            Some(i64::from(record.replicas))
        }
    }
}
