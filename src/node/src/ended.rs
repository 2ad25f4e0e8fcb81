//! Which replicas have ended, and stay so.
//!
//! With Docker Compose, a container that its restart policy does not restart never runs again by itself. So such a replica
//! runs again only on a user's command, or when its definition changes. The record of its container keeps the result, wherever
//! that container is. Before the record is lost, the service's own record takes over the [`Outcome`].

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{
    ClusterState, ContainerReason, ContainerRecord, DesiredState, ServiceRecord, Template,
};
use fizz_model::{
    NodeId, ServiceKey, Slot,
    spec::{DependencyCondition, RestartCondition, ServiceSpec},
};
use fizz_reconcile as reconcile;

use crate::{NodeView, Now, nature, placement::container_sync::has_synced, store::Store};

/// The exit statuses of a server that was told to stop: a clean end, and an end by `SIGKILL` or `SIGTERM`.
const STOP_STATUSES: [i64; 3] = [0, 137, 143];

/// What must be kept of a service's ended replicas when their containers are gone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// The replicas that have done their work.
    pub completed: BTreeSet<Slot>,
    /// Whether all replicas have ended, and some have not completed. The service is then kept as stopped, so that nothing
    /// takes the failure for a success. While other replicas run the same program, a new container repeats nothing.
    pub has_failed: bool,
}

impl Outcome {
    /// The outcome of a service, as this node sees it.
    pub(crate) fn of(store: &Store, key: &ServiceKey, now: Now) -> Self {
        Replicas::of(store, key, now).map(|replicas| replicas.outcome()).unwrap_or_default()
    }

    /// Whether all replicas of a service with this outcome have completed.
    pub(crate) fn is_complete(&self, record: &ServiceRecord) -> bool {
        !self.completed.is_empty() && slots_of(record).all(|slot| self.completed.contains(&slot))
    }
}

/// Whether no replica of a service is still to run.
pub(crate) fn has_ended(store: &Store, key: &ServiceKey, now: Now) -> bool {
    let outcome = Outcome::of(store, key, now);
    let record = store.state.services().get(key);
    outcome.has_failed || record.is_some_and(|record| outcome.is_complete(record))
}

impl NodeView {
    /// The outcomes of the services that have any, for a backup.
    #[must_use]
    pub fn outcomes(&self) -> BTreeMap<ServiceKey, Outcome> {
        let mut outcomes = BTreeMap::new();
        for (key, record) in self.state.services().iter() {
            if !may_have_ended(&self.state, key, record) {
                continue;
            }
            let Some(project) = self.projects.get(&key.project) else { continue };
            let Some(spec) = project.services.get(&key.service) else { continue };

            let is_awaited = project.services.values().any(|other| {
                let dependency = other.depends_on.get(&key.service);
                dependency.is_some_and(|it| it.condition == DependencyCondition::Completed)
            });
            let contact = |node| if self.is_dead(node) { Contact::Dead } else { Contact::Current };
            let replicas = Replicas {
                state: &self.state,
                key,
                record,
                spec,
                ends: nature::ends(spec, is_awaited),
                contact: Box::new(contact),
            };
            outcomes.insert(key.clone(), replicas.outcome());
        }
        outcomes
    }
}

/// How far the records of a node's containers can be trusted.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Contact {
    /// The node reports its containers.
    Current,
    /// The node is back, and its records may still be those from before its failure.
    Outdated,
    /// The node is dead.
    Dead,
}

/// The replicas of a service of which some may have ended.
pub(crate) struct Replicas<'a> {
    state: &'a ClusterState,
    key: &'a ServiceKey,
    record: &'a ServiceRecord,
    spec: &'a ServiceSpec,
    /// See [`nature::Nature::ends`].
    ends: bool,
    contact: Box<dyn Fn(NodeId) -> Contact + 'a>,
}

impl<'a> Replicas<'a> {
    /// `None` if nothing of the service has ended, or this node can't read its definition.
    pub(crate) fn of(store: &'a Store, key: &'a ServiceKey, now: Now) -> Option<Self> {
        let record = store.state.services().get(key)?;
        if !may_have_ended(&store.state, key, record) {
            return None;
        }

        let spec = store.projects.spec_of(key)?;
        let contact = move |node| {
            if !store.is_alive(node) {
                Contact::Dead
            } else if has_synced(store, node, now.monotonic) {
                Contact::Current
            } else {
                Contact::Outdated
            }
        };
        Some(Self {
            state: &store.state,
            key,
            record,
            spec,
            ends: nature::ends(spec, store.projects.is_awaited_to_complete(key)),
            contact: Box::new(contact),
        })
    }

    /// The containers that keep the results of replicas of the current version.
    pub(crate) fn ended(&self) -> Vec<&'a ContainerRecord> {
        self.ended_with(&self.record.template)
    }

    /// The same for the current version, or for the previous one.
    pub(crate) fn ended_with(&self, template: &Template) -> Vec<&'a ContainerRecord> {
        // The replicas of a global service share their slot, and differ by node.
        let is_global = self.spec.deploy.mode.is_global();
        let mut by_replica: BTreeMap<_, Vec<&ContainerRecord>> = BTreeMap::new();
        for container in self.containers() {
            if is_global || container.slot.0 <= self.record.replicas {
                let replica = (container.slot, is_global.then_some(container.node));
                by_replica.entry(replica).or_default().push(container);
            }
        }

        let mut ended = vec![];
        for containers in by_replica.values() {
            let results = containers.iter().copied().filter(|it| self.is_final(it, template));
            if let Some(last) =
                results.max_by_key(|it| (self.is_finished_job(it), it.created, it.id))
                && !containers.iter().any(|other| self.overrules(other, last))
            {
                ended.push(last);
            }
        }
        ended
    }

    /// The replicas that have completed or were skipped, and need no container.
    pub(crate) fn saved(&self) -> BTreeSet<Slot> {
        let mut slots = self.record.completed_job_slots.clone();
        if self.spec.deploy.mode.is_job() {
            return slots;
        }

        // The slot may have been saved while another part of the cluster started a run, which then decides.
        for container in self.containers() {
            if container.state.is_up()
                && container.matches_template(&self.record.template)
                && (self.contact)(container.node) == Contact::Current
            {
                slots.remove(&container.slot);
            }
        }
        slots
    }

    /// The replicas of a global service belong to their nodes, so it has no outcome.
    pub(crate) fn outcome(&self) -> Outcome {
        if self.spec.deploy.mode.is_global() {
            return Outcome::default();
        }

        let mut completed = self.saved();
        let mut failed = BTreeSet::new();
        for container in self.ended() {
            if container.has_completed() && self.ends {
                completed.insert(container.slot);
            } else if !resumes_after_reboot(container, self.spec) {
                failed.insert(container.slot);
            }
        }

        let have_all_ended =
            slots_of(self.record).all(|slot| completed.contains(&slot) || failed.contains(&slot));
        Outcome { has_failed: have_all_ended && !failed.is_subset(&completed), completed }
    }

    fn containers(&self) -> impl Iterator<Item = &'a ContainerRecord> {
        self.state.containers_of(self.key).filter(|it| it.one_off.is_none()).map(AsRef::as_ref)
    }

    /// Whether a container has run with this template, and nobody has asked for another run.
    fn is_final(&self, container: &ContainerRecord, template: &Template) -> bool {
        if !container.matches_template(template) || container.exit_code.is_none() {
            return false;
        }
        // Only a job stays completed when it is stopped and started.
        if self.is_finished_job(container) {
            return true;
        }

        let is_at_rest = if template.is_same(&self.record.template) {
            !reconcile::runs_or_will_run(container, self.record, self.spec)
        } else {
            // The requests to start are meant for the version that is still to come.
            reconcile::has_final_result(container, self.spec.deploy.restart)
        };
        let requests = self.state.replica_requests().get(self.key);
        is_at_rest
            && self.record.desired_state == DesiredState::Run
            && requests.is_none_or(|it| !it.restarts.contains_key(&container.run()))
            && !self.may_have_ended_with_its_machine(container)
    }

    /// A machine that shuts down stops its containers, and its node may still report that. Those that it would start again
    /// are replaced while it is dead.
    fn may_have_ended_with_its_machine(&self, container: &ContainerRecord) -> bool {
        let is_stopped_server = !self.ends
            && self.spec.deploy.restart.condition != RestartCondition::Never
            && container.exit_code.is_some_and(|status| STOP_STATUSES.contains(&status))
            && container.parsed_reason() != Some(ContainerReason::OutOfMemory)
            && !container.stopped_on_request;
        (is_stopped_server || resumes_after_reboot(container, self.spec))
            && (self.contact)(container.node) == Contact::Dead
    }

    /// Whether another container of the same replica decides instead of one that has ended. Both exist after a failover or a
    /// partition. One that has not started yet does not repeat a run that has completed.
    fn overrules(&self, other: &ContainerRecord, ended: &ContainerRecord) -> bool {
        let runs = other.state.is_up() && (self.contact)(other.node) == Contact::Current;
        let is_later = (other.created, other.id) > (ended.created, ended.id);
        !self.is_finished_job(ended)
            && (runs || (is_later && (other.has_run() || !ended.has_completed())))
    }

    fn is_finished_job(&self, container: &ContainerRecord) -> bool {
        reconcile::is_finished(container, self.record, self.spec)
    }
}

/// Whether another tool has stopped a container, and a reboot ends that stop. The tool has then ended, or was part of the
/// shutdown.
pub(crate) fn resumes_after_reboot(container: &ContainerRecord, spec: &ServiceSpec) -> bool {
    let restart = spec.deploy.restart;
    container.was_stopped_outside()
        && restart.condition != RestartCondition::Never
        && !restart.unless_stopped
        && !spec.deploy.mode.is_job()
}

/// A quick test that most services fail. The runs of a schedule are no replicas.
fn may_have_ended(state: &ClusterState, key: &ServiceKey, record: &ServiceRecord) -> bool {
    record.cron_start_time.is_none()
        && record.wants_containers()
        && (!record.completed_job_slots.is_empty()
            || state.containers_of(key).any(|container| container.state.has_ended()))
}

/// The slots of a service that is not global.
pub(crate) fn slots_of(record: &ServiceRecord) -> impl Iterator<Item = Slot> + use<> {
    (1..=record.replicas).map(Slot)
}
