//! A *hold* forbids some steps of some containers, and says why. [`Hold::apply`] carries it out on a plan.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{ContainerRecord, DesiredState};
use fizz_model::{ContainerId, NodeId, ProjectName, ServiceKey, ServiceName, Slot};
use fizz_reconcile::{Plan, StartReason, Step, TemplateVersion};

use super::local_containers::LocalContainers;
use crate::{Now, store::Store};

/// The services that are being planned, and what this node knows about them.
#[derive(Clone, Copy)]
pub(super) struct Scope<'a> {
    pub(super) store: &'a Store,
    pub(super) project: &'a ProjectName,
    pub(super) services: &'a BTreeSet<ServiceName>,
    pub(super) local: &'a LocalContainers,
    pub(super) now: Now,
}

impl Scope<'_> {
    pub(super) fn key(&self, service: &ServiceName) -> ServiceKey {
        ServiceKey { project: self.project.clone(), service: service.clone() }
    }
}

/// A reason for containers of a service to wait.
#[derive(Clone, Debug)]
pub(super) struct Hold {
    pub(super) service: ServiceName,
    /// Limits it to the containers on one node.
    pub(super) node: Option<NodeId>,
    /// Limits it to one replica. A container of `fizz run` counts as the first replica, as it has its volumes.
    pub(super) replica: Option<Slot>,
    /// Limits it to one container.
    pub(super) container: Option<ContainerId>,
    pub(super) forbidden: Forbidden,
    /// What the containers wait for, as it follows "waiting for": `a snapshot of shop_data`.
    pub(super) awaited: Arc<str>,
    pub(super) impact: Impact,
    /// Set if a person must act: why the service is stuck, and what to do.
    pub(super) stuck: Option<Arc<str>>,
}

/// What a hold forbids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Forbidden {
    /// Nothing. The hold only gives a status or a reason, while the rollout, other holds or other nodes stop the steps.
    Nothing,
    /// Nothing, but the service's update or the move of its data does not begin. The hold gives the reason.
    Change,
    /// To write the record of a new container.
    Record,
    /// To start, except by the restart policy.
    WantedStart,
    /// To start.
    Start,
    /// To be created in the runtime, or to start.
    Launch,
    /// To stop.
    Stop,
    /// To get containers of the new version, and to lose those of earlier ones.
    Update,
    /// To run. No container is recorded, created or started, and those that run are stopped.
    Running {
        /// The containers that are removed once they have stopped.
        obsolete: BTreeSet<ContainerId>,
    },
}

/// What a hold means for the status of its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impact {
    /// The containers decide whether the service is ready. If they make it stuck, their reason comes first.
    None,
    /// The service is not ready.
    NotReady,
    /// The service is not ready, and its rollout neither succeeds nor fails.
    Suspended,
}

impl Hold {
    /// A hold on all containers of a service that ends by itself.
    pub(super) fn of_service(
        service: &ServiceName,
        forbidden: Forbidden,
        awaited: impl Into<Arc<str>>,
    ) -> Self {
        Self {
            service: service.clone(),
            node: None,
            replica: None,
            container: None,
            forbidden,
            awaited: awaited.into(),
            impact: Impact::None,
            stuck: None,
        }
    }

    /// A hold on one container that ends by itself.
    pub(super) fn of_container(
        container: &ContainerRecord,
        forbidden: Forbidden,
        awaited: impl Into<Arc<str>>,
    ) -> Self {
        Self {
            node: Some(container.node),
            replica: Some(container.slot.max(Slot(1))),
            container: Some(container.id),
            ..Self::of_service(&container.service.service, forbidden, awaited)
        }
    }

    /// Replaces the forbidden steps of a plan by waits, stops what may not run, and sets the status of the service.
    pub(super) fn apply(&self, scope: &Scope<'_>, plan: &mut Plan) {
        plan.steps.retain_mut(|(service, step)| {
            if *service != self.service || !self.forbids(scope.store, step) {
                return true;
            }
            let Some(id) = step.container() else { return false };
            *step = Step::Wait(id, self.awaited.clone());
            true
        });
        if let Forbidden::Running { obsolete } = &self.forbidden {
            self.stop_containers(scope, obsolete, &mut plan.steps);
        }
        if self.impact != Impact::None {
            plan.ready.retain(|service| *service != self.service);
        }
        if self.impact == Impact::Suspended {
            plan.rollout_outcomes.retain(|(service, _)| *service != self.service);
        }
        if let Some(reason) = &self.stuck
            && (self.impact != Impact::None || !plan.stuck.contains_key(&self.service))
        {
            plan.stuck.insert(self.service.clone(), reason.clone());
        }
    }

    /// Whether it applies to any containers of a replica on a node.
    pub(super) fn covers_replica(&self, slot: Slot, node: NodeId) -> bool {
        self.node.is_none_or(|held| held == node)
            && self.replica.is_none_or(|held| held == slot.max(Slot(1)))
    }

    /// Whether it applies to a container of its service.
    pub(super) fn covers(&self, container: &ContainerRecord) -> bool {
        self.covers_replica(container.slot, container.node)
            && self.container.is_none_or(|held| held == container.id)
    }

    /// Whether it forbids one of this node's steps for its service.
    fn forbids(&self, store: &Store, step: &Step) -> bool {
        let container = step.container().and_then(|id| store.state.container(id));
        let is_covered = if let Step::CreateRecord(slot, _) = step {
            self.container.is_none() && self.covers_replica(*slot, store.me)
        } else {
            container.is_none_or(|container| self.covers(container))
        };
        if !is_covered {
            return false;
        }
        match self.forbidden {
            Forbidden::Nothing | Forbidden::Change => false,
            Forbidden::Record => matches!(step, Step::CreateRecord(..)),
            Forbidden::WantedStart => start_reason(step) == Some(StartReason::Wanted),
            Forbidden::Start => start_reason(step).is_some(),
            Forbidden::Launch => matches!(step, Step::Launch { .. } | Step::Start(..)),
            Forbidden::Stop => matches!(step, Step::Stop(_)),
            Forbidden::Update => match step {
                Step::CreateRecord(_, version) => *version == TemplateVersion::Current,
                Step::Stop(_) | Step::Remove { .. } => {
                    container.is_some_and(|container| is_being_replaced(store, container))
                }
                Step::Launch { .. } | Step::Start(..) | Step::Wait(..) => false,
            },
            // `stop_containers` decides again which containers stop.
            Forbidden::Running { .. } => !matches!(step, Step::Remove { .. }),
        }
    }

    /// Adds the steps that stop this node's containers, and then remove the obsolete ones.
    fn stop_containers(
        &self,
        scope: &Scope<'_>,
        obsolete: &BTreeSet<ContainerId>,
        steps: &mut Vec<(ServiceName, Step)>,
    ) {
        let key = scope.key(&self.service);
        let containers = scope.store.containers.of_service(&key);
        for container in containers.filter(|it| it.node == scope.store.me && self.covers(it)) {
            let id = container.id;
            let is_being_removed = steps.iter().any(
                |(_, step)| matches!(step, Step::Remove { container, .. } if *container == id),
            );
            if is_being_removed {
                continue;
            }
            let next_step = match scope.local.get(&id) {
                Some(local) if local.is_busy(scope.now.monotonic) || local.is_removed => None,
                Some(local) if local.alive => Some(Step::Stop(id)),
                Some(_) | None if obsolete.contains(&id) => {
                    Some(Step::Remove { container: id, volumes: false })
                }
                // It has stopped, and keeps its wait.
                Some(_) | None => continue,
            };
            steps.retain(|(_, step)| step.container() != Some(id));
            steps.extend(next_step.map(|step| (self.service.clone(), step)));
        }
    }
}

/// Why a step starts its container, if it does.
pub(super) fn start_reason(step: &Step) -> Option<StartReason> {
    match *step {
        Step::Start(_, cause) | Step::Launch { start: true, cause, .. } => Some(cause),
        Step::Launch { start: false, .. }
        | Step::CreateRecord(..)
        | Step::Stop(_)
        | Step::Remove { .. }
        | Step::Wait(..) => None,
    }
}

/// Whether a container is a replica of an earlier version of a service that is to run.
pub(super) fn is_being_replaced(store: &Store, container: &ContainerRecord) -> bool {
    let service = store.state.services().get(&container.service);
    container.one_off.is_none()
        && service.is_some_and(|service| {
            service.desired_state == DesiredState::Run
                && !container.matches_template(&service.template)
        })
}
