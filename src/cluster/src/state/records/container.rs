//! The records of containers in the replicated state, and the conditions that callers check.

use std::{collections::BTreeMap, num::NonZeroU64, sync::Arc};

use fizz_model::{
    ContainerId, ContainerName, ContainerState, ImageId, Millis, NodeId, ObservedPort, RuntimeId,
    ServiceKey, Slot, TemplateHash, WallTime,
};
use serde::{Deserialize, Serialize};

use super::{
    container_reason::{self, ContainerReason},
    service::{ServiceRecord, Stage, Template},
};
use crate::state::{
    codec_error::CodecError,
    encoding_version::{EncodingVersion, Feature},
    lists::List,
};

/// `x-fizz.primary`, and its result in the records of containers.
pub const PRIMARY_CHECKS: Feature =
    Feature { name: "primary checks", encoding_version: EncodingVersion(12), first_release: "0.5" };

/// The bit of the encoded state that is set while a container passes its primary check.
const PRIMARY_BIT: u8 = 0x80;

/// The identity and the status of a container. Only the container's node writes it.
///
/// Callers use the following methods instead of comparing states:
///
/// | | It runs | and its check passes | and it is not terminating |
/// |---|---|---|---|
/// | [`ContainerState::is_up`] | yes | | |
/// | [`Self::may_receive_traffic`] | yes | | yes |
/// | [`Self::is_healthy`] | yes | yes | |
/// | [`Self::is_serving`] | yes | yes | yes |
///
/// These methods use the record alone. `reconcile::ContainerView` also considers what the container's own node sees in
/// the runtime, and `node::NodeView` whether the container's node is reachable.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ContainerRecord {
    /// The container's id.
    pub id: ContainerId,
    /// The node that runs it.
    pub node: NodeId,
    /// The service's key.
    pub service: ServiceKey,
    /// The replica's number, as in `web-1`.
    pub slot: Slot,
    /// Its name in the runtime.
    pub name: ContainerName,
    /// The hash of the template that it was created from.
    pub template_hash: TemplateHash,
    /// The settings of `fizz run`, if it is such a container.
    pub one_off: Option<OneOff>,
    /// The image of its template when it was recorded, or the one that it runs if it is to be replaced for that.
    pub desired_image: Option<ImageId>,
    /// The id of the image that it runs, once known.
    pub image: Option<ImageId>,
    /// The command line of its process, once known.
    pub command: String,
    /// Its id in the runtime, once known.
    pub runtime_id: Option<RuntimeId>,
    /// Its state.
    pub state: ContainerState,
    /// When it entered its state.
    pub state_since: WallTime,
    /// When it was recorded.
    pub created: WallTime,
    /// The reason for its state, as text for users. To decide by it, use [`Self::parsed_reason`].
    pub reason: Option<Arc<str>>,
    /// The exit status of its last run.
    pub exit_code: Option<i64>,
    /// How many times it was restarted.
    pub restart_count: u32,
    /// How many times the restart policy has restarted it since it last stayed up for `restart_policy.window`.
    pub consecutive_restarts: u32,
    /// The number of its service's restart requests (`fizz restart`) that were applied to it.
    pub handled_restart_requests: u64,
    /// The start requests (`fizz start`, `fizz up`) that were applied to it.
    pub handled_start_requests: AppliedStarts,
    /// Whether its health check failed so many times that it must be replaced.
    pub liveness_failed: bool,
    /// Whether a user stopped it, by a signal, by stopping its job or with another tool. Then the restart policy does not apply.
    pub stopped_on_request: bool,
    /// Whether it has a health check, from its service or its image. If a running container gets its first
    /// health check, it keeps serving until the first result.
    pub has_health_check: bool,
    /// Whether it has passed the primary check of its service in its last run. See [`Self::is_primary`].
    pub passes_primary_check: bool,
    /// Its published ports.
    pub ports: Vec<ObservedPort>,
    /// Its addresses by network.
    pub addresses: BTreeMap<String, String>,
}

impl ContainerRecord {
    /// Whether it runs and passes its service's primary check. It may be unhealthy or terminating. The record of a dead
    /// node stays as it was, so `topology::Primaries` decides which replica gets connections.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.passes_primary_check && self.state.is_up()
    }

    /// Whether it runs and is about to stop while its service continues. Never true for a container of `fizz run`.
    #[must_use]
    pub fn is_terminating(&self) -> bool {
        self.state.is_up() && self.is_withdrawn() && self.one_off.is_none()
    }

    /// Whether it is created, and has not started while another container of its replica is terminating. The replicas of a
    /// global service share their slot, and differ by node.
    #[must_use]
    #[doc(hidden)]
    pub fn awaits_end_of(&self, old: &Self, is_global: bool) -> bool {
        self.state == ContainerState::Pending
            && self.runtime_id.is_some()
            && self.one_off.is_none()
            && old.is_terminating()
            && old.slot == self.slot
            && (old.node == self.node || !is_global)
    }

    /// Whether its node is stopping it, or has stopped it, while its service should run, as in an update or a drain. It
    /// does not count as completed, and is restarted if it is still needed.
    #[must_use]
    pub fn is_withdrawn(&self) -> bool {
        self.handled_start_requests == AppliedStarts::Withdrawn
    }

    /// The reason of a container that ended because its machine went down.
    pub const MACHINE_WENT_DOWN: &str = container_reason::MACHINE_WENT_DOWN;

    /// The reason of a container that ended because its runtime went down.
    pub const RUNTIME_WENT_DOWN: &str = container_reason::RUNTIME_WENT_DOWN;

    /// The reason of a container that another tool has stopped, as with `docker stop`.
    #[doc(hidden)]
    pub const STOPPED_OUTSIDE: &str = container_reason::STOPPED_OUTSIDE;

    /// The beginning of the reason of a container that could not be created or started for lack of space.
    #[doc(hidden)]
    pub const DISK_WAS_FULL: &str = container_reason::DISK_WAS_FULL;

    /// The reason for its state.
    #[must_use]
    #[doc(hidden)]
    pub fn parsed_reason(&self) -> Option<ContainerReason<'_>> {
        self.reason.as_deref().map(ContainerReason::parse)
    }

    /// Sets the reason for its state.
    #[doc(hidden)]
    pub fn set_reason(&mut self, reason: Option<ContainerReason<'_>>) {
        self.reason = reason.map(|reason| reason.to_string().into());
    }

    /// Whether a full disk has kept it from starting.
    #[must_use]
    #[doc(hidden)]
    pub fn lacked_space(&self) -> bool {
        self.state == ContainerState::Failed
            && matches!(self.parsed_reason(), Some(ContainerReason::DiskFull { .. }))
    }

    /// Whether another tool has stopped it.
    #[must_use]
    #[doc(hidden)]
    pub fn was_stopped_outside(&self) -> bool {
        self.stopped_on_request && self.parsed_reason() == Some(ContainerReason::StoppedOutside)
    }

    /// Whether its last end was that of its machine or its runtime, and so says nothing about its version.
    #[must_use]
    pub fn was_interrupted(&self) -> bool {
        self.parsed_reason().and_then(ContainerReason::outage).is_some()
    }

    /// Whether its processes are frozen, as by `docker pause` or for a backup. Never true while it is unhealthy.
    #[must_use]
    pub fn is_paused(&self) -> bool {
        self.state.is_up() && self.parsed_reason() == Some(ContainerReason::Paused)
    }

    /// Records whether its processes are frozen. An unhealthy container keeps the reason for that.
    pub fn set_paused(&mut self, is_paused: bool) {
        let is_well = matches!(self.state, ContainerState::Running | ContainerState::Healthy);
        if is_well && is_paused != self.is_paused() {
            self.set_reason(is_paused.then_some(ContainerReason::Paused));
        }
    }

    /// Whether it has ended, and no request or update is about to start or replace it. Its restart policy still may.
    #[must_use]
    pub fn is_at_rest(&self, service: &ServiceRecord) -> bool {
        self.state.has_ended()
            && self.matches_template(&service.template)
            && self.has_handled_start_requests(service)
            && service.restart_requests <= self.handled_restart_requests
    }

    /// Its name and why it has ended, as the reason why its service is stuck.
    #[must_use]
    #[doc(hidden)]
    pub fn describe_end(&self) -> String {
        format!("{}: {}", self.name, self.reason.as_deref().unwrap_or("it failed"))
    }

    /// Whether it was ever started.
    #[must_use]
    pub fn has_run(&self) -> bool {
        self.state.is_up() || self.exit_code.is_some() || self.restart_count > 0
    }

    /// Whether its run has ended, and another tool has removed it from the runtime since. The record keeps the result.
    #[must_use]
    #[doc(hidden)]
    pub fn is_pruned(&self) -> bool {
        self.runtime_id.is_none() && self.state.has_ended() && self.exit_code.is_some()
    }

    /// Whether it proves that the init containers of its service have completed on its node: a container with the
    /// current template has run there. During a rollback any template counts, as init containers do not run again.
    #[must_use]
    pub fn was_initialized_for(&self, service: &ServiceRecord) -> bool {
        let has_valid_template =
            self.matches_template(&service.template) || service.rollout.stage == Stage::RollingBack;
        has_valid_template && self.has_run() && self.one_off.is_none()
    }

    /// Marks it as withdrawn: its node stops it although its service should run. Other nodes stop routing traffic to
    /// it.
    pub fn withdraw(&mut self) {
        self.handled_start_requests = AppliedStarts::Withdrawn;
    }

    /// Whether all start requests of its service were applied to it.
    #[must_use]
    pub fn has_handled_start_requests(&self, service: &ServiceRecord) -> bool {
        service.start_requests <= u64::from(self.handled_start_requests)
    }

    /// Whether it runs and is not terminating. If no replica behind a published port is healthy, connections are routed
    /// to all replicas that may receive traffic, as one of them may work.
    #[must_use]
    pub fn may_receive_traffic(&self) -> bool {
        self.state.is_up() && !self.is_terminating()
    }

    /// Whether it exited with status 0 without having been asked to stop.
    #[must_use]
    pub fn has_completed(&self) -> bool {
        self.state == ContainerState::Stopped
            && self.exit_code == Some(0)
            && !self.stopped_on_request
    }

    /// Whether it runs and passes its health check, if it has one. It may be terminating.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        match self.state {
            ContainerState::Healthy => true,
            ContainerState::Running => !self.has_health_check,
            ContainerState::Pending
            | ContainerState::Unhealthy
            | ContainerState::Stopped
            | ContainerState::Failed => false,
        }
    }

    /// Whether it runs, is not terminating, and its health check has not decided yet.
    #[must_use]
    pub fn is_starting(&self) -> bool {
        self.state == ContainerState::Running && self.has_health_check && !self.is_terminating()
    }

    /// Whether it is healthy and not terminating: it gets connections and DNS names, and other replicas may stop.
    #[must_use]
    pub fn is_serving(&self) -> bool {
        self.is_healthy() && !self.is_terminating()
    }

    /// Whether it counts as a failure of its version: it failed, is unhealthy, failed its liveness check, or was
    /// restarted and has not run for longer than `monitor_period` since. A container that was stopped on request does not
    /// count.
    #[must_use]
    pub fn is_failing(&self, time_in_state: Millis, monitor_period: Millis) -> bool {
        let is_unhealthy = match self.state {
            ContainerState::Failed | ContainerState::Unhealthy => true,
            ContainerState::Pending => self.consecutive_restarts > 0,
            ContainerState::Running => {
                self.consecutive_restarts > 0 && time_in_state <= monitor_period
            }
            ContainerState::Healthy | ContainerState::Stopped => false,
        };
        !self.stopped_on_request && (is_unhealthy || self.liveness_failed)
    }

    /// The record of a container that was not created yet.
    #[must_use]
    pub fn pending(
        id: ContainerId,
        node: NodeId,
        service: ServiceKey,
        template_hash: TemplateHash,
        created: WallTime,
    ) -> Self {
        Self {
            id,
            node,
            service,
            slot: Slot(0),
            name: ContainerName::from_id(id),
            template_hash,
            one_off: None,
            desired_image: None,
            image: None,
            command: String::new(),
            runtime_id: None,
            state: ContainerState::Pending,
            state_since: created,
            created,
            reason: None,
            exit_code: None,
            restart_count: 0,
            consecutive_restarts: 0,
            handled_restart_requests: 0,
            handled_start_requests: AppliedStarts::Withdrawn,
            liveness_failed: false,
            stopped_on_request: false,
            has_health_check: false,
            passes_primary_check: false,
            ports: vec![],
            addresses: BTreeMap::new(),
        }
    }

    /// Whether it was created from this template.
    #[must_use]
    pub fn matches_template(&self, template: &Template) -> bool {
        self.template_hash == template.hash
            && template.image.as_ref().is_none_or(|id| self.is_for_image(id))
    }

    /// Whether it was created for this image, or runs it if the template named none. A pin may be a digest, which
    /// only the container's node can compare with the id of the image that it runs.
    #[must_use]
    pub fn is_for_image(&self, image: &ImageId) -> bool {
        let own_image = self.desired_image.as_ref().or(self.image.as_ref());
        own_image.is_none_or(|own_image| own_image == image)
    }
}

/// The start requests of its service that were applied to a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum AppliedStarts {
    /// None. Its node has withdrawn it (see [`ContainerRecord::is_withdrawn`]), or its service is unknown or was never
    /// started.
    Withdrawn,
    /// All requests up to this number.
    Through(NonZeroU64),
}

/// Converts the number of applied requests, as it is encoded. 0 is [`AppliedStarts::Withdrawn`].
impl From<u64> for AppliedStarts {
    fn from(number: u64) -> Self {
        NonZeroU64::new(number).map_or(Self::Withdrawn, Self::Through)
    }
}

impl From<AppliedStarts> for u64 {
    fn from(starts: AppliedStarts) -> Self {
        match starts {
            AppliedStarts::Withdrawn => 0,
            AppliedStarts::Through(number) => number.get(),
        }
    }
}

/// The settings of a container of `fizz run`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OneOff {
    /// The service's Compose definition with the changes of `fizz run`, as JSON.
    pub definition: Arc<str>,
    /// Whether it is removed when it has ended.
    pub remove: bool,
    /// Whether it starts without waiting for the dependencies of the service.
    pub no_deps: bool,
    /// Whether it starts only after a client has attached to it.
    pub waits_for_attach: bool,
}

/// The encoding on disk and between nodes. The order and the types of its fields and variants never change.
#[derive(Serialize, Deserialize)]
pub(in crate::state) struct ContainerEncoding {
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
        let ports = container.ports.iter().map(|port| {
            (
                port.protocol.clone(),
                port.target,
                port.host_ip.clone(),
                port.published,
                port.host_mode,
            )
        });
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
            state: if container.passes_primary_check { state | PRIMARY_BIT } else { state },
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
            ports: List(ports.collect()),
            addresses: List::from(&container.addresses),
        }
    }
}

impl ContainerEncoding {
    pub(in crate::state) fn into_record(
        self,
        id: ContainerId,
    ) -> Result<ContainerRecord, CodecError> {
        let state = match self.state & !PRIMARY_BIT {
            0 => ContainerState::Pending,
            1 => ContainerState::Running,
            2 => ContainerState::Healthy,
            3 => ContainerState::Unhealthy,
            4 => ContainerState::Stopped,
            5 => ContainerState::Failed,
            other => return Err(CodecError::Damaged(format!("container state {other}"))),
        };
        let ports =
            self.ports.0.into_iter().map(|(protocol, target, host_ip, published, host_mode)| {
                ObservedPort { protocol, target, host_ip, published, host_mode }
            });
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
            passes_primary_check: self.state & PRIMARY_BIT != 0,
            ports: ports.collect(),
            addresses: self.addresses.0.into_iter().collect(),
        })
    }
}
