//! Containers: their state and resource usage, and requests to run containers and commands.

use std::collections::BTreeMap;

use fizz_model as model;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use super::{NodeState, Operation, text_enum::text_enum};

text_enum! {
    /// The state of a container.
    pub enum ContainerState {
        /// Recorded, not yet started.
        Pending = "pending",
        /// Started; its health is not known yet, or it has no health check.
        Running = "running",
        /// Its health check passes.
        Healthy = "healthy",
        /// Its health check fails.
        Unhealthy = "unhealthy",
        /// It was stopped, or it completed with status 0.
        Stopped = "stopped",
        /// It crashed, could not start, or stayed unhealthy.
        Failed = "failed",
    }
}

text_enum! {
    /// The role of a replica whose service has a primary check.
    pub enum ReplicaRole {
        #![non_exhaustive]
        /// It passes the check.
        Primary = "primary",
        /// It does not pass the check.
        Replica = "replica",
    }
}

text_enum! {
    /// The protocol of a port.
    pub enum Protocol {
        /// TCP.
        Tcp = "tcp",
        /// UDP.
        Udp = "udp",
        /// SCTP.
        Sctp = "sctp",
    }
}

impl From<model::ContainerState> for ContainerState {
    fn from(state: model::ContainerState) -> Self {
        match state {
            model::ContainerState::Pending => Self::Pending,
            model::ContainerState::Running => Self::Running,
            model::ContainerState::Healthy => Self::Healthy,
            model::ContainerState::Unhealthy => Self::Unhealthy,
            model::ContainerState::Stopped => Self::Stopped,
            model::ContainerState::Failed => Self::Failed,
        }
    }
}

impl ContainerState {
    /// Whether the container's process runs.
    #[must_use]
    pub fn is_up(&self) -> bool {
        match self {
            Self::Running | Self::Healthy | Self::Unhealthy => true,
            Self::Pending | Self::Stopped | Self::Failed | Self::Other(_) => false,
        }
    }

    /// Whether the container's process has ended, or could not start.
    #[must_use]
    pub fn has_ended(&self) -> bool {
        match self {
            Self::Stopped | Self::Failed => true,
            Self::Pending | Self::Running | Self::Healthy | Self::Unhealthy | Self::Other(_) => {
                false
            }
        }
    }
}

/// A container.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Container {
    /// Its id, 32 hexadecimal digits.
    pub id: String,
    /// Its name in the runtime.
    pub name: String,
    /// Its id in the runtime, once it has one.
    pub runtime_id: Option<String>,
    /// The node that runs it.
    pub node: String,
    /// That node's name.
    pub node_name: String,
    /// The node's state, if this node can't reach it: `suspicious` or `dead`. The other fields are then the last known
    /// values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_state: Option<NodeState>,
    /// Whether its node's container runtime is not responding. The other fields are then the last known values.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub runtime_away: bool,
    /// If it was started with a standby copy of its data: how old that copy was at the failover, in milliseconds. That
    /// includes the wait for the failover, in which nothing was written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_age_ms: Option<u64>,
    /// If it was started with a standby copy of its data: the time of that copy. Later writes are lost.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby_copy_ms: Option<u64>,
    /// Its project.
    pub project: String,
    /// Its service.
    pub service: String,
    /// Its slot number, starting at 1.
    pub slot: u32,
    /// Whether it was created by `fizz run`.
    pub one_off: bool,
    /// The image's reference.
    pub image: String,
    /// The image's id, once known.
    pub image_id: Option<String>,
    /// Its state.
    pub state: ContainerState,
    /// Whether its processes are frozen, as by `docker pause` or for a backup.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub paused: bool,
    /// The operation in progress on it, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// A description of the operation, as in earlier versions: `pulling`, `waiting for db to be healthy`, `restarting
    /// in 3s`.
    #[serde(default)]
    pub activity: Option<String>,
    /// The former name of `activity`, with the same value.
    pub doing: Option<String>,
    /// The reason for its state, if there is a particular one.
    pub reason: Option<String>,
    /// The exit code of its last run.
    pub exit_code: Option<i64>,
    /// How often it was restarted.
    pub restarts: u32,
    /// Its revision.
    pub revision: String,
    /// Whether its service has a newer revision or image. A new build changes only the image.
    #[serde(default)]
    pub outdated: bool,
    /// Whether it is a canary: a replica of a revision that is not promoted yet.
    #[serde(default)]
    pub canary: bool,
    /// Its role, if its service has `x-fizz.primary`, it runs, and its node is reachable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<ReplicaRole>,
    /// When it was recorded.
    pub created_ms: u64,
    /// When it entered its state.
    pub since_ms: u64,
    /// Its command.
    pub command: String,
    /// Its published ports.
    pub ports: Vec<Port>,
    /// Its addresses, by network.
    pub addresses: BTreeMap<String, String>,
    /// Whether it has a health check.
    #[serde(default)]
    pub checked: bool,
    /// Its last health checks, newest last.
    #[serde(default)]
    pub health: Vec<HealthResult>,
    /// The labels from its definition.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The volumes that its definition mounts, by their names in the runtime, and the paths on its node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub mounts: Vec<String>,
}

impl Container {
    /// The description of the operation in progress, if any. Daemons of earlier versions send it only as `doing`.
    #[must_use]
    pub fn activity(&self) -> Option<&str> {
        self.activity.as_deref().or(self.doing.as_deref())
    }
}

/// One health check's result.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct HealthResult {
    /// When it ended.
    pub at_ms: u64,
    /// Whether it passed.
    pub passed: bool,
    /// Its output, truncated to 4 KiB.
    pub output: String,
}

/// A published port.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Port {
    /// Its protocol.
    pub protocol: Protocol,
    /// The port in the container.
    pub target: u16,
    /// The address on the host.
    pub host_ip: String,
    /// The port on the host.
    pub published: u16,
}

/// A request for a one-off container of a service: `fizz run`. Options override the service's definition.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RunOneOff {
    /// The command; by default the service's.
    #[serde(default)]
    pub command: Vec<String>,
    /// The entrypoint.
    #[serde(default)]
    pub entrypoint: Option<Vec<String>>,
    /// The container's name; generated by default.
    #[serde(default)]
    pub name: Option<String>,
    /// Additional environment variables: `NAME=value`.
    #[serde(default)]
    pub environment: Vec<String>,
    /// Additional labels.
    #[serde(default)]
    pub labels: BTreeMap<String, String>,
    /// The user that the command runs as.
    #[serde(default)]
    pub user: Option<String>,
    /// The working directory.
    #[serde(default)]
    pub working_dir: Option<String>,
    /// Additional Linux capabilities.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cap_add: Vec<String>,
    /// Linux capabilities to drop.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cap_drop: Vec<String>,
    /// Allocate a terminal.
    #[serde(default)]
    pub tty: bool,
    /// Keep standard input open.
    #[serde(default)]
    pub stdin: bool,
    /// Publish the service's ports.
    #[serde(default)]
    pub service_ports: bool,
    /// Publish these ports instead, in Compose's long syntax.
    #[serde(default)]
    #[schema(value_type = Vec<Object>)]
    pub publish: Vec<Value>,
    /// Additional mounts, in Compose's long syntax.
    #[serde(default)]
    #[schema(value_type = Vec<Object>)]
    pub volumes: Vec<Value>,
    /// Use the service's network aliases.
    #[serde(default)]
    pub use_aliases: bool,
    /// Remove the container when it exits.
    #[serde(default)]
    pub remove: bool,
    /// Do not start the service's dependencies.
    #[serde(default)]
    pub no_deps: bool,
    /// Start the container immediately. Otherwise it starts after `POST /v1/containers/{id}/attach`.
    #[serde(default)]
    pub detach: bool,
}

/// The response to the creation of a one-off container.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Created {
    /// Its id.
    pub container: String,
}

/// The response after a container has exited.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Ended {
    /// Its exit code.
    pub exit_code: i64,
}

/// A request to run a command in a container.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Exec {
    /// The command and its arguments.
    pub command: Vec<String>,
    /// The user that the command runs as.
    #[serde(default)]
    pub user: Option<String>,
    /// The working directory.
    #[serde(default)]
    pub working_dir: Option<String>,
    /// Additional environment variables: `NAME=value`.
    #[serde(default)]
    pub environment: Vec<String>,
    /// Allocate a terminal.
    #[serde(default)]
    pub tty: bool,
    /// The terminal's columns.
    #[serde(default)]
    pub columns: u16,
    /// The terminal's rows.
    #[serde(default)]
    pub rows: u16,
    /// Keep standard input open.
    #[serde(default)]
    pub stdin: bool,
    /// Run the command with all privileges.
    #[serde(default)]
    pub privileged: bool,
    /// Do not wait for the command to exit.
    #[serde(default)]
    pub detach: bool,
}

/// The resource usage of a container. A stream has one JSON document per line.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Stats {
    /// The container's id.
    pub container: String,
    /// Its id in the runtime.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub runtime_id: Option<String>,
    /// Its name.
    pub name: String,
    /// CPU in hundredths of a percent of one core.
    pub cpu_hundredths_percent: u64,
    /// The memory, in bytes.
    pub memory_bytes: u64,
    /// The memory limit, in bytes.
    pub memory_limit_bytes: u64,
    /// Bytes that were received over the network.
    pub network_rx_bytes: u64,
    /// Bytes that were sent over the network.
    pub network_tx_bytes: u64,
    /// Bytes that were read from block devices.
    pub block_read_bytes: u64,
    /// Bytes that were written to block devices.
    pub block_write_bytes: u64,
    /// The number of processes.
    pub pids: u64,
    /// Why the node `name` did not respond. If set, the other fields contain no measurements.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A container's processes.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct Top {
    /// The container's name.
    pub name: String,
    /// The columns' names.
    pub titles: Vec<String>,
    /// One row per process.
    pub processes: Vec<Vec<String>>,
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn container(extra: &Value) -> Container {
        let mut document = json!({
            "id": "c", "name": "shop-web-1", "runtime_id": null, "node": "n", "node_name": "a",
            "project": "shop", "service": "web", "slot": 1, "one_off": false, "image": "web", "image_id": null,
            "state": "running", "reason": null, "exit_code": null, "restarts": 0, "revision": "r",
            "created_ms": 0, "since_ms": 0, "command": "", "ports": [], "addresses": {},
        });
        for (key, value) in extra.as_object().unwrap() {
            document[key] = value.clone();
        }
        serde_json::from_value(document).unwrap()
    }

    #[test]
    fn the_activity_of_an_earlier_daemon_is_read_from_the_former_field() {
        assert_eq!(container(&json!({"doing": "stopping"})).activity(), Some("stopping"));
        assert_eq!(
            container(&json!({"activity": "pulling", "doing": "pulling"})).activity(),
            Some("pulling")
        );
        assert_eq!(container(&json!({"activity": null, "doing": null})).activity(), None);
    }
}
