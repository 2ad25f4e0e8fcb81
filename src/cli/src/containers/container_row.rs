//! The rows of `fizz ps`. Their fields have the names of `docker compose ps`, as scripts use them.

use fizz_model::{Millis, WallTime};
use fizz_wire::{Container, ContainerState, NodeState, OperationKind, ReplicaRole};
use serde::{Serialize, Serializer};
use serde_json::{Value, json};

use super::{engine_id, is_lost, is_running, operation};
use crate::{
    networking::ports::ports_text,
    output::{
        format::{ago, human_duration, rfc3339, truncate},
        rows::Field,
    },
};

/// The length of a truncated id.
const ID_CHARS: usize = 12;

/// The length of a truncated command.
const COMMAND_CHARS: usize = 20;

/// The length of a truncated name of a mount.
const MOUNT_CHARS: usize = 15;

/// The exit code that Docker shows for a container that could not be started.
const NOT_STARTED_EXIT_CODE: i64 = 128;

/// A row of `ps`.
pub(crate) struct ContainerRow {
    pub(crate) container: Container,
    pub(crate) now: WallTime,
    /// Whether long values are printed in full.
    pub(crate) no_trunc: bool,
}

/// The JSON form is that of the container, but a `state` that is out of date moves to `last_state`.
impl Serialize for ContainerRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut document = json!(self.container);
        if let Some(state) = unproven_state(&self.container) {
            document["last_state"] = std::mem::replace(&mut document["state"], state.into());
        }
        document.serialize(serializer)
    }
}

/// `lost` or `unknown`, if nobody can see a container that had not ended.
#[must_use]
pub(crate) fn unproven_state(container: &Container) -> Option<&'static str> {
    let is_lost = is_lost(container) && !container.state.has_ended();
    is_lost.then_some("lost").or(is_unknown(container).then_some("unknown"))
}

/// The fields that a Go template in `--format` can use.
pub(crate) const FIELDS: [Field<ContainerRow>; 22] = [
    Field("ID", "CONTAINER ID", |row| short_id(engine_id(&row.container), row.no_trunc).into()),
    Field("Name", "NAME", |row| row.container.name.clone().into()),
    Field("Names", "NAMES", |row| row.container.name.clone().into()),
    Field("Project", "PROJECT", |row| row.container.project.clone().into()),
    Field("Service", "SERVICE", |row| row.container.service.clone().into()),
    Field("Image", "IMAGE", |row| row.container.image.clone().into()),
    Field("Command", "COMMAND", |row| command_text(&row.container, row.no_trunc).into()),
    Field("CreatedAt", "CREATED AT", |row| created_at(row.container.created_ms).into()),
    Field("RunningFor", "CREATED", |row| ago(row.now, row.container.created_ms).into()),
    Field("State", "STATE", |row| state(&row.container).into()),
    Field("Status", "STATUS", |row| status(&row.container, row.now).into()),
    Field("Health", "HEALTH", |row| health(&row.container).into()),
    Field("ExitCode", "EXIT CODE", |row| exit_code(&row.container).into()),
    Field("Ports", "PORTS", |row| ports_text(&row.container.ports).into()),
    Field("Publishers", "PUBLISHERS", |row| publishers(&row.container)),
    Field("Labels", "LABELS", |row| labels_text(&row.container.labels).into()),
    Field("Label", "", |row| json!(row.container.labels)),
    Field("Mounts", "MOUNTS", |row| mounts_text(&row.container, row.no_trunc).into()),
    Field("LocalVolumes", "LOCAL VOLUMES", |row| {
        let volumes = row.container.mounts.iter().filter(|name| !name.starts_with('/'));
        volumes.count().to_string().into()
    }),
    Field("Networks", "NETWORKS", |row| {
        row.container.addresses.keys().cloned().collect::<Vec<_>>().join(",").into()
    }),
    Field("Node", "NODE", |row| row.container.node_name.clone().into()),
    Field("Role", "ROLE", |row| row.container.role.as_ref().map_or("", ReplicaRole::as_str).into()),
];

/// An id, truncated unless `no_trunc` is set.
#[must_use]
pub(crate) fn short_id(id: &str, no_trunc: bool) -> &str {
    if no_trunc { id } else { id.get(..ID_CHARS).unwrap_or(id) }
}

/// Labels as text: `a=1,b=2`.
#[must_use]
pub(crate) fn labels_text<'a>(
    labels: impl IntoIterator<Item = (&'a String, &'a String)>,
) -> String {
    let labels = labels.into_iter().map(|(name, value)| format!("{name}={value}"));
    labels.collect::<Vec<_>>().join(",")
}

/// A time in the default format of Go.
#[must_use]
pub(crate) fn created_at(created_ms: u64) -> String {
    let timestamp = rfc3339(created_ms / 1000, "");
    format!("{} +0000 UTC", timestamp.trim_end_matches('Z').replace('T', " "))
}

/// The mounts of a container, in the format of `docker ps`.
fn mounts_text(container: &Container, no_trunc: bool) -> String {
    container
        .mounts
        .iter()
        .map(|name| if no_trunc { name.clone() } else { truncate(name, MOUNT_CHARS) })
        .collect::<Vec<_>>()
        .join(",")
}

/// Whether a container was running when the container runtime of its node stopped answering (`runtime_away`).
fn is_unknown(container: &Container) -> bool {
    container.node_state.is_none() && container.runtime_away && is_running(container)
}

/// The state by its name in Docker, or `unknown`, as in Podman.
fn state(container: &Container) -> &'static str {
    let operation = operation::from_container(container).map(|operation| operation.kind);
    match operation {
        _ if is_unknown(container) => "unknown",
        Some(OperationKind::Removing) => "removing",
        _ if container.node_state == Some(NodeState::Dead) => "dead",
        _ if container.paused => "paused",
        _ if is_running(container) => "running",
        _ if container.state == ContainerState::Pending => "created",
        Some(OperationKind::Restarting) => "restarting",
        _ => "exited",
    }
}

/// `healthy`, `unhealthy` or `starting`. Empty without a health check, and while the state is unknown.
fn health(container: &Container) -> &str {
    if unproven_state(container).is_some() {
        return "";
    }
    match &container.state {
        health @ (ContainerState::Healthy | ContainerState::Unhealthy) => health.as_str(),
        // `checked`: the container has a health check.
        ContainerState::Running if container.checked => "starting",
        ContainerState::Running
        | ContainerState::Pending
        | ContainerState::Stopped
        | ContainerState::Failed
        | ContainerState::Other(_) => "",
    }
}

/// The exit code. It is 0 while the container runs.
fn exit_code(container: &Container) -> i64 {
    match container.state {
        ContainerState::Failed => container.exit_code.unwrap_or(NOT_STARTED_EXIT_CODE),
        ContainerState::Stopped => container.exit_code.unwrap_or_default(),
        ContainerState::Pending
        | ContainerState::Running
        | ContainerState::Healthy
        | ContainerState::Unhealthy
        | ContainerState::Other(_) => 0,
    }
}

fn publishers(container: &Container) -> Value {
    container
        .ports
        .iter()
        .map(|port| {
            json!({"URL": port.host_ip, "TargetPort": port.target, "PublishedPort": port.published,
            "Protocol": port.protocol})
        })
        .collect()
}

/// A container's command in quotes and on one line, as in `docker compose`.
#[must_use]
fn command_text(container: &Container, no_trunc: bool) -> String {
    let command = &container.command;
    let command = if no_trunc { command.to_owned() } else { truncate(command, COMMAND_CHARS) };
    format!("{command:?}")
}

/// A container's status: `Up 5 minutes (healthy)`, `Exited (1) 3 seconds ago`.
#[must_use]
fn status(container: &Container, now: WallTime) -> String {
    let duration = human_duration(Millis(now.0.saturating_sub(container.since_ms)));
    let exit_code =
        container.exit_code.map(|exit_code| format!(" ({exit_code})")).unwrap_or_default();
    let reason = container.reason.as_ref().map(|reason| format!(": {}", truncate(reason, 60)));
    let mut text = match &container.state {
        _ if container.paused => format!("Up {duration} (Paused)"),
        ContainerState::Running => format!("Up {duration}"),
        state @ (ContainerState::Healthy | ContainerState::Unhealthy) => {
            format!("Up {duration} ({state})")
        }
        ContainerState::Stopped => format!("Exited{exit_code} {duration} ago"),
        ContainerState::Failed => {
            format!("Failed{exit_code} {duration} ago{}", reason.unwrap_or_default())
        }
        ContainerState::Pending => format!("Pending{}", reason.unwrap_or_default()),
        ContainerState::Other(state) => state.clone(),
    };
    match &container.node_state {
        Some(NodeState::Dead) => return format!("Lost: node {} is dead", container.node_name),
        Some(state) => text.push_str(&format!(", node {state}")),
        None if is_unknown(container) => {
            return format!("Unknown: the container runtime on {} is down", container.node_name);
        }
        None => {}
    }
    if let Some(role) = &container.role {
        text.push_str(&format!(", {role}"));
    }
    if container.canary {
        text.push_str(", canary");
    }
    if let Some(operation) = operation::from_container(container) {
        text.push_str(&format!(", {}", operation::text(&operation)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::containers::tests::container;

    fn row(container: Container) -> Value {
        let row = ContainerRow { container, now: WallTime(120_000), no_trunc: false };
        FIELDS.iter().map(|Field(name, _, value)| ((*name).to_owned(), value(&row))).collect()
    }

    #[test]
    fn the_fields_are_those_of_docker_compose() {
        let overrides = json!({
            "runtime_id": "0123456789abcdef", "checked": true, "created_ms": 3_600_000, "exit_code": 3,
            "labels": {"a": "1", "b": "2"}, "addresses": {"shop_default": "10.0.0.2"},
            "mounts": ["shop_data", "/srv/of-the-project/web"],
            "ports": [{"protocol": "tcp", "target": 80, "host_ip": "0.0.0.0", "published": 8080}],
        });
        assert_eq!(
            row(container("web", 1, "running", overrides)),
            json!({
                "ID": "0123456789ab", "Name": "shop-web-1", "Names": "shop-web-1", "Project": "shop",
                "Service": "web", "Image": "busybox", "Command": "\"sleep 1000000000000…\"",
                "CreatedAt": "1970-01-01 01:00:00 +0000 UTC", "RunningFor": "Less than a second ago",
                "State": "running", "Status": "Up About a minute", "Health": "starting", "ExitCode": 0,
                "Ports": "0.0.0.0:8080->80/tcp",
                "Publishers": [{"URL": "0.0.0.0", "TargetPort": 80, "PublishedPort": 8080,
                    "Protocol": "tcp"}],
                "Labels": "a=1,b=2", "Label": {"a": "1", "b": "2"}, "Networks": "shop_default",
                "Mounts": "shop_data,/srv/of-the-pr…", "LocalVolumes": "1", "Node": "one",
                "Role": "",
            })
        );
    }

    #[test]
    fn the_json_of_a_container_out_of_sight_does_not_call_it_healthy() {
        let states = |overrides| {
            let container = container("web", 1, "healthy", overrides);
            let row = json!(ContainerRow { container, now: WallTime(0), no_trunc: false });
            json!([row["state"], row["last_state"]])
        };
        assert_eq!(states(json!({"node_state": "dead"})), json!(["lost", "healthy"]));
        assert_eq!(states(json!({"runtime_away": true})), json!(["unknown", "healthy"]));
        assert_eq!(states(json!({})), json!(["healthy", null]));
    }

    #[test]
    fn a_command_of_several_lines_is_shown_on_one() {
        let row = row(container("web", 1, "running", json!({"command": "sh -c \"a\nb\""})));
        assert_eq!(row["Command"], r#""sh -c \"a\nb\"""#);
    }

    #[test]
    fn states_have_their_names_in_docker() {
        for (state, overrides, expected) in [
            ("pending", json!({}), ["created", "", "0"]),
            ("healthy", json!({"exit_code": 1}), ["running", "healthy", "0"]),
            ("stopped", json!({"exit_code": 0}), ["exited", "", "0"]),
            ("failed", json!({"exit_code": 3}), ["exited", "", "3"]),
            ("failed", json!({"reason": "no such image"}), ["exited", "", "128"]),
            (
                "failed",
                json!({"exit_code": 3, "doing": "restarting in 2s"}),
                ["restarting", "", "3"],
            ),
            ("healthy", json!({"doing": "removing"}), ["removing", "healthy", "0"]),
            ("healthy", json!({"node_state": "dead"}), ["dead", "", "0"]),
            ("running", json!({"paused": true}), ["paused", "", "0"]),
            ("healthy", json!({"runtime_away": true}), ["unknown", "", "0"]),
            ("stopped", json!({"runtime_away": true, "exit_code": 0}), ["exited", "", "0"]),
        ] {
            let row = row(container("web", 1, state, overrides.clone()));
            let fields = ["State", "Health", "ExitCode"]
                .map(|field| row[field].to_string().replace('"', ""));
            assert_eq!(fields, expected, "{state} {overrides}");
        }
    }
}
