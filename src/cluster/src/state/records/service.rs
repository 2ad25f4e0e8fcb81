//! The records of services: the container template, the number of replicas, and the progress of rollouts.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_model::{
    ImageId, Millis, NodeId, ScheduledTime, Slot, TemplateHash,
    spec::{DeploySpec, UpdateSpec},
};
use serde::{Deserialize, Serialize};

use crate::state::{codec_error::CodecError, lists::List};

/// A service of a deployment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceRecord {
    /// The current definition and image of its containers.
    pub template: Template,
    /// The previous template while a rollout is in progress: the target of a rollback.
    pub previous: Option<Arc<Template>>,
    /// The rollout from the previous to the current template.
    pub rollout: Rollout,
    /// The nodes on which replicas are to be placed, by slot: after a rebalance, or for new local data.
    pub target_nodes: BTreeMap<Slot, NodeId>,
    /// For a service with a cron schedule: only scheduled times after this one get a run. A run has its time as its
    /// slot.
    pub cron_start_time: Option<ScheduledTime>,
    /// The completed replicas that need no container, as after the removal of their node. A new definition or a restart clears
    /// them, and so does a start unless the service is a job.
    pub completed_job_slots: BTreeSet<Slot>,
    /// The number of replicas, from the definition or from `fizz scale`.
    pub replicas: u32,
    /// The desired state of its containers.
    pub desired_state: DesiredState,
    /// The number of restart requests. A container to which fewer were applied is restarted.
    pub restart_requests: u64,
    /// The number of start requests. An ended container to which fewer were applied is started.
    pub start_requests: u64,
    /// The stop grace period of the last request. It overrides that of the definition.
    pub grace: Option<Millis>,
    /// Whether replaced containers get new anonymous volumes.
    pub renew_volumes: bool,
}

impl ServiceRecord {
    /// Whether it should have containers, running or stopped.
    #[must_use]
    pub fn wants_containers(&self) -> bool {
        self.replicas != 0 && matches!(self.desired_state, DesiredState::Run | DesiredState::Stop)
    }

    /// The template with this hash, or the current one.
    #[must_use]
    pub fn template_of(&self, hash: TemplateHash) -> &Template {
        let previous = self.previous.as_deref().filter(|template| template.hash == hash);
        previous.unwrap_or(&self.template)
    }

    /// The update settings of the rollout in progress.
    #[must_use]
    pub fn update_spec<'a>(&self, deploy: &'a DeploySpec) -> &'a UpdateSpec {
        match self.rollout.stage {
            Stage::RollingBack => &deploy.rollback,
            Stage::Done | Stage::Progressing | Stage::Canary | Stage::Paused => &deploy.update,
        }
    }
}

/// One version of a service's definition and image, from which containers are created, like a pod template.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template {
    /// The service's normalized Compose definition, as JSON.
    pub definition: Arc<str>,
    /// A hash of the definition, its configs and its secrets.
    pub base_hash: TemplateHash,
    /// `base_hash`, or a new one if the user forced new containers.
    pub hash: TemplateHash,
    /// The image that the containers must run, if it was known at the deployment. It is the digest of its registry,
    /// which is the same on all nodes and for all architectures, or else the image id.
    pub image: Option<ImageId>,
    /// The networks, volumes, configs and secrets that the definition refers to, as JSON. `None`: they are still those
    /// of the deployment.
    pub old_resource_definitions: Option<Arc<str>>,
}

impl Template {
    /// Whether both templates create the same containers.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        self.hash == other.hash && self.image == other.image
    }
}

/// The rollout of a template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rollout {
    /// The rollout's stage.
    pub stage: Stage,
    /// The last template that failed, with the reason, until another one is applied.
    pub last_failure: Option<(TemplateHash, Arc<str>)>,
}

/// The stage of a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stage {
    /// Complete: all replicas are updated and were healthy.
    #[default]
    Done,
    /// Replicas are being updated, one group after the other.
    Progressing,
    /// Only `x-fizz.update.canary` replicas are updated, until a user promotes or aborts the rollout.
    Canary,
    /// No replica is updated until a user resumes or aborts the rollout.
    Paused,
    /// Replicas return to the previous template.
    RollingBack,
}

/// The desired state of a service's containers, which users set with `fizz up`, `stop`, `rm` and `down`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DesiredState {
    /// Run the containers.
    Run,
    /// Keep the containers, stopped.
    Stop,
    /// Remove the containers and keep the definition.
    RemoveContainers {
        /// Whether anonymous volumes are removed, too.
        volumes: bool,
    },
    /// Remove the containers, then this record.
    DeleteService {
        /// Whether anonymous volumes are removed, too.
        volumes: bool,
    },
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ServiceEncoding {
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
enum DesiredStateEncoding {
    Run,
    Stop,
    RemoveContainers(bool),
    DeleteService(bool),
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
    pub(in crate::state) fn into_record(self) -> Result<ServiceRecord, CodecError> {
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
