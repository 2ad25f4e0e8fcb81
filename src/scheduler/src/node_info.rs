//! The scheduler's data about nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use fizz_model::{LocalResource, NodeId};

use super::{
    devices::NodeDevices,
    hash::{WEIGHT_MAX, node_seed},
    taken_ports_and_names::TakenPortOrName,
    usage::ResourceClaim,
};

/// A node as the scheduler sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    /// The node's id.
    pub id: NodeId,
    /// The node's name.
    pub name: String,
    /// The node's labels.
    pub labels: BTreeMap<String, String>,
    /// The architecture as the kernel reports it: `x86_64`. Empty if it is not known.
    pub architecture: String,
    /// CPU capacity in thousandths of a core. 0 if it is not known: the node then has the weight of one core, and
    /// nothing to reserve.
    pub cpus_milli: u64,
    /// Memory in bytes. 0 if it is not known: there is nothing to reserve then.
    pub memory_bytes: u64,
    /// Whether the node can run containers. If it cannot, its containers move away, so a runtime that is only
    /// restarting counts as available.
    pub runtime: RuntimeAvailability,
    /// Whether its containers stay and new ones are accepted.
    pub schedulability: Schedulability,
    /// What the node advertises about its machine, as strings: its volumes, host paths with data, and locally built
    /// images; also the host ports and container names that programs other than Fizz use there
    /// ([`TakenPortOrName`]), its devices ([`NodeDevices`]), and whether its disk is full.
    pub local_resources: BTreeSet<String>,
}

impl NodeInfo {
    /// Its CPU capacity in thousandths of a core, if the node has reported it.
    fn known_cpus_milli(&self) -> Option<u64> {
        (self.cpus_milli != 0).then_some(self.cpus_milli)
    }

    fn disk(&self) -> Disk {
        if self.local_resources.contains(&LocalResource::FullDisk.to_string()) {
            Disk::Full
        } else {
            Disk::HasSpace
        }
    }

    /// Whether it equals another, apart from the local resources that only some services need.
    fn equals_except_resources(&self, other: &Self) -> bool {
        let Self { id, name, labels, architecture, cpus_milli, memory_bytes, .. } = self;
        *id == other.id
            && *name == other.name
            && *labels == other.labels
            && *architecture == other.architecture
            && (*cpus_milli, *memory_bytes) == (other.cpus_milli, other.memory_bytes)
            && (self.runtime, self.schedulability) == (other.runtime, other.schedulability)
            && self.disk() == other.disk()
    }
}

/// The state of a node's disks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disk {
    HasSpace,
    Full,
}

/// The status of a node's container runtime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RuntimeAvailability {
    /// The runtime answers.
    Available,
    /// The runtime has not answered for long.
    Unavailable,
    /// The node has no runtime by configuration.
    None,
}

impl fmt::Display for RuntimeAvailability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Available => "its container runtime is responding",
            Self::Unavailable => "its container runtime is not responding",
            Self::None => "it has no container runtime (runtime.kind: none)",
        })
    }
}

/// Whether a node's containers stay, and whether it accepts new ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Schedulability {
    /// It accepts new containers.
    Schedulable,
    /// It keeps its containers and accepts no new ones.
    Cordoned,
    /// Its containers must move to other nodes.
    Draining,
    /// It does not answer: it keeps its containers and accepts no new ones.
    Unreachable,
    /// Its containers are lost.
    Dead,
}

impl Schedulability {
    /// Whether the containers on such a node may stay.
    pub(super) fn keeps_containers(self) -> bool {
        match self {
            Self::Schedulable | Self::Cordoned | Self::Unreachable => true,
            Self::Draining | Self::Dead => false,
        }
    }
}

impl fmt::Display for Schedulability {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Schedulable => "open",
            Self::Cordoned => "cordoned",
            Self::Draining => "draining",
            Self::Unreachable => "unreachable",
            Self::Dead => "dead",
        })
    }
}

/// All nodes, with derived data that is computed once and not for every service.
#[derive(Clone, Debug, Default)]
pub struct NodeTable {
    /// The nodes, sorted by id.
    nodes: Vec<NodeEntry>,
    /// For each volume, path with data, and image: the nodes that have it.
    nodes_by_resource: BTreeMap<String, BTreeSet<NodeId>>,
}

/// A node with the data derived from it.
#[derive(Clone, Debug)]
pub(super) struct NodeEntry {
    pub(super) node_info: NodeInfo,
    /// The node's seed for the scores of rendezvous hashing.
    pub(super) seed: u64,
    /// The node's weight, from its CPUs. It gets replicas in proportion to this.
    pub(super) weight: u64,
    /// The architecture as Docker names it: `amd64`.
    pub(super) architecture: String,
    taken_ports_and_names: Vec<TakenPortOrName>,
    pub(super) devices: NodeDevices,
    pub(super) disk: Disk,
}

impl NodeTable {
    /// A table of these nodes. Of two nodes with the same id, the last one counts.
    #[must_use]
    pub fn new(nodes: impl IntoIterator<Item = NodeInfo>) -> Self {
        let mut table = Self::default();
        for node_info in nodes {
            table.set(node_info.id, Some(node_info));
        }
        table
    }

    /// Sets or removes a node. Returns the local resources that changed; `None` if anything else did.
    pub fn set(&mut self, id: NodeId, node_info: Option<NodeInfo>) -> Option<BTreeSet<String>> {
        let position = self.nodes.binary_search_by_key(&id, |node| node.node_info.id);
        let old_info = position.ok().map(|position| &self.nodes[position].node_info);
        let is_same = match (old_info, &node_info) {
            (None, None) => true,
            (Some(old_info), Some(node_info)) => old_info.equals_except_resources(node_info),
            (Some(_), None) | (None, Some(_)) => false,
        };
        let no_resources = BTreeSet::new();
        let [old_resources, new_resources] = [old_info, node_info.as_ref()]
            .map(|info| info.map_or(&no_resources, |node| &node.local_resources));
        let changed_resources = old_resources ^ new_resources;
        for resource in &changed_resources {
            let nodes = self.nodes_by_resource.entry(resource.clone()).or_default();
            if !nodes.remove(&id) {
                nodes.insert(id);
            }
        }
        match (position, node_info.map(NodeEntry::new)) {
            (Ok(position), Some(entry)) => self.nodes[position] = entry,
            (Ok(position), None) => drop(self.nodes.remove(position)),
            (Err(position), Some(entry)) => self.nodes.insert(position, entry),
            (Err(_), None) => {}
        }
        is_same.then_some(changed_resources)
    }

    /// The node with an id.
    #[must_use]
    pub fn get(&self, id: NodeId) -> Option<&NodeInfo> {
        self.index(id).map(|index| &self.nodes[index].node_info)
    }

    /// All nodes, sorted by id.
    pub fn iter(&self) -> impl Iterator<Item = &NodeInfo> {
        self.nodes.iter().map(|node| &node.node_info)
    }

    /// The position of a node in the table.
    pub(super) fn index(&self, id: NodeId) -> Option<usize> {
        self.nodes.binary_search_by_key(&id, |node| node.node_info.id).ok()
    }

    /// All nodes with their derived data, sorted by id.
    pub(super) fn entries(&self) -> &[NodeEntry] {
        &self.nodes
    }

    /// The nodes that have a local resource: a volume, a path with data, or an image.
    pub fn nodes_with_data_or_image(&self, resource: &str) -> impl Iterator<Item = &NodeInfo> {
        self.nodes_by_resource
            .get(resource)
            .into_iter()
            .flatten()
            .filter_map(|node| self.get(*node))
    }
}

/// The weight of one core, which a node has if its cores are not known.
const ONE_CORE: u64 = 1000;

impl NodeEntry {
    fn new(node_info: NodeInfo) -> Self {
        Self {
            seed: node_seed(node_info.id),
            weight: node_info.known_cpus_milli().map_or(ONE_CORE, |cpus| cpus.min(WEIGHT_MAX)),
            architecture: architecture(&node_info.architecture),
            taken_ports_and_names: node_info
                .local_resources
                .iter()
                .filter_map(|resource| TakenPortOrName::parse(resource))
                .collect(),
            devices: NodeDevices::from_resources(&node_info.local_resources),
            disk: node_info.disk(),
            node_info,
        }
    }

    /// The ports and names that a container needs and that programs other than Fizz use on the node.
    pub(super) fn external_conflicts<'a>(
        &'a self,
        resource_claim: &'a ResourceClaim,
    ) -> impl Iterator<Item = &'a TakenPortOrName> {
        self.taken_ports_and_names.iter().filter(|taken| taken.conflicts_with(resource_claim))
    }
}

/// Docker's name of an architecture, from any of its usual names (as containerd's `platforms` package does it).
pub(super) fn architecture(text: &str) -> String {
    let lower = text.to_ascii_lowercase();
    let name = match lower.as_str() {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "armhf" | "armel" | "armv5l" | "armv6l" | "armv7l" | "armv8l" => "arm",
        "i386" | "i486" | "i586" | "i686" => "386",
        "loongarch64" => "loong64",
        other => other,
    };
    name.to_owned()
}
