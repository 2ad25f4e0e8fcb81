//! The records of the replicated collections.

mod address;
mod certificate;
mod container;
mod data;
mod deployment;
mod grant;
mod node;
mod secret;
mod service;
mod upgrade;
mod volume;

pub use address::IpAllocation;
pub use certificate::{
    CertificateId, CertificateInfo, CertificateRecord, OrderAttempt, OrderError, OrderFailure,
    OrderProblem,
};
pub use container::{AppliedStarts, ContainerRecord, OneOff};
pub use data::{
    BackupRepository, BackupStatus, DataCondition, DataFinding, DataIdentity, DataKey, DataKind,
    DataLoss, DataRecord,
};
pub use deployment::{DeploymentRecord, Removal, RevisionKey, RevisionRecord};
pub use fizz_model::CertificateKind;
pub use grant::GrantRecord;
pub use node::{Admission, Availability, MeshRecord, NodeRecord, NodeSettings};
pub use secret::{MountedSecret, SealedSecret, SecretPath};
pub use service::{DesiredState, Rollout, ServiceRecord, Stage, Template};
pub use upgrade::{NodeUpgrade, UpgradeRecord, UpgradeStage};
pub use volume::{CopyProgress, MovePhase, Term, VolumeMove, VolumeRecord};
