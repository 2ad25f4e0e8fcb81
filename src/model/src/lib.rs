//! The basic types of Fizz. Their values are validated when they are created.

mod access;
mod access_token;
mod address;
mod login_code;
mod blob;
mod budget;
mod causes;
mod certificate;
mod cluster_image;
pub mod credential_text;
mod device;
mod dns_provider;
pub mod federation;
pub mod git;
mod host;
mod id;
mod label;
mod lifecycle;
mod local_resource;
mod proven_time;
mod time;
mod observed;
mod oldest_release;
mod plural;
mod principal;
mod random;
mod project_rights;
pub mod registry;
mod schedule;
mod secret;
mod secret_texts;
pub mod site;
pub mod spec;
pub mod url;

pub use access::{AccessRole, ProjectPattern, ProjectSelector};
pub use access_token::{AccessToken, CaFingerprint};
pub use address::is_public_address;
pub use blob::{BlobDigest, InvalidDigest};
pub use budget::Budget;
pub use causes::with_causes;
pub use certificate::CertificateKind;
pub use cluster_image::ClusterImage;
pub use credential_text::{CredentialKind, CredentialTextError};
pub use device::{ALL_DEVICES, Device, NVIDIA_GPU};
pub use dns_provider::DnsProviderKind;
pub use host::HostName;
pub use id::{
    ChannelName, ClusterId, ContainerId, ContainerName, ContentHash, GrantName, GroupName, ImageId,
    InvalidName, LinkId, NeighbourName, NodeId, NodeName, ProjectName, PublicKey, SecretName,
    SecretVersion, SecretsLockId, ServiceKey, ServiceName, Slot, TemplateHash, TokenId,
};
pub use label::{PUBLIC_ADDRESS_LABEL, check_label, parse_public_addresses};
pub use lifecycle::{ContainerEvent, ContainerState, InvalidTransition, NodeEvent, NodeState};
pub use local_resource::{
    ENGINE_NETWORKS_MAX, LocalResource, PathContent, copied_data_name, copies_name,
    earlier_copy_of, is_path,
};
pub use login_code::{InvalidLoginCode, LoginCode};
pub use observed::{ObservedContainer, ObservedPort, RuntimeId, RuntimeState};
pub use oldest_release::{OldProgram, ReleaseTooOld};
pub use plural::counted;
pub use principal::{EmailAddress, Identity, Principal};
pub use project_rights::ProjectRights;
pub use proven_time::ProvenTime;
pub use random::{Random, mix};
pub use schedule::{Schedule, ScheduledTime, TimeZone};
pub use secret::SecretScope;
pub use secret_texts::SecretTexts;
pub use time::{CLOCK_ERROR_MAX, Millis, MonotonicTime, Now, WallTime, days_since_epoch};
