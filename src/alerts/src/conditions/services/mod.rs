//! The states of services. A service is ok if it has converged, and nothing speaks against any of its replicas.

mod changes;
mod doubts;
mod images;
mod jobs;
mod monitors;
pub(crate) mod multicast;
mod observed;
mod primary;
mod redundancy;
mod replicas;
mod versions;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::{
    state::{ContainerRecord, DesiredState, RolloutFailure, ServiceRecord, Stage},
    topology::Primaries,
};
use fizz_model::{
    ContainerState, Millis, ProjectName, ServiceKey, WallTime,
    spec::{HttpRoute, ServiceSpec},
};
use fizz_node::NodeView;
use fizz_wire::{AlertKind, SubjectKind};

use crate::{
    Condition, Evidence,
    assessment::{Assessment, Verdict},
    servers,
};
pub use doubts::doubts;

/// How long a rollout that was rolled back stays a problem.
const ROLLBACK_REPORTED: Millis = Millis::from_secs(24 * 3_600);

/// What is looked up for each service, and so is computed once.
pub(super) struct ClusterIndex<'a> {
    /// The containers of each service, without those of `fizz run`.
    containers: BTreeMap<&'a ServiceKey, Vec<&'a ContainerRecord>>,
    /// The services whose data is being moved.
    pub(super) moving: BTreeSet<&'a ServiceKey>,
    login_services: BTreeSet<ServiceKey>,
    primaries: Primaries<'a>,
}

impl<'a> ClusterIndex<'a> {
    pub(super) fn new(view: &'a NodeView) -> Self {
        Self::with_containers(view, view.state.containers())
    }

    /// An index that knows only these containers.
    fn with_containers(
        view: &'a NodeView,
        known: impl Iterator<Item = &'a Arc<ContainerRecord>>,
    ) -> Self {
        let mut containers: BTreeMap<&ServiceKey, Vec<&ContainerRecord>> = BTreeMap::new();
        for container in known.filter(|container| container.one_off.is_none()) {
            containers.entry(&container.service).or_default().push(container);
        }
        let moves = view.state.volumes().filter(|(_, volume)| !volume.has_stable_owner());
        let moves = moves.filter_map(|(_, volume)| volume.last_move.as_ref());
        let moves = moves.filter(|moving| !view.is_dead(moving.from) && !view.is_dead(moving.to));
        let moving = moves.flat_map(|moving| &moving.services).collect();
        let login_services = view.projects.values().flat_map(|project| {
            let routes = project.route_targets().flat_map(|spec| spec.x_fizz.forwarding_routes());
            routes.filter_map(|route| login_service(&project.name, route))
        });
        let primaries = view.primaries();
        Self { containers, moving, login_services: login_services.collect(), primaries }
    }
}

/// The service that checks the logins of a project's route.
pub(super) fn login_service(project: &ProjectName, route: &HttpRoute) -> Option<ServiceKey> {
    let auth = route.filters.forward_auth.as_ref()?;
    let project = auth.project.as_deref().unwrap_or(project.as_str()).parse().ok()?;
    Some(ServiceKey { project, service: auth.service.parse().ok()? })
}

/// A service, with its containers.
struct Service<'a> {
    view: &'a NodeView,
    cluster: &'a ClusterIndex<'a>,
    key: &'a ServiceKey,
    record: &'a ServiceRecord,
    spec: Option<&'a ServiceSpec>,
    /// The containers on nodes that are not dead, and those whose replicas have ended.
    live: Vec<&'a ContainerRecord>,
    /// The other containers.
    lost: Vec<&'a ContainerRecord>,
    /// Why a replica waits without a container.
    missing_replica: Option<&'a str>,
    now: WallTime,
}

pub(super) fn assess(
    view: &NodeView,
    cluster: &ClusterIndex<'_>,
    evidence: &Evidence,
    now: WallTime,
    assessment: &mut Assessment,
) {
    let mut own_servers: BTreeMap<&ServiceKey, Vec<&ContainerRecord>> = BTreeMap::new();
    for server in servers(view) {
        own_servers.entry(&server.container.service).or_default().push(server.container);
    }
    for (key, record) in view.state.services().iter() {
        let service = Service::new(view, cluster, key, record, now);
        let mut verdict = service.assess_primary(service.verdict(), assessment);
        if service.should_run() {
            assessment.problems(service.failed_rollout());
            assessment.problems(service.crashing_version());
            assessment.own_problems(view.me, service.failed_monitors(evidence));
            assessment.own_problems(view.me, service.image_mismatch(evidence));
            assessment.own_problems(view.me, service.lost_multicast(evidence));
        }
        if service.knows_why_unready() {
            assessment.mark_firsthand(key.to_string());
            assessment.mark_firsthand(format!("{key} {}", service.topic()));
        }
        if matches!(verdict, Verdict::Ok | Verdict::Changing(..)) {
            assessment.own_problems(view.me, service.killed_processes(evidence));
        }
        let ports = service.closed_ports(&own_servers.remove(key).unwrap_or_default(), evidence);
        assessment.own_problems(view.me, ports.problems);
        if matches!(verdict, Verdict::Ok)
            && let Some(awaited) = ports.awaited
        {
            assessment.mark_firsthand(key.to_string());
            // The next verdicts are problems, once the replica has had its time.
            verdict = Verdict::Changing(format!("starting: {awaited}"), None);
        }
        if matches!(verdict, Verdict::Ok) {
            service.assess_redundancy(assessment);
        }
        assessment.own_problems(view.me, service.taken_ports(evidence));
        assessment.member_of_project(key, SubjectKind::Service, verdict);
    }
}

/// Whether a container on a dead node has the result of its replica, which is therefore not replaced. `all` has the containers
/// of its service.
fn keeps_result(
    view: &NodeView,
    record: &ServiceRecord,
    spec: Option<&ServiceSpec>,
    container: &ContainerRecord,
    all: &[&ContainerRecord],
) -> bool {
    let key = &container.service;
    let is_alone = || all.iter().all(|it| it.id == container.id || it.slot != container.slot);
    let is_reported = || match view.stuck.get(key) {
        Some(reason) => **reason == container.describe_end(),
        None => view.ready.contains(key),
    };
    container.is_at_rest(record)
        && record.desired_state == DesiredState::Run
        && spec.is_some_and(|spec| !spec.deploy.mode.is_global() && spec.x_fizz.cron.is_none())
        && is_reported()
        && is_alone()
}

impl<'a> Service<'a> {
    fn new(
        view: &'a NodeView,
        cluster: &'a ClusterIndex<'a>,
        key: &'a ServiceKey,
        record: &'a ServiceRecord,
        now: WallTime,
    ) -> Self {
        let spec =
            view.projects.get(&key.project).and_then(|project| project.services.get(&key.service));
        let spec = spec.map(AsRef::as_ref);
        let own = cluster.containers.get(key).map(Vec::as_slice).unwrap_or_default();
        let (lost, live) = own.iter().copied().partition(|container| {
            view.is_dead(container.node) && !keeps_result(view, record, spec, container, own)
        });
        let missing_replica = view.missing_replicas.get(key).map(AsRef::as_ref);
        Self { view, cluster, key, record, spec, live, lost, missing_replica, now }
    }

    fn verdict(&self) -> Verdict {
        if !self.should_run() {
            return self.stopped_or_stopping();
        }
        if let Some(summary) = self.waits_for_reboot() {
            return Verdict::Changing(summary, None);
        }
        let problem = match self.spec {
            Some(spec) if self.is_job() => self.failed_job(spec),
            Some(_) | None => self
                .failing_replicas()
                .or_else(|| self.exited_replicas(self.spec?))
                .or_else(|| self.forgotten_replica())
                .or_else(|| self.missing_replicas()),
        };
        let cron = self.spec.and_then(|spec| spec.x_fizz.cron.as_ref());
        let has_converged =
            self.view.ready.contains(self.key) || self.is_only_held_on_draining_node();
        let verdict = problem.map(Verdict::from).or_else(|| self.irregular_schedule(cron?));
        match verdict.or_else(|| self.unproven_replicas()) {
            Some(verdict) => verdict,
            None if cron.is_none() && self.killed().any(ContainerRecord::was_stopped_outside) => {
                Verdict::Stopped("a container was stopped outside Fizz, as with `docker stop`")
            }
            None if cron.is_none() && self.killed().next().is_some() => {
                Verdict::Stopped("it was killed")
            }
            None if has_converged && self.has_stopped_replica() => {
                Verdict::Stopped("a replica was stopped")
            }
            None if has_converged && !self.is_moving() && self.missing_replica.is_none() => {
                Verdict::Ok
            }
            None => self.changing(),
        }
    }

    fn stopped_or_stopping(&self) -> Verdict {
        let is_up = self.live.iter().any(|container| container.state.is_up());
        let (is_done, done) = match self.record.desired_state {
            DesiredState::Run => (!is_up, "it is scaled to 0"),
            DesiredState::Stop => (!is_up, "it was stopped"),
            DesiredState::RemoveContainers { .. } | DesiredState::DeleteService { .. } => {
                (self.live.is_empty(), "its containers were removed")
            }
        };
        if is_done { Verdict::Stopped(done) } else { self.changing() }
    }

    fn should_run(&self) -> bool {
        self.record.desired_state == DesiredState::Run && self.record.replicas != 0
    }

    /// Whether a user has stopped a replica with `fizz stop --index`.
    fn has_stopped_replica(&self) -> bool {
        let requests = self.view.state.replica_requests().get(self.key);
        requests.is_some_and(|it| it.stopped.iter().any(|slot| slot.0 <= self.record.replicas))
    }

    fn is_job(&self) -> bool {
        self.spec.is_some_and(|spec| spec.deploy.mode.is_job())
    }

    fn is_moving(&self) -> bool {
        self.cluster.moving.contains(self.key)
    }

    /// The topic of the problems that decide the service's verdict.
    fn topic(&self) -> &'static str {
        if self.is_job() { "job" } else { "replicas" }
    }

    /// Whether a container has ended, and no request or update will start or replace it.
    fn stays_ended(&self, container: &ContainerRecord) -> bool {
        container.is_at_rest(self.record)
            && (container.stopped_on_request || !self.restarts_always())
    }

    /// The containers that a user has killed. One that its node has stopped, or that is to start again, does not count.
    fn killed(&self) -> impl Iterator<Item = &ContainerRecord> {
        self.live.iter().copied().filter(|it| it.stopped_on_request && self.stays_ended(it))
    }

    fn name_and_node(&self, container: &ContainerRecord) -> String {
        format!("{} on {}", container.name, self.view.name_of(container.node))
    }

    fn problem(&self, kind: impl Into<AlertKind>, topic: &str, title: &str) -> Condition {
        Condition::new(kind, self.key.to_string(), topic, format!("{} {title}", self.key))
            .in_project(&self.key.project)
    }

    fn command(&self, name: &str) -> String {
        format!("fizz -p {} {name} {}", self.key.project, self.key.service)
    }

    fn time_in_state(&self, container: &ContainerRecord) -> Millis {
        Millis(self.now.0.saturating_sub(container.state_since.0))
    }

    /// Why the service will not become ready, unless that is because a user has killed a container, or because one is
    /// unhealthy, which is a problem of its own.
    fn stuck_reason(&self) -> Option<&str> {
        let reason = self.view.stuck.get(self.key)?.as_ref();
        let is_cause = |container: &ContainerRecord| container.describe_end() == reason;
        let is_killed = self.killed().any(is_cause);
        let is_unhealthy =
            self.live.iter().any(|it| it.state == ContainerState::Unhealthy && is_cause(it));
        (!is_killed && !is_unhealthy).then_some(reason)
    }

    fn failed_rollout(&self) -> Option<Condition> {
        let (version, reason) = self.record.rollout.last_failure.as_ref()?;
        // A rollback has repaired the service. It matters while the failed version is the last one that a user deployed.
        let (newest_key, newest) = self.view.state.revisions_of(&self.key.project).last()?;
        let is_wanted =
            newest.services.get(&self.key.service).is_some_and(|it| it.hash == *version);
        let title = match self.record.rollout.stage {
            _ if RolloutFailure::parse(reason) == RolloutFailure::Aborted => return None,
            Stage::Paused => "could not be updated, and its rollout is paused",
            Stage::RollingBack | Stage::Done
                if !is_wanted || self.now > newest.created + ROLLBACK_REPORTED =>
            {
                return None;
            }
            Stage::RollingBack | Stage::Done => "could not be updated, and was rolled back",
            // A user has resumed it.
            Stage::Progressing | Stage::Canary => return None,
        };
        let hint = format!(
            "see `fizz history {} --logs {}` and `{}`, then deploy a fix with `fizz up`",
            self.key.project,
            self.view.version_name(newest_key),
            self.command("explain")
        );
        Some(self.problem(AlertKind::RolloutFailed, "rollout", title).because(&**reason, hint))
    }
}
