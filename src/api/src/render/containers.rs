//! Converts containers, their resource usage and their logs to the API's types.

use std::collections::BTreeMap;

use fizz_cluster::state::{ContainerRecord, DesiredState, ServiceRecord, Stage};
use fizz_model::{
    ObservedPort,
    spec::replica_volume_name,
    spec::{CommandLine, ServiceSpec},
};
use fizz_node::{Activity, CheckResult, NodeView};
use fizz_runtime::{self as runtime, ContainerStats};
use fizz_wire as wire;
use serde_json::Value;

use super::spec_of;

/// A container.
pub(crate) fn container(view: &NodeView, record: &ContainerRecord) -> wire::Container {
    let node = view.state.nodes().get(&record.node);
    let definition = definition(view, record);
    let is_replica = record.one_off.is_none();
    let spec = if is_replica { spec_of(view, &record.service) } else { None };
    let service = if is_replica { view.state.services().get(&record.service) } else { None };
    let image = definition["image"].as_str().map(str::to_owned);
    let activity = activity(view, record);
    let description = activity.as_ref().map(Activity::describe);
    let failover = super::volumes::failover_times(view, record);
    wire::Container {
        id: record.id.to_string(),
        name: record.name.to_string(),
        runtime_id: record.runtime_id.as_ref().map(ToString::to_string),
        node: record.node.to_string(),
        node_name: node.map(|node| node.name.to_string()).unwrap_or_default(),
        node_state: view.unreachable_state(record.node).map(wire::NodeState::from),
        runtime_away: view.is_runtime_down(record.node),
        standby_age_ms: failover.map(|(copy, since)| since.0.saturating_sub(copy.0)),
        standby_copy_ms: failover.map(|(copy, _)| copy.0),
        project: record.service.project.to_string(),
        service: record.service.service.to_string(),
        slot: record.slot.0,
        one_off: record.one_off.is_some(),
        image: image
            .or_else(|| {
                spec_of(view, &record.service).map(|service| service.container.image.clone())
            })
            .unwrap_or_default(),
        image_id: record.image.as_ref().map(ToString::to_string),
        state: record.state.into(),
        paused: record.is_paused(),
        operation: activity.as_ref().map(wire::Operation::from),
        activity: description.clone(),
        doing: description,
        reason: record.reason.as_ref().map(ToString::to_string),
        exit_code: record.exit_code,
        restarts: record.restart_count,
        revision: record.template_hash.to_string(),
        outdated: service.is_some_and(|service| !record.matches_template(&service.template)),
        canary: service.is_some_and(|service| is_canary(service, record)),
        role: spec.and_then(|spec| role(view, spec, record)),
        created_ms: record.created.0,
        since_ms: record.state_since.0,
        command: match record.command.as_str() {
            "" => spec.map_or_else(|| defined_command(&definition), spec_command),
            command => command.to_owned(),
        },
        ports: record.ports.iter().map(port).collect(),
        addresses: record.addresses.clone(),
        checked: record.has_health_check,
        labels: labels(&definition),
        mounts: mounts(view, record, &definition),
        health: view
            .checks
            .get(&record.id)
            .into_iter()
            .flat_map(|checks| checks.iter())
            .map(health)
            .collect(),
    }
}

/// The operation in progress on a container. Other nodes do not share theirs, so for their containers only `Stopping`
/// can be derived from the replicated state.
fn activity(view: &NodeView, record: &ContainerRecord) -> Option<Activity> {
    let service = view.state.services().get(&record.service);
    let is_wanted = service.is_some_and(|service| service.desired_state == DesiredState::Run);
    let is_stopping = record.one_off.is_none() && record.state.is_up() && !is_wanted;
    match view.activities.get(&record.id) {
        Some(activity) => Some(activity.clone()),
        None if record.node == view.me => None,
        None => (record.is_terminating() || is_stopping).then_some(Activity::Stopping),
    }
}

/// The role of a replica, if its service has a primary check and its record is up to date.
fn role(
    view: &NodeView,
    spec: &ServiceSpec,
    replica: &ContainerRecord,
) -> Option<wire::ReplicaRole> {
    let is_known = replica.state.is_up() && view.unreachable_state(replica.node).is_none();
    if !is_known || spec.x_fizz.primary.is_none() {
        return None;
    }
    Some(if replica.is_primary() { wire::ReplicaRole::Primary } else { wire::ReplicaRole::Replica })
}

/// Whether a replica has the new template of a rollout that waits to be promoted.
fn is_canary(service: &ServiceRecord, replica: &ContainerRecord) -> bool {
    service.rollout.stage == Stage::Canary && replica.matches_template(&service.template)
}

fn labels(definition: &Value) -> BTreeMap<String, String> {
    let labels = definition["labels"].as_object().into_iter().flatten();
    labels.filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned()))).collect()
}

fn mounts(view: &NodeView, record: &ContainerRecord, definition: &Value) -> Vec<String> {
    let project = view.projects.get(&record.service.project);
    let mut names = Vec::new();
    for mount in definition["volumes"].as_array().into_iter().flatten() {
        let Some(source) = mount["source"].as_str() else { continue };
        let volume = if mount["type"] == "volume" {
            project.and_then(|project| project.volumes.get(source))
        } else {
            None
        };
        names.push(match volume {
            Some(volume) if volume.is_per_replica() => {
                replica_volume_name(&volume.name, record.slot)
            }
            Some(volume) => volume.name.clone(),
            None => source.to_owned(),
        });
    }
    names
}

/// The definition that a container is created from: that of its service, or its own with `fizz run`.
pub(crate) fn definition(view: &NodeView, record: &ContainerRecord) -> Value {
    let service = view.state.services().get(&record.service);
    let one_off = record.one_off.as_ref().map(|one_off| one_off.definition.as_ref());
    let template = service.map(|service| service.template_of(record.template_hash));
    let text = one_off.or_else(|| template.map(|template| template.definition.as_ref()));
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
}

/// The command of a service's spec.
fn spec_command(spec: &ServiceSpec) -> String {
    [words_of(&spec.container.entrypoint), words_of(&spec.container.command)].concat().join(" ")
}

fn words_of(line: &CommandLine) -> &[String] {
    match line {
        CommandLine::Image => &[],
        CommandLine::Words(words) => words,
    }
}

/// The command of a definition.
fn defined_command(definition: &Value) -> String {
    let entrypoint = command_text(&definition["entrypoint"]);
    let command = command_text(&definition["command"]);
    format!("{entrypoint} {command}").trim().to_owned()
}

fn command_text(command: &Value) -> String {
    match command {
        Value::String(line) => line.clone(),
        Value::Array(words) => words.iter().filter_map(Value::as_str).collect::<Vec<_>>().join(" "),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::Object(_) => String::new(),
    }
}

fn port(port: &ObservedPort) -> wire::Port {
    wire::Port {
        protocol: port.protocol.as_str().into(),
        target: port.target,
        host_ip: port.host_ip.clone(),
        published: port.published,
    }
}

fn health(check: &CheckResult) -> wire::HealthResult {
    let output = check.output.to_string();
    wire::HealthResult { at_ms: check.at.0, passed: check.passed, output }
}

/// A container's resource usage.
pub(crate) fn stats(record: &ContainerRecord, stats: ContainerStats) -> wire::Stats {
    wire::Stats {
        container: record.id.to_string(),
        runtime_id: record.runtime_id.as_ref().map(ToString::to_string),
        name: record.name.to_string(),
        cpu_hundredths_percent: stats.cpu_hundredths_percent,
        memory_bytes: stats.memory_bytes,
        memory_limit_bytes: stats.memory_limit_bytes,
        network_rx_bytes: stats.network_rx_bytes,
        network_tx_bytes: stats.network_tx_bytes,
        block_read_bytes: stats.block_read_bytes,
        block_write_bytes: stats.block_write_bytes,
        pids: stats.pids,
        warning: None,
    }
}

/// A line of a container's log.
pub(crate) fn log_line(record: &ContainerRecord, line: &runtime::LogLine) -> wire::LogLine {
    let stream = match line.stream {
        runtime::StreamKind::Stdout => wire::LogStream::Stdout,
        runtime::StreamKind::Stderr => wire::LogStream::Stderr,
    };
    wire::LogLine {
        container: record.id.to_string(),
        name: record.name.to_string(),
        service: record.service.service.to_string(),
        stream,
        at_ns: line.at_ns.to_string(),
        line: String::from_utf8_lossy(&line.line).into_owned(),
        partial: line.partial,
    }
}

/// A warning about a node or a container, in place of its lines.
pub(crate) fn warning_line(node: &str, text: String) -> wire::LogLine {
    wire::LogLine {
        container: String::new(),
        name: node.to_owned(),
        service: String::new(),
        stream: wire::LogStream::Warning,
        at_ns: "0".to_owned(),
        line: text,
        partial: false,
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::Arc};

    use fizz_cluster::state::{Change, Rollout, Template};
    use fizz_model::{
        ContainerId, ContainerState, ImageId, Millis, NodeId, NodeState, ServiceKey, TemplateHash,
        WallTime,
    };

    use super::{
        super::{nodes::tests::view, services::service},
        *,
    };

    fn web_key() -> ServiceKey {
        ServiceKey { project: "shop".parse().unwrap(), service: "web".parse().unwrap() }
    }

    fn service_record(image: Option<ImageId>) -> ServiceRecord {
        let template = Template {
            definition: "{}".into(),
            base_hash: TemplateHash(1),
            hash: TemplateHash(1),
            image,
            old_resource_definitions: None,
        };
        ServiceRecord {
            template,
            previous: None,
            rollout: Rollout::default(),
            target_nodes: BTreeMap::new(),
            cron_start_time: None,
            completed_job_slots: BTreeSet::new(),
            replicas: 1,
            desired_state: DesiredState::Run,
            restart_requests: 0,
            start_requests: 1,
            grace: None,
            renew_volumes: false,
        }
    }

    fn pending_container(revision: TemplateHash) -> ContainerRecord {
        ContainerRecord::pending(ContainerId(1), NodeId(1), web_key(), revision, WallTime(1))
    }

    #[test]
    fn a_restarted_replica_is_failing_until_it_has_run_for_the_monitored_time() {
        let mut view = view(&[("a", NodeState::Alive, None)]);
        let state = ContainerState::Running;
        let state_since = WallTime(1_000);
        let record = ContainerRecord {
            state,
            state_since,
            consecutive_restarts: 1,
            ..pending_container(TemplateHash(1))
        };
        let change = Change::Container(record.id, Some(Arc::new(record)));
        drop(Arc::make_mut(&mut view.state).write_change(change, WallTime(2)));
        let failing =
            |now| service(&view, &web_key(), &service_record(None), WallTime(now)).failing;
        assert_eq!((failing(6_000), failing(6_001)), (1, 0));
    }

    #[test]
    fn a_container_with_an_older_image_or_revision_is_outdated() {
        let image = |text: &str| Some(ImageId(text.into()));
        let service = service_record(image("sha256:new"));
        let mut view = view(&[("a", NodeState::Alive, None)]);
        let state = Arc::make_mut(&mut view.state);
        drop(state.write_change(Change::Service(web_key(), Some(Arc::new(service))), WallTime(2)));
        let outdated = |revision, desired_image| {
            let record =
                ContainerRecord { desired_image, ..pending_container(TemplateHash(revision)) };
            container(&view, &record).outdated
        };
        assert!(!outdated(1, image("sha256:new")));
        assert!(outdated(1, image("sha256:old")) && outdated(2, image("sha256:new")));
    }

    #[test]
    fn an_operation_has_the_same_data_as_its_description() {
        let rendered = |activity: &Activity| {
            let operation = wire::Operation::from(activity);
            (activity.describe(), serde_json::to_string(&operation).unwrap())
        };
        let expected = |description: &str, json: &str| (description.to_owned(), json.to_owned());
        assert_eq!(rendered(&Activity::Pulling), expected("pulling", r#"{"kind":"pulling"}"#));
        assert_eq!(
            rendered(&Activity::Waiting("db to be healthy".into())),
            expected(
                "waiting for db to be healthy",
                r#"{"kind":"waiting","waits_for":"db to be healthy"}"#
            )
        );
        assert_eq!(
            rendered(&Activity::BackingOff(Millis(3000))),
            expected("restarting in 3s", r#"{"kind":"restarting","delay_ms":3000}"#)
        );
    }
}
