//! The services that the daemon's components share.

use std::sync::Arc;

use fizz_api::{EventLog, Metrics};
use fizz_model::NodeId;
use fizz_registry::NodeImages;
use fizz_runtime::Runtime;
use fizz_storage::VolumeStore;

use crate::{
    activity::Activities,
    clock::Clock,
    config::Config,
    containers::{
        container_inspector::ContainerInspector, oci_hook::OciHookServer, pull_times::PullTimes,
    },
    data::data_watcher::DataWatcher,
    evidence::SharedEvidence,
    federation::FederationController,
    history::Recorder,
    http::HttpController,
    members::{ClusterAdmin, Peers},
    mesh::MeshController,
    node_handle::NodeHandle,
    shared_vault::SharedVault,
};

/// A component's constructor clones the services that it uses. No component keeps the whole set.
pub(crate) struct Services {
    pub(crate) config: Config,
    pub(crate) me: NodeId,
    pub(crate) clock: Clock,
    pub(crate) node: NodeHandle,
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) vault: Arc<SharedVault>,
    pub(crate) log: Arc<EventLog>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) evidence: SharedEvidence,
    pub(crate) activities: Activities,
    pub(crate) recorder: Arc<Recorder>,
    pub(crate) inspector: Arc<ContainerInspector>,
    pub(crate) pull_times: Arc<PullTimes>,
    pub(crate) volumes: Arc<VolumeStore>,
    pub(crate) data: Arc<DataWatcher>,
    pub(crate) images: NodeImages,
    pub(crate) admin: Arc<ClusterAdmin>,
    pub(crate) peers: Peers,
    /// `None` if this node is not in a mesh.
    pub(crate) mesh: Option<MeshController>,
    /// `None` if this node is not in a mesh.
    pub(crate) oci_hook: Option<Arc<OciHookServer>>,
    pub(crate) http: HttpController,
    pub(crate) federation: FederationController,
}
