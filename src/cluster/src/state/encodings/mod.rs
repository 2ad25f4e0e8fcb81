//! The encodings of the replicated state's records on disk and between nodes, as types for `serde`.
//!
//! Later releases must read them. So the order and the types of fields and variants never change, and additions need a
//! new [`EncodingVersion`](super::EncodingVersion). Names are not encoded. The records themselves may change freely.
//!
//! [`super::records`] documents the fields. A *template* is one version of a service's definition and image, like a pod
//! template. A *slot* is the number of a replica, as in `web-1`.
//!
//! A *grant* is the stored permissions of an access token. A *model* is a project's merged Compose files, as JSON.

mod certificate;
mod data;
mod grant;
mod node;
mod upgrade;
mod volume;

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    codec_error::CodecError,
    lists::{Bytes, List},
    records::{
        ContainerRecord, DeploymentRecord, DesiredState, OneOff, Removal, RevisionRecord, Rollout,
        SealedSecret, ServiceRecord, Stage, Template,
    },
};
pub(super) use certificate::CertificateEncoding;
pub(super) use data::DataEncoding;
pub(super) use grant::GrantEncoding;
pub(super) use node::NodeEncoding;
pub(super) use upgrade::UpgradeEncoding;
pub(super) use volume::VolumeEncoding;

use fizz_model::{
    ContainerId, ContainerState, ImageId, Millis, NodeId, ObservedPort, RuntimeId, ScheduledTime,
    ServiceKey, Slot, TemplateHash, WallTime,
};

#[derive(Serialize, Deserialize)]
pub(super) struct ServiceEncoding {
    template: TemplateEncoding,
    previous: Option<TemplateEncoding>,
    rollout_stage: u8,
    last_failure: Option<(u128, String)>,
    target_nodes: List<(u32, u128)>,
    cron_start_time: Option<u32>,
    completed_job_slots: List<u32>,
    replicas: u32,
    desired_state: DesiredStateEncoding,
    restart_requests: u64,
    start_requests: u64,
    grace: Option<u64>,
    renew_volumes: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct TemplateEncoding {
    definition: String,
    base_hash: u128,
    hash: u128,
    image: Option<String>,
    old_resource_definitions: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct RevisionEncoding {
    created: u64,
    created_by: u128,
    returns_to: Option<u64>,
    model: String,
    services: List<(String, TemplateEncoding)>,
}

#[derive(Serialize, Deserialize)]
pub(super) enum DesiredStateEncoding {
    Run,
    Stop,
    RemoveContainers(bool),
    DeleteService(bool),
}

#[derive(Serialize, Deserialize)]
pub(super) struct DeploymentEncoding {
    version: u64,
    model: String,
    working_dir: String,
    files: List<String>,
    updated: u64,
    overlay: bool,
    removal: Option<(bool, List<String>, Option<u64>)>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct SecretEncoding {
    ciphertext: Bytes,
    fingerprint: [u8; 16],
}

#[derive(Serialize, Deserialize)]
pub(super) struct ContainerEncoding {
    node: u128,
    project: String,
    service: String,
    slot: u32,
    name: String,
    template_hash: u128,
    one_off: Option<(String, bool, bool, bool)>,
    desired_image: Option<String>,
    image: Option<String>,
    command: String,
    runtime_id: Option<String>,
    state: u8,
    state_since: u64,
    created: u64,
    reason: Option<String>,
    exit_code: Option<i64>,
    restart_count: u32,
    consecutive_restarts: u32,
    handled_restart_requests: u64,
    handled_start_requests: u64,
    liveness_failed: bool,
    stopped_on_request: bool,
    has_health_check: bool,
    ports: List<(String, u16, String, u16, bool)>,
    addresses: List<(String, String)>,
}

impl From<&ServiceRecord> for ServiceEncoding {
    fn from(service: &ServiceRecord) -> Self {
        let desired_state = match service.desired_state {
            DesiredState::Run => DesiredStateEncoding::Run,
            DesiredState::Stop => DesiredStateEncoding::Stop,
            DesiredState::RemoveContainers { volumes } => {
                DesiredStateEncoding::RemoveContainers(volumes)
            }
            DesiredState::DeleteService { volumes } => DesiredStateEncoding::DeleteService(volumes),
        };
        Self {
            template: (&service.template).into(),
            previous: service.previous.as_deref().map(Into::into),
            rollout_stage: match service.rollout.stage {
                Stage::Done => 0,
                Stage::Progressing => 1,
                Stage::Canary => 2,
                Stage::Paused => 3,
                Stage::RollingBack => 4,
            },
            last_failure: service
                .rollout
                .last_failure
                .as_ref()
                .map(|(hash, reason)| (hash.0, reason.to_string())),
            target_nodes: List(
                service.target_nodes.iter().map(|(slot, node)| (slot.0, node.0)).collect(),
            ),
            cron_start_time: service.cron_start_time.map(|cron_time| cron_time.0),
            completed_job_slots: List(
                service.completed_job_slots.iter().map(|slot| slot.0).collect(),
            ),
            replicas: service.replicas,
            desired_state,
            restart_requests: service.restart_requests,
            start_requests: service.start_requests,
            grace: service.grace.map(|grace| grace.0),
            renew_volumes: service.renew_volumes,
        }
    }
}

impl ServiceEncoding {
    pub(super) fn into_record(self) -> Result<ServiceRecord, CodecError> {
        let stage = match self.rollout_stage {
            0 => Stage::Done,
            1 => Stage::Progressing,
            2 => Stage::Canary,
            3 => Stage::Paused,
            4 => Stage::RollingBack,
            other => return Err(CodecError::Damaged(format!("rollout stage {other}"))),
        };
        let desired_state = match self.desired_state {
            DesiredStateEncoding::Run => DesiredState::Run,
            DesiredStateEncoding::Stop => DesiredState::Stop,
            DesiredStateEncoding::RemoveContainers(volumes) => {
                DesiredState::RemoveContainers { volumes }
            }
            DesiredStateEncoding::DeleteService(volumes) => DesiredState::DeleteService { volumes },
        };
        Ok(ServiceRecord {
            template: self.template.into(),
            previous: self.previous.map(|template| Arc::new(template.into())),
            rollout: Rollout {
                stage,
                last_failure: self
                    .last_failure
                    .map(|(hash, reason)| (TemplateHash(hash), reason.into())),
            },
            target_nodes: self
                .target_nodes
                .0
                .into_iter()
                .map(|(slot, id)| (Slot(slot), NodeId(id)))
                .collect(),
            cron_start_time: self.cron_start_time.map(ScheduledTime),
            completed_job_slots: self.completed_job_slots.0.into_iter().map(Slot).collect(),
            replicas: self.replicas,
            desired_state,
            restart_requests: self.restart_requests,
            start_requests: self.start_requests,
            grace: self.grace.map(Millis),
            renew_volumes: self.renew_volumes,
        })
    }
}

impl From<&Template> for TemplateEncoding {
    fn from(template: &Template) -> Self {
        Self {
            definition: template.definition.to_string(),
            base_hash: template.base_hash.0,
            hash: template.hash.0,
            image: template.image.as_ref().map(ToString::to_string),
            old_resource_definitions: template
                .old_resource_definitions
                .as_ref()
                .map(ToString::to_string),
        }
    }
}

impl From<TemplateEncoding> for Template {
    fn from(template: TemplateEncoding) -> Self {
        Self {
            definition: template.definition.into(),
            base_hash: TemplateHash(template.base_hash),
            hash: TemplateHash(template.hash),
            image: template.image.map(|text| ImageId(text.into())),
            old_resource_definitions: template.old_resource_definitions.map(Into::into),
        }
    }
}

impl From<&RevisionRecord> for RevisionEncoding {
    fn from(revision: &RevisionRecord) -> Self {
        let services =
            revision.services.iter().map(|(name, template)| (name.to_string(), template.into()));
        Self {
            created: revision.created.0,
            created_by: revision.created_by.0,
            returns_to: revision.returns_to,
            model: revision.model.to_string(),
            services: List(services.collect()),
        }
    }
}

impl RevisionEncoding {
    pub(super) fn into_record(self) -> Result<RevisionRecord, CodecError> {
        let mut services = BTreeMap::new();
        for (name, template) in self.services.0 {
            services.insert(name.parse()?, template.into());
        }
        Ok(RevisionRecord {
            created: WallTime(self.created),
            created_by: NodeId(self.created_by),
            returns_to: self.returns_to,
            model: self.model.into(),
            services,
        })
    }
}

impl From<&DeploymentRecord> for DeploymentEncoding {
    fn from(deployment: &DeploymentRecord) -> Self {
        let removal = deployment.removal.as_ref();
        Self {
            version: deployment.version,
            model: deployment.model.to_string(),
            working_dir: deployment.working_dir.clone(),
            files: deployment.files.clone().into(),
            updated: deployment.updated.0,
            overlay: deployment.overlay,
            removal: removal.map(|removal| {
                (removal.volumes, removal.images.clone().into(), removal.grace.map(|grace| grace.0))
            }),
        }
    }
}

impl DeploymentEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(super) fn into_record(self) -> Result<DeploymentRecord, CodecError> {
        let removal = self.removal.map(|(volumes, images, grace)| Removal {
            volumes,
            images: images.0,
            grace: grace.map(Millis),
        });
        Ok(DeploymentRecord {
            version: self.version,
            model: self.model.into(),
            working_dir: self.working_dir,
            files: self.files.0,
            updated: WallTime(self.updated),
            overlay: self.overlay,
            removal,
        })
    }
}

impl From<&SealedSecret> for SecretEncoding {
    fn from(secret: &SealedSecret) -> Self {
        Self { ciphertext: Bytes(secret.ciphertext.clone()), fingerprint: secret.fingerprint }
    }
}

impl SecretEncoding {
    #[expect(clippy::unnecessary_wraps, reason = "all encodings have the same interface")]
    pub(super) fn into_record(self) -> Result<SealedSecret, CodecError> {
        Ok(SealedSecret { ciphertext: self.ciphertext.0, fingerprint: self.fingerprint })
    }
}

impl From<&ContainerRecord> for ContainerEncoding {
    fn from(container: &ContainerRecord) -> Self {
        let state = match container.state {
            ContainerState::Pending => 0,
            ContainerState::Running => 1,
            ContainerState::Healthy => 2,
            ContainerState::Unhealthy => 3,
            ContainerState::Stopped => 4,
            ContainerState::Failed => 5,
        };
        let port = |port: &ObservedPort| {
            (
                port.protocol.clone(),
                port.target,
                port.host_ip.clone(),
                port.published,
                port.host_mode,
            )
        };
        Self {
            node: container.node.0,
            project: container.service.project.to_string(),
            service: container.service.service.to_string(),
            slot: container.slot.0,
            name: container.name.to_string(),
            template_hash: container.template_hash.0,
            one_off: container.one_off.as_ref().map(|one_off| {
                (
                    one_off.definition.to_string(),
                    one_off.remove,
                    one_off.no_deps,
                    one_off.waits_for_attach,
                )
            }),
            desired_image: container.desired_image.as_ref().map(ToString::to_string),
            image: container.image.as_ref().map(ToString::to_string),
            command: container.command.clone(),
            runtime_id: container.runtime_id.as_ref().map(ToString::to_string),
            state,
            state_since: container.state_since.0,
            created: container.created.0,
            reason: container.reason.as_ref().map(ToString::to_string),
            exit_code: container.exit_code,
            restart_count: container.restart_count,
            consecutive_restarts: container.consecutive_restarts,
            handled_restart_requests: container.handled_restart_requests,
            handled_start_requests: container.handled_start_requests.into(),
            liveness_failed: container.liveness_failed,
            stopped_on_request: container.stopped_on_request,
            has_health_check: container.has_health_check,
            ports: List(container.ports.iter().map(port).collect()),
            addresses: to_pairs(&container.addresses),
        }
    }
}

impl ContainerEncoding {
    pub(super) fn into_record(self, id: ContainerId) -> Result<ContainerRecord, CodecError> {
        let state = match self.state {
            0 => ContainerState::Pending,
            1 => ContainerState::Running,
            2 => ContainerState::Healthy,
            3 => ContainerState::Unhealthy,
            4 => ContainerState::Stopped,
            5 => ContainerState::Failed,
            other => return Err(CodecError::Damaged(format!("container state {other}"))),
        };
        let port = |(protocol, target, host_ip, published, host_mode)| ObservedPort {
            protocol,
            target,
            host_ip,
            published,
            host_mode,
        };
        Ok(ContainerRecord {
            id,
            node: NodeId(self.node),
            service: ServiceKey { project: self.project.parse()?, service: self.service.parse()? },
            slot: Slot(self.slot),
            name: self.name.parse()?,
            template_hash: TemplateHash(self.template_hash),
            one_off: self.one_off.map(|(definition, remove, no_deps, waits_for_attach)| OneOff {
                definition: definition.into(),
                remove,
                no_deps,
                waits_for_attach,
            }),
            desired_image: self.desired_image.map(|text| ImageId(text.into())),
            image: self.image.map(|text| ImageId(text.into())),
            command: self.command,
            runtime_id: self.runtime_id.map(|text| RuntimeId(text.into())),
            state,
            state_since: WallTime(self.state_since),
            created: WallTime(self.created),
            reason: self.reason.map(Into::into),
            exit_code: self.exit_code,
            restart_count: self.restart_count,
            consecutive_restarts: self.consecutive_restarts,
            handled_restart_requests: self.handled_restart_requests,
            handled_start_requests: self.handled_start_requests.into(),
            liveness_failed: self.liveness_failed,
            stopped_on_request: self.stopped_on_request,
            has_health_check: self.has_health_check,
            ports: self.ports.0.into_iter().map(port).collect(),
            addresses: self.addresses.0.into_iter().collect(),
        })
    }
}

fn to_pairs(map: &BTreeMap<String, String>) -> List<(String, String)> {
    List(map.iter().map(|(key, value)| (key.clone(), value.clone())).collect())
}
