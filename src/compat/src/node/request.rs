//! The released requests to a node, and its responses.

use std::collections::BTreeMap;

use fizz_cluster::{
    gossip::Key,
    state::{Availability, GrantRecord, SealedSecret, SecretPath, WriterId, released::Change},
};
use fizz_model::{
    ContainerId, GrantName, HostName, NodeId, ProjectName, RuntimeId, SecretName, SecretsLockId,
    ServiceKey, ServiceName,
};
use fizz_node::{
    AdmitNodeRequest, CertificateRequest, ChannelRequest, DeployRequest, DeploymentPlan,
    DownRequest, FederationRequest, KeyRotation, LockRequest, MigrateToMeshRequest,
    PlacementExplanation, Refusal, RollbackRequest, RolloutVerb, RotateSecretRequest, RunRequest,
    ServiceVerb, UpgradeRequest, VolumeRequest, dns::DnsRequest, reboot::RebootRequest,
    sources::SourceRequest,
};
use fizz_scheduler::Move;

use super::record::RecordRequest;
use crate::conversion::{Released, released_enum};

released_enum! {
    /// A request of a user or a tool.
    #[derive(Clone, Debug)]
    pub enum Request from fizz_node {
        Deploy(request: Box<DeployRequest>),
        Down(request: DownRequest),
        Services(project: ProjectName, services: Vec<ServiceName>, verb: ServiceVerb),
        Rollout(project: ProjectName, services: Vec<ServiceName>, verb: RolloutVerb),
        Rollback(request: Box<RollbackRequest>),
        RollbackWithData(request: Box<RollbackRequest>),
        Migrate(request: MigrateToMeshRequest),
        Explain(service: ServiceKey),
        PlanScale(service: ServiceKey, replicas: u32),
        Rebalance { dry_run: bool },
        SetAvailability(availability: Availability),
        Run(request: Box<RunRequest>),
        StartAttached(container: ContainerId),
        Pause(containers: Vec<RuntimeId>),
        Remove { container: ContainerId, force: bool, volumes: bool },
        Admit(request: Box<AdmitNodeRequest>),
        Readmit(node: NodeId, writer: WriterId),
        RemoveNode { node: NodeId, force: bool, rotation: Option<Box<KeyRotation>> },
        Rotate(rotation: Box<KeyRotation>),
        PutSecret(path: SecretPath, secret: Option<SealedSecret>),
        GenerateSecret(project: ProjectName, name: SecretName, secret: SealedSecret),
        RotateSecret(request: Box<RotateSecretRequest>),
        LockSecrets(request: Box<LockRequest>),
        UnlockSecrets(lock: SecretsLockId, key: Key),
        SetLabels(labels: BTreeMap<String, Option<String>>),
        VolumeRemoved(volume: String),
        Volume(request: Box<VolumeRequest>),
        Upgrade(request: Box<UpgradeRequest>),
        Record(request: Box<RecordRequest> as converted),
        CreateGrant(name: GrantName, grant: Box<GrantRecord>),
        RevokeGrant(name: GrantName),
        Certificate(request: Box<CertificateRequest>),
        Channel(request: Box<ChannelRequest>),
        Federation(request: Box<FederationRequest>),
        Dns(zone: HostName, request: Box<DnsRequest>),
        Reboot(request: Box<RebootRequest>),
        Source(project: ProjectName, request: Box<SourceRequest>),
        Leave,
        Rehearse(request: Box<Request> as converted),
    }
}

impl Request {
    /// Whether it changes the replicated state.
    #[must_use]
    pub fn is_mutation(&self) -> bool {
        self.clone().into_inner().is_mutation()
    }

    /// Whether it only stops or removes something.
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.clone().into_inner().is_removal()
    }

    /// Whether it is a user's change, for which the node needs a correct clock.
    #[must_use]
    pub fn is_user_change(&self) -> bool {
        self.clone().into_inner().is_user_change()
    }
}

released_enum! {
    /// The response to a request that was carried out. Its writes are durable.
    #[derive(Clone, Debug, PartialEq)]
    pub enum Response from fizz_node {
        Done,
        Planned(plan: Box<DeploymentPlan>),
        Recorded(container: ContainerId),
        Explained(explanation: Box<PlacementExplanation>),
        Moves(moves: Vec<Move>),
        SecretRotated(plans: Vec<(ProjectName, DeploymentPlan)>),
        SecretsLocked(lock: SecretsLockId),
        Rehearsed(changes: Vec<Change> as converted),
    }
}

/// Every request gets its answer. If the response has no released form, the answer is a refusal that says so.
impl Released for Result<Response, Refusal> {
    type Inner = Result<fizz_node::Response, Refusal>;

    fn into_inner(self) -> Self::Inner {
        self.map(Response::into_inner)
    }

    fn from_inner(inner: Self::Inner) -> Option<Self> {
        let too_new = || {
            Refusal::Conflict("the node's response is newer than the library's types".to_owned())
        };
        Some(inner.and_then(|response| Response::from_inner(response).ok_or_else(too_new)))
    }
}
