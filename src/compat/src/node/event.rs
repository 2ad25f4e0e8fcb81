//! The released events of a node.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use fizz_cluster::{
    gossip::{Epoch, Fetched, Key},
    state::released::Write,
};
use fizz_model::{
    ContainerId, ImageId, NodeId, ObservedContainer, ProjectName, SecretsLockId, spec::HealthSpec,
};
use fizz_node::{
    Activity, Failure, HealthCheckResult, IngressHealth, Observation, RequestId, Underlay,
};

use super::{inventory::NodeInventory, request::Request};
use crate::{conversion::released_enum, data_findings::DataReport};

released_enum! {
    /// An event that a node handles.
    #[derive(Debug)]
    pub enum Event from fizz_node {
        Requested(id: RequestId, request: Request as converted),
        RuntimeFound(version: Arc<str>),
        ContainersListed(list: Vec<ObservedContainer>, image_health: BTreeMap<ImageId, HealthSpec>),
        NodeInventory(inventory: NodeInventory as converted),
        DataReported(report: Box<DataReport> as converted),
        DiskFull(is_full: bool),
        RuntimeLost(reason: Arc<str>),
        ContainerObserved(container: ContainerId, observation: Observation),
        OperationProgressed(container: ContainerId, activity: Activity),
        OperationFinished(container: ContainerId, result: Result<(), Failure>, observation: Option<Observation>),
        PreStopFailed(container: ContainerId, reason: Arc<str>),
        TornDown(project: ProjectName, result: Result<(), Failure>),
        HealthChecked(container: ContainerId, result: Option<HealthCheckResult>),
        PrimaryChecked(container: ContainerId, result: Option<HealthCheckResult>),
        Datagram(from: SocketAddr, datagram: Vec<u8>),
        Persisted(count: u64),
        WritesFetched(from: NodeId, writes: Vec<Write> as converted),
        FetchEnded(from: NodeId, result: Option<Fetched>),
        KeyUnwrapped(epoch: Epoch, key: Option<Key>),
        SecretsLockKeyReceived(lock: SecretsLockId, key: Key),
        Underlay(underlay: Box<Underlay>),
        ProbeMembers(nodes: Vec<NodeId>),
        MemberLocated(node: NodeId, address: SocketAddr),
        DuplicateFound(node: NodeId, address: IpAddr),
        IngressHealth(container: ContainerId, health: IngressHealth),
        Ipv6SupportChanged(container: ContainerId, accepts_ipv6: bool),
        Tick,
    }
}
