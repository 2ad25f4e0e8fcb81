//! Why a node cannot take a replica, as an enum and as text.

use std::fmt;

use fizz_model::{ContainerName, LocalResource, ServiceKey, ServiceName, Slot, spec::Constraint};

use super::{
    devices::Shortage,
    local_resources,
    node_info::{RuntimeAvailability, Schedulability},
    taken_ports_and_names::TakenPortOrName,
};

/// Why a node cannot take a replica of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The node accepts no new containers.
    Unschedulable(Schedulability),
    /// The node cannot run containers.
    Runtime(RuntimeAvailability),
    /// The node has another platform.
    Platform {
        /// The platform that the service requires.
        required: String,
        /// The node's platform.
        actual: String,
    },
    /// The service lists the nodes that it may run on, and this node is not among them.
    Name {
        /// The names of the allowed nodes.
        allowed: Vec<String>,
    },
    /// A label of the node does not have the value that `x-fizz.placement.labels` requires.
    Label {
        /// The label's key.
        label: String,
        /// The node's value, if it has the label.
        actual: Option<String>,
        /// The required value.
        required: String,
    },
    /// The node does not meet a constraint.
    Constraint {
        /// The constraint.
        constraint: Constraint,
        /// The node's value of the attribute.
        actual: Option<String>,
    },
    /// Only other nodes have a volume, data, the image or a network that the service needs.
    MissingResource {
        /// The volume's name, the host path, or the image, as nodes advertise it.
        resource: String,
        /// The names of the nodes that have it, and whether these accept containers.
        nodes: Vec<(String, Schedulability)>,
    },
    /// The node has no files at a host path that the service reads.
    MissingFiles {
        /// The path.
        path: String,
        /// The names of some nodes that have files there, and whether these accept containers.
        nodes: Vec<(String, Schedulability)>,
        /// Whether these nodes have said so. Otherwise they have not looked yet.
        is_certain: bool,
    },
    /// The node's volume or path belongs to another replica of the service.
    OtherReplicasData {
        /// The volume's name, or the host path.
        resource: String,
    },
    /// The node already has the maximum number of the service's containers.
    PerNodeMax {
        /// The maximum for each node.
        max: u32,
    },
    /// Too little CPU is free.
    Cpus {
        /// The requested reservation, in thousandths of a core.
        requested_milli: u64,
        /// The free CPU capacity, in thousandths of a core.
        free_milli: u64,
        /// The node's total, in thousandths of a core.
        total_milli: u64,
    },
    /// Too little memory is free.
    Memory {
        /// The requested reservation, in bytes.
        requested_bytes: u64,
        /// The free memory, in bytes.
        free_bytes: u64,
        /// The node's total, in bytes.
        total_bytes: u64,
    },
    /// Too few devices or `generic_resources` are free.
    Devices(Shortage),
    /// Another container uses the service's host port.
    Port {
        /// The host port.
        port: u16,
        /// The service of the container that uses it.
        owner: ServiceKey,
        /// The slot of the container that uses it.
        slot: Slot,
    },
    /// A container of another service has the service's `container_name`.
    ContainerName {
        /// The container's name.
        name: ContainerName,
        /// The service of that container.
        owner: ServiceKey,
    },
    /// A program or container that is not Fizz's uses the service's host port or `container_name`.
    External(TakenPortOrName),
    /// A service that this one has an affinity for does not run on the node.
    Affinity(ServiceName),
    /// A service that this one has an anti-affinity for runs on the node.
    AntiAffinity(ServiceName),
    /// Another service, which must be on the same node, cannot run there.
    Colocated(ServiceName, Box<Rejection>),
    /// The node's disk is full, so it gets a replica only if no other node can take it.
    FullDisk,
}

impl Rejection {
    /// Whether the reason will soon go away without help: an unreachable node returns, or is declared dead.
    #[must_use]
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::Unschedulable(schedulability) => *schedulability == Schedulability::Unreachable,
            Self::MissingResource { nodes, .. } => nodes
                .iter()
                .any(|(_, schedulability)| *schedulability == Schedulability::Unreachable),
            Self::MissingFiles { nodes, is_certain: true, .. } => nodes
                .iter()
                .any(|(_, schedulability)| *schedulability == Schedulability::Unreachable),
            Self::MissingFiles { nodes, is_certain: false, .. } => {
                nodes.iter().any(|(_, schedulability)| *schedulability != Schedulability::Dead)
            }
            Self::Colocated(_, rejection) => rejection.is_temporary(),
            Self::Runtime(_)
            | Self::Platform { .. }
            | Self::Name { .. }
            | Self::Label { .. }
            | Self::Constraint { .. }
            | Self::OtherReplicasData { .. }
            | Self::PerNodeMax { .. }
            | Self::Cpus { .. }
            | Self::Memory { .. }
            | Self::Devices(_)
            | Self::Port { .. }
            | Self::ContainerName { .. }
            | Self::External(_)
            | Self::Affinity(_)
            | Self::AntiAffinity(_)
            | Self::FullDisk => false,
        }
    }

    /// The message for a service. It differs where another replica of the same service uses the host port.
    #[must_use]
    pub fn describe_for(&self, service: &ServiceKey) -> String {
        match self {
            Self::Port { port, owner, slot } if owner == service => format!(
                "{}-{slot} of this service already uses host port {port} there, and replicas can't share it",
                owner.service
            ),
            Self::Unschedulable(_)
            | Self::Runtime(_)
            | Self::Platform { .. }
            | Self::Name { .. }
            | Self::Label { .. }
            | Self::Constraint { .. }
            | Self::MissingResource { .. }
            | Self::MissingFiles { .. }
            | Self::OtherReplicasData { .. }
            | Self::PerNodeMax { .. }
            | Self::Cpus { .. }
            | Self::Memory { .. }
            | Self::Devices(_)
            | Self::Port { .. }
            | Self::ContainerName { .. }
            | Self::External(_)
            | Self::Affinity(_)
            | Self::AntiAffinity(_)
            | Self::Colocated(..)
            | Self::FullDisk => self.to_string(),
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unschedulable(schedulability) => write!(f, "{schedulability}"),
            Self::Runtime(runtime) => write!(f, "{runtime}"),
            Self::Platform { required, actual } => {
                write!(f, "it is {actual}, but platform {required} is required")
            }
            Self::Name { allowed } => {
                write!(f, "x-fizz.placement.nodes allows only {}", allowed.join(", "))
            }
            Self::Label { label, actual, required } => {
                write!(
                    f,
                    "{}, but x-fizz.placement.labels requires {required}",
                    label_text(label, actual.as_ref())
                )
            }
            Self::Constraint { constraint, actual } => {
                fmt_constraint(constraint, actual.as_ref(), f)
            }
            Self::MissingResource { resource, nodes } => {
                if let LocalResource::EngineNetwork(name) = LocalResource::parse(resource) {
                    return write!(f, "its Docker has no network `{name}`");
                }
                let resource = local_resources::describe(resource);
                write!(f, "its {resource} is on {}", nodes_text(nodes))
            }
            Self::MissingFiles { path, nodes, is_certain: true } => {
                write!(f, "it has no files at {path}; copy them from {}", nodes_text(nodes))
            }
            Self::MissingFiles { path, nodes, is_certain: false } => {
                write!(f, "it has no files at {path}, and they may be on {}", nodes_text(nodes))
            }
            Self::OtherReplicasData { resource } => {
                write!(f, "its {} belongs to another replica", local_resources::describe(resource))
            }
            Self::PerNodeMax { max: 1 } => {
                f.write_str("it already has a replica, and the limit is 1 per node")
            }
            Self::PerNodeMax { max } => {
                write!(f, "it already has {max} replicas, which is the limit per node")
            }
            Self::Cpus { requested_milli, free_milli, total_milli } => {
                let [requested, free, total] =
                    [requested_milli, free_milli, total_milli].map(|milli| cpus(*milli));
                write!(f, "{requested} CPUs requested, {free} free of {total}")
            }
            Self::Memory { requested_bytes, free_bytes, total_bytes } => {
                let [requested, free, total] =
                    [requested_bytes, free_bytes, total_bytes].map(|amount| bytes(*amount));
                write!(f, "{requested} of memory requested, {free} free of {total}")
            }
            Self::Devices(shortage) => write!(f, "{shortage}"),
            Self::Port { port, owner, slot } => {
                write!(f, "host port {port} is taken by {}-{}-{slot}", owner.project, owner.service)
            }
            Self::ContainerName { name, owner } => {
                write!(
                    f,
                    "the name `{name}` is taken by a container of {}/{}",
                    owner.project, owner.service
                )
            }
            Self::External(taken) => write!(f, "{taken}"),
            Self::Affinity(service) => {
                write!(f, "it does not run {service}, which is required by affinity")
            }
            Self::AntiAffinity(service) => {
                write!(f, "it runs {service}, which is ruled out by anti-affinity")
            }
            Self::Colocated(service, rejection) => {
                write!(f, "{service} must be on the same node: {rejection}")
            }
            Self::FullDisk => f.write_str("its disk is full or read-only"),
        }
    }
}

fn nodes_text(nodes: &[(String, Schedulability)]) -> String {
    let nodes = nodes.iter().map(|(name, schedulability)| match schedulability {
        Schedulability::Schedulable => name.clone(),
        Schedulability::Cordoned
        | Schedulability::Draining
        | Schedulability::Unreachable
        | Schedulability::Dead => format!("{name}, which is {schedulability}"),
    });
    nodes.collect::<Vec<String>>().join(" and ")
}

fn label_text(label: &str, value: Option<&String>) -> String {
    match value {
        Some(value) => format!("label {label} is {value}"),
        None => format!("it has no label {label}"),
    }
}

fn fmt_constraint(
    constraint: &Constraint,
    value: Option<&String>,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    use fizz_model::spec::NodeAttribute;
    let actual = match &constraint.attribute {
        NodeAttribute::Label(label) => label_text(label, value),
        NodeAttribute::Id
        | NodeAttribute::Hostname
        | NodeAttribute::Role
        | NodeAttribute::Os
        | NodeAttribute::Architecture => {
            format!("{} is {}", constraint.attribute, value.map_or("unknown", String::as_str))
        }
        NodeAttribute::Unknown(attribute) => format!("no node has {attribute}"),
    };
    write!(f, "{actual}, but a constraint requires {constraint}")
}

/// `1.5`
fn cpus(milli: u64) -> String {
    let text = format!("{}.{:03}", milli / 1000, milli % 1000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

const UNITS: [(u64, &str); 4] =
    [(1 << 40, "TiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")];

/// `1.9 GiB`, rounded down to a tenth.
fn bytes(bytes: u64) -> String {
    let Some((unit, name)) = UNITS.iter().find(|(unit, _)| *unit <= bytes) else {
        return format!("{bytes} bytes");
    };
    let whole = bytes / unit;
    let tenths = bytes % unit * 10 / unit;
    if tenths == 0 { format!("{whole} {name}") } else { format!("{whole}.{tenths} {name}") }
}
