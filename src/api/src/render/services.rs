//! Converts deployments and their services to the API's types.
//!
//! The slot of a cron service's run encodes the scheduled time.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{ContainerRecord, DeploymentRecord, DesiredState, ServiceRecord, Stage};
use fizz_model::{
    ContainerState, Millis, NodeId, NodeState, ProjectName, ScheduledTime, ServiceKey, WallTime,
    spec::{DeployMode, ServiceSpec, UpdateSpec},
};
use fizz_node::NodeView;
use fizz_wire as wire;
use serde_json::Value;

use super::spec_of;

/// A deployment and its services.
pub(crate) fn deployment(
    view: &NodeView,
    name: &ProjectName,
    record: &DeploymentRecord,
    now: WallTime,
) -> wire::Deployment {
    let services = view.state.services_of(name);
    wire::Deployment {
        name: name.to_string(),
        version: record.version,
        working_dir: record.working_dir.clone(),
        files: record.files.clone(),
        updated_ms: record.updated.0,
        services: services.map(|(key, entry)| service(view, key, entry, now)).collect(),
        removing: record.removal.is_some(),
    }
}

/// A service, with the numbers of its containers by state.
pub(crate) fn service(
    view: &NodeView,
    key: &ServiceKey,
    record: &ServiceRecord,
    now: WallTime,
) -> wire::Service {
    let definition: Value = serde_json::from_str(&record.template.definition).unwrap_or_default();
    let spec = spec_of(view, key);
    let image = spec.map_or_else(
        || definition["image"].as_str().unwrap_or_default().to_owned(),
        |spec| spec.container.image.clone(),
    );
    let all_containers = || view.state.containers_of(key).filter(|it| it.one_off.is_none());
    // Containers on dead nodes do not count, as other nodes replace them.
    let containers: Vec<&Arc<ContainerRecord>> = all_containers()
        .filter(|container| view.unreachable_state(container.node) != Some(NodeState::Dead))
        .collect();
    let to_u32 = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let current = || {
        containers.iter().copied().filter(|container| container.matches_template(&record.template))
    };
    let is_ready = view.ready.contains(key);
    let cron = cron_with_runs(view, key, all_containers(), now);
    let updated = match cron {
        Some(_) if is_ready => record.replicas,
        // Completed replicas of a job may have no container any more.
        Some(_) | None => {
            let completed = if is_ready { record.completed_job_slots.len() } else { 0 };
            // In a ready service, containers that have stopped are completed jobs or cron runs, which are up to date.
            let updated = current().filter(|container| {
                container.is_healthy() || (is_ready && container.state == ContainerState::Stopped)
            });
            to_u32(updated.count().max(completed))
        }
    };
    // `update_config.monitor` of the Compose file.
    let monitor_period =
        spec.map_or(UpdateSpec::default().monitor, |spec| record.update_spec(&spec.deploy).monitor);
    let failing = current().filter(|container| {
        let time_in_state = Millis(now.0.saturating_sub(container.state_since.0));
        container.is_failing(time_in_state, monitor_period)
    });
    let failed = record.rollout.last_failure.as_ref().map(|(revision, why)| wire::FailedChange {
        revision: revision.to_string(),
        why: why.to_string(),
    });
    wire::Service {
        project: key.project.to_string(),
        name: key.service.to_string(),
        intent: if view.is_retiring(key) {
            wire::ServiceIntent::Remove
        } else {
            desired_state(record.desired_state)
        },
        image,
        mode: mode(spec),
        replicas: record.replicas,
        running: to_u32(containers.iter().filter(|container| container.state.is_up()).count()),
        healthy: to_u32(containers.iter().filter(|container| container.is_serving()).count()),
        ready: is_ready,
        stuck: view.stuck.get(key).map(ToString::to_string),
        doubt: None,
        cron,
        revision: record.template.hash.to_string(),
        previous: record.previous.as_ref().map(|template| template.hash.to_string()),
        stage: stage(record.rollout.stage),
        updated,
        failing: to_u32(failing.count()),
        // From the service's `x-fizz` settings.
        canaries: spec.and_then(|spec| spec.x_fizz.canary),
        failed,
        nodes: count_by_node(view, containers.iter().map(|container| container.node)),
        definition,
    }
}

/// The number of containers on each node.
fn count_by_node(view: &NodeView, nodes: impl Iterator<Item = NodeId>) -> Vec<wire::ServiceNode> {
    let mut counts: BTreeMap<NodeId, u32> = BTreeMap::new();
    for node in nodes {
        *counts.entry(node).or_default() += 1;
    }
    let mut nodes = Vec::new();
    for (node, containers) in counts {
        nodes.push(wire::ServiceNode {
            node: node.to_string(),
            name: view.name_of(node),
            containers,
        });
    }
    nodes.sort_by(|a, b| (&a.name, &a.node).cmp(&(&b.name, &b.node)));
    nodes
}

/// The stage of a service's rollout.
pub(crate) fn stage(stage: Stage) -> wire::RolloutStage {
    match stage {
        Stage::Done => wire::RolloutStage::Done,
        Stage::Progressing => wire::RolloutStage::Progressing,
        Stage::Canary => wire::RolloutStage::Canary,
        Stage::Paused => wire::RolloutStage::Paused,
        Stage::RollingBack => wire::RolloutStage::RollingBack,
    }
}

/// The schedule of a cron service, with its next and its last run.
pub(crate) fn cron(view: &NodeView, key: &ServiceKey, now: WallTime) -> Option<wire::Cron> {
    let runs = view.state.containers_of(key).filter(|container| container.one_off.is_none());
    cron_with_runs(view, key, runs, now)
}

/// The same, for a caller that already has the service's containers.
fn cron_with_runs<'a>(
    view: &NodeView,
    key: &ServiceKey,
    runs: impl Iterator<Item = &'a Arc<ContainerRecord>>,
    now: WallTime,
) -> Option<wire::Cron> {
    let cron = spec_of(view, key)?.x_fizz.cron.as_ref()?;
    let record = view.state.services().get(key)?;
    let is_active = record.desired_state == DesiredState::Run && record.replicas != 0;
    let next = if is_active {
        cron.schedule.next_after(&cron.time_zone, ScheduledTime::from_time(now))
    } else {
        None
    };
    let last = runs.filter_map(|container| ScheduledTime::from_slot(container.slot)).max();
    Some(wire::Cron {
        schedule: cron.schedule.to_string(),
        zone: cron.time_zone.to_string(),
        next_ms: next.map(|scheduled| scheduled.time().0),
        last_ms: last.map(|scheduled| scheduled.time().0),
    })
}

fn desired_state(desired_state: DesiredState) -> wire::ServiceIntent {
    match desired_state {
        DesiredState::Run => wire::ServiceIntent::Run,
        DesiredState::Stop => wire::ServiceIntent::Stop,
        DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => {
            wire::ServiceIntent::Remove
        }
    }
}

fn mode(spec: Option<&ServiceSpec>) -> wire::ServiceMode {
    match spec.map(|spec| spec.deploy.mode) {
        None | Some(DeployMode::Replicated(_)) => wire::ServiceMode::Replicated,
        Some(DeployMode::Global) => wire::ServiceMode::Global,
        Some(DeployMode::ReplicatedJob(_)) => wire::ServiceMode::ReplicatedJob,
        Some(DeployMode::GlobalJob) => wire::ServiceMode::GlobalJob,
    }
}
