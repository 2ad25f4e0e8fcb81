//! The released effects of a node.

use std::{
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
};

use fizz_cluster::{
    gossip::Epoch,
    state::{SealedSecret, StateUpdate},
};
use fizz_model::{
    ContainerId, Millis, NodeId, ProjectName, RuntimeId, SecretsLockId, ServiceKey,
    spec::{HealthTest, HookSpec, PrimaryCheck, ServiceExtension},
};
use fizz_node::{ApiEvent, BaseLaunch, Fetch, Launch, Refusal, RequestId, SetSecretsKey};

use super::request::Response;
use crate::conversion::{Released, released_enum};

impl Released for BaseLaunch {
    type Inner = Launch;

    fn into_inner(self) -> Launch {
        Launch { extension: Arc::new(ServiceExtension::from_marks(&self.spec)), base: self }
    }

    fn from_inner(inner: Launch) -> Option<Self> {
        Some(inner.base)
    }
}

released_enum! {
    /// An action that a node asks the daemon to carry out.
    #[derive(Clone, Debug, PartialEq)]
    pub enum Effect from fizz_node {
        Persist(updates: Vec<StateUpdate>),
        Reply(id: RequestId, answer: Result<Response, Refusal> as converted),
        Notify(event: ApiEvent),
        Launch(launch: Box<BaseLaunch> as converted),
        Start(launch: Box<BaseLaunch> as converted),
        ReconnectNetworks(launch: Box<BaseLaunch> as converted),
        Stop { container: ContainerId, runtime_id: RuntimeId, hooks: Vec<HookSpec>, grace: Option<Millis>, drain: Option<Millis> },
        Signal { container: ContainerId, runtime_id: RuntimeId, signal: String },
        Remove { container: ContainerId, runtime_id: Option<RuntimeId>, volumes: bool },
        TearDown { project: ProjectName, volumes: bool, images: Vec<String> },
        Probe { container: ContainerId, runtime_id: RuntimeId, address: Option<Ipv4Addr>, test: HealthTest, timeout: Millis },
        ProbePrimary { container: ContainerId, runtime_id: RuntimeId, address: Option<Ipv4Addr>, check: PrimaryCheck },
        ReattachOverlay { container: ContainerId, address: Ipv4Addr },
        Inspect(container: ContainerId, runtime_id: RuntimeId),
        PrefetchImage(service: ServiceKey),
        Send { to: SocketAddr, datagram: Vec<u8>, once_durable: bool },
        Fetch(fetch: Fetch),
        UnwrapKey(epoch: Epoch, sealed: Arc<SealedSecret>),
        WrapKey(epoch: Epoch, node: NodeId, recipient: String),
        RotateKey,
        FetchLockKey(lock: SecretsLockId),
        SetSecretsKey(key: SetSecretsKey),
        LeftCluster,
    }
}
