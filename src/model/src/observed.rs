//! Containers as their runtime reports them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

use super::{
    ContainerId, ImageId, ProjectName, ServiceName, Slot, TemplateHash, WallTime,
    spec::{ContainerSpec, NetworkMode, NetworkSpec, ProjectSpec},
};

/// The id that a runtime has given to a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RuntimeId(pub Arc<str>);

impl fmt::Display for RuntimeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A container as its runtime reports it. Its labels tell which container of Fizz it is.
#[derive(Clone, Debug, PartialEq)]
pub struct ObservedContainer {
    /// Its id in the runtime.
    pub runtime_id: RuntimeId,
    /// Its name in the runtime.
    pub name: String,
    /// Its id in Fizz, from its labels.
    pub container: ContainerId,
    /// The project's name, from its labels.
    pub project: ProjectName,
    /// The service's name, from its labels.
    pub service: ServiceName,
    /// The replica's number, as in `web-1`, from its labels.
    pub slot: Slot,
    /// The hash of the service's container template that it was created from, from its labels.
    pub template_hash: TemplateHash,
    /// Whether it is a container of `fizz run`, from its labels.
    pub one_off: bool,
    /// The id of its image.
    pub image: ImageId,
    /// The command line of its process, including defaults of the image.
    pub command: String,
    /// The state of its process.
    pub state: RuntimeState,
    /// When it was created.
    pub created: WallTime,
    /// Its addresses, by the network's name in the runtime.
    pub addresses: BTreeMap<String, String>,
    /// The names of the runtime's networks that it is connected to, also of those in which it has no address. `None`:
    /// it uses another network namespace, so that the runtime connects it to no network.
    pub networks: Option<BTreeSet<String>>,
    /// Its published ports.
    pub ports: Vec<ObservedPort>,
    /// The containers whose namespaces it shares.
    pub namespace_owners: Vec<RuntimeId>,
    /// Whether it can write to volumes, including those that its image declares.
    pub writes_volumes: bool,
}

impl ObservedContainer {
    /// Whether its process is paused.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        matches!(self.state, RuntimeState::Running { paused: true, .. })
    }

    /// Whether it was disconnected from a network that it was created with.
    #[must_use]
    pub fn lacks_network(&self, project: &ProjectSpec, spec: &ContainerSpec) -> bool {
        let Some(connected) = &self.networks else { return false };
        match &spec.network {
            NetworkMode::Networks(attachments) => {
                let expected: Vec<&NetworkSpec> =
                    attachments.keys().filter_map(|key| project.networks.get(key)).collect();
                // A Compose file may name an external network by its id. It is missing only if the number of networks
                // differs.
                let lacks_any = connected.len() < expected.len();
                expected.iter().any(|network| {
                    !connected.contains(&network.name) && (lacks_any || !network.external)
                })
            }
            // The name of the default network depends on the runtime, and other networks may be given by id.
            NetworkMode::Bridge | NetworkMode::Named(_) => connected.is_empty(),
            NetworkMode::None
            | NetworkMode::Host
            | NetworkMode::Service(_)
            | NetworkMode::Container(_) => false,
        }
    }
}

/// A published port of a container.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObservedPort {
    /// `tcp`, `udp` or `sctp`.
    pub protocol: String,
    /// The port in the container.
    pub target: u16,
    /// The address on the host.
    pub host_ip: String,
    /// The port on the host.
    pub published: u16,
    /// Whether only the container's node publishes it: `mode: host`, where other ports are published on all nodes.
    pub host_mode: bool,
}

/// The state of a container's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuntimeState {
    /// The container was created and never started.
    Created,
    /// The process runs, or is paused.
    Running {
        /// When the process started.
        started_at: WallTime,
        /// Whether it is paused, as by `docker pause`.
        paused: bool,
    },
    /// The process has ended.
    Exited {
        /// The exit status.
        code: i64,
        /// Whether the kernel killed it because it was out of memory.
        oom_killed: bool,
        /// When the process exited.
        finished_at: WallTime,
    },
    /// The runtime has removed it only partly. It must be removed again.
    PartlyRemoved,
}
