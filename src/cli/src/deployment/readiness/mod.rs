//! The conditions for which commands wait, such as that all services are ready. A snapshot of the project decides them.
//!
//! A service's `intent` is its desired state: running, stopped or removed. It is `stuck` if it cannot reach that state
//! without the user's help. A *revision* is a version of a service's definition.

use std::collections::BTreeSet;

use fizz_model::WallTime;
use fizz_wire::{
    Container, ContainerState, OperationKind, RolloutStage, Service, ServiceIntent, ServiceMode,
};

use crate::containers::{self, operation};

/// How long a process without a health check must run to count as ready. A broken one usually ends earlier. This is
/// like `minReadySeconds` in Kubernetes.
const MIN_READY_MS: u64 = 1000;

/// The same for an adoption, which removes the containers that a rollback needs. A busy node can take seconds to notice
/// that a process has ended.
const ADOPTION_MIN_READY_MS: u64 = 10_000;

/// The number of restarts after which an adoption gives up on a container that has exited again. The delays before
/// these restarts add up to 25 seconds, in which a service that it needs can become ready.
const ADOPTION_RESTARTS_MAX: u32 = 8;

/// The state of a project at one time. It is empty if the project is not deployed.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// The time of the snapshot.
    pub(crate) taken_at: WallTime,
    /// Whether the project is deployed, which it also is while it is being removed.
    pub(crate) deployed: bool,
    /// The project's services.
    pub(crate) services: Vec<Service>,
    /// The project's containers, including those that have ended, but not those of dead nodes.
    pub(crate) containers: Vec<Container>,
    /// The project's containers on dead nodes. No condition waits for them, as they change only if their node returns.
    pub(crate) lost: Vec<Container>,
    /// The ids of containers that had ended before the watch began, and have not changed since.
    pub(crate) ended_before: BTreeSet<String>,
}

/// Whether a condition is met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ConditionStatus {
    /// It is not met yet.
    Waiting,
    /// It is met.
    Done,
    /// It can no longer be met.
    Failed {
        /// The name of the service that failed.
        service: String,
        /// Why the service failed.
        reason: String,
    },
}

/// The names of the services to which a command applies. An empty set means all services.
pub(crate) type ServiceFilter = BTreeSet<String>;

impl Snapshot {
    /// The services that a filter selects.
    pub(crate) fn services<'a>(
        &'a self,
        filter: &'a ServiceFilter,
    ) -> impl Iterator<Item = &'a Service> {
        self.services
            .iter()
            .filter(move |service| filter.is_empty() || filter.contains(&service.name))
    }

    /// Whether a service's rollout is in progress and would be rolled back after a failure.
    pub(crate) fn may_roll_back(&self, service: &str) -> bool {
        self.services.iter().filter(|known| known.name == service).any(|service| {
            match service.stage {
                RolloutStage::Progressing | RolloutStage::Canary => service.previous.is_some(),
                RolloutStage::RollingBack => true,
                RolloutStage::Done | RolloutStage::Paused | RolloutStage::Other(_) => false,
            }
        })
    }

    /// The failing containers of a service and of its init containers.
    pub(crate) fn failing_containers<'a>(
        &'a self,
        service: &'a str,
    ) -> impl Iterator<Item = &'a Container> {
        let belongs_to_service = move |container: &&Container| {
            !container.one_off && containers::belongs_to(container, |name| name == service)
        };
        self.containers.iter().filter(belongs_to_service).filter(|container| {
            matches!(container.state, ContainerState::Failed | ContainerState::Unhealthy)
                || container.exit_code.is_some_and(|code| code != 0)
        })
    }

    /// How to read the log of a failed init container that keeps a service from starting. Empty if there is none.
    pub(crate) fn init_hint(&self, service: &str) -> String {
        let failed = self
            .failing_containers(service)
            .find(|container| containers::init_container_service(container).is_some());
        let hint = |container: &Container| {
            format!(
                "\n  hint: `fizz logs {} -p {}` shows the full output of this `pre_start` step",
                container.service, container.project
            )
        };
        failed.map(hint).unwrap_or_default()
    }

    /// The containers of a service, without those of `fizz run`.
    fn containers_of<'a>(&'a self, service: &'a str) -> impl Iterator<Item = &'a Container> {
        self.containers
            .iter()
            .filter(move |container| container.service == service && !container.one_off)
    }
}

/// Every container of the selected services was started, and those of older revisions have ended.
#[must_use]
pub(crate) fn started(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let mut waiting = snapshot
        .services(filter)
        .filter(|service| service.intent == ServiceIntent::Run && !is_started(snapshot, service));
    status(&mut waiting)
}

/// All selected services are ready. The nodes decide this, as only they know whether they restart a failed container.
#[must_use]
pub(crate) fn ready(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    status(
        &mut snapshot
            .services(filter)
            .filter(|service| service.intent == ServiceIntent::Run && !service.ready),
    )
}

/// All selected services are ready, and their containers without a health check have run for [`MIN_READY_MS`].
#[must_use]
pub(crate) fn ready_and_stable(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    ready_for(snapshot, filter, MIN_READY_MS)
}

/// All selected services are ready, and their containers without a health check have run for
/// [`ADOPTION_MIN_READY_MS`]. A container that keeps exiting fails the condition, as the project is down until the
/// adoption is rolled back.
#[must_use]
pub(crate) fn adopted(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let crash_loop =
        snapshot.services(filter).filter(|service| !service.ready).find_map(|service| {
            let container = snapshot.containers_of(&service.name).find(|container| {
                is_current(service, container)
                    && !containers::is_running(container)
                    && ADOPTION_RESTARTS_MAX <= container.restarts
            })?;
            let Container { name, restarts, .. } = container;
            let reason = format!("{name} keeps exiting, and was restarted {restarts} times");
            Some(ConditionStatus::Failed { service: service.name.clone(), reason })
        });
    crash_loop.unwrap_or_else(|| ready_for(snapshot, filter, ADOPTION_MIN_READY_MS))
}

fn ready_for(snapshot: &Snapshot, filter: &ServiceFilter, min_ready_ms: u64) -> ConditionStatus {
    let is_just_started = |container: &Container| {
        container.state == ContainerState::Running
            && !container.one_off
            && snapshot.taken_at.0.abs_diff(container.since_ms) < min_ready_ms
    };
    let has_just_started = snapshot
        .services(filter)
        .any(|service| snapshot.containers_of(&service.name).any(is_just_started));
    let has_just_failed = snapshot.services(filter).any(|service| lacks_replica(snapshot, service));
    let status = ready(snapshot, filter);
    if status == ConditionStatus::Done && (has_just_started || has_just_failed) {
        ConditionStatus::Waiting
    } else {
        status
    }
}

/// Whether a replica of a long-running service is failing or between two runs. The service may still be reported as
/// ready, because its containers are read after it.
fn lacks_replica(snapshot: &Snapshot, service: &Service) -> bool {
    let is_working = |container: &&Container| match container.state {
        ContainerState::Running | ContainerState::Healthy | ContainerState::Other(_) => true,
        ContainerState::Stopped => {
            container.exit_code.is_none_or(|code| code == 0)
                && operation::from_container(container).is_none()
        }
        ContainerState::Pending | ContainerState::Unhealthy | ContainerState::Failed => false,
    };
    let (working, others): (Vec<&Container>, Vec<&Container>) = snapshot
        .containers_of(&service.name)
        .filter(|container| is_current(service, container))
        .partition(is_working);
    service.intent == ServiceIntent::Run
        && service.cron.is_none()
        && matches!(service.mode, ServiceMode::Replicated | ServiceMode::Global)
        && !others.is_empty()
        && !has_enough(service, working.len())
}

/// All containers of the selected services were created, whether they run or not.
#[must_use]
pub(crate) fn created(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let mut waiting = snapshot.services(filter).filter(|service| {
        let created_containers = snapshot
            .containers_of(&service.name)
            .filter(|container| is_current(service, container) && container.runtime_id.is_some());
        service.intent != ServiceIntent::Remove
            && !service.ready
            && !has_enough(service, created_containers.count())
    });
    status(&mut waiting)
}

/// No container of the selected services runs or is being started or stopped, and none of their init containers.
#[must_use]
pub(crate) fn stopped(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let is_starting_or_stopping = |container: &Container| {
        operation::from_container(container).is_some_and(|operation| {
            matches!(operation.kind, OperationKind::Starting | OperationKind::Stopping)
        })
    };
    let is_active = |container: &Container| {
        let is_selected = |service: &str| filter.is_empty() || filter.contains(service);
        containers::belongs_to(container, is_selected)
            && !container.one_off
            && (containers::is_running(container) || is_starting_or_stopping(container))
    };
    if snapshot.containers.iter().any(is_active) {
        ConditionStatus::Waiting
    } else {
        ConditionStatus::Done
    }
}

/// The selected services and their containers were removed, and without a filter also all networks and volumes.
#[must_use]
pub(crate) fn removed(snapshot: &Snapshot, filter: &ServiceFilter) -> ConditionStatus {
    let is_selected = |name: &String| filter.is_empty() || filter.contains(name);
    let is_left = snapshot.services.iter().any(|service| is_selected(&service.name))
        || snapshot
            .containers
            .iter()
            .any(|container| is_selected(&container.service) && !container.one_off);
    // A project stays deployed until its networks and volumes are removed.
    if is_left || (filter.is_empty() && snapshot.deployed) {
        ConditionStatus::Waiting
    } else {
        ConditionStatus::Done
    }
}

/// Whether all replicas of a service were started, and no container of an older revision runs.
fn is_started(snapshot: &Snapshot, service: &Service) -> bool {
    if service.ready {
        return true;
    }
    let is_current_container = |container: &&Container| is_current(service, container);
    let started_containers = snapshot
        .containers_of(&service.name)
        .filter(is_current_container)
        .filter(|container| has_run(container) && !snapshot.ended_before.contains(&container.id));
    let mut old_containers =
        snapshot.containers_of(&service.name).filter(|container| !is_current_container(container));
    has_enough(service, started_containers.count()) && !old_containers.any(containers::is_running)
}

/// Whether a container's process was started in its last run. If it could
/// not be started, the container has failed without an exit code.
fn has_run(container: &Container) -> bool {
    match container.state {
        ContainerState::Pending => false,
        ContainerState::Failed => container.exit_code.is_some(),
        ContainerState::Running
        | ContainerState::Healthy
        | ContainerState::Unhealthy
        | ContainerState::Stopped
        | ContainerState::Other(_) => true,
    }
}

/// Whether a container has the current revision and image of its service.
fn is_current(service: &Service, container: &Container) -> bool {
    container.revision == service.revision && !container.outdated
}

/// Whether `count` containers are enough for a service.
fn has_enough(service: &Service, count: usize) -> bool {
    u32::try_from(count).is_ok_and(|count| count >= service.replicas)
}

/// The status of a condition that the services in `waiting` do not meet yet: done if there are none, failed if one of
/// them is stuck. Among several stuck services, it prefers to name one that depends on no other stuck service.
fn status(waiting: &mut dyn Iterator<Item = &Service>) -> ConditionStatus {
    let waiting: Vec<&Service> = waiting.collect();
    let stuck = || waiting.iter().filter_map(|service| Some((*service, service.stuck.as_ref()?)));
    let waits_for_another = |service: &Service| {
        let dependencies = service.definition.get("depends_on");
        stuck().any(|(other, _)| dependencies.is_some_and(|list| list.get(&other.name).is_some()))
    };
    let cause = stuck().find(|(service, _)| !waits_for_another(service)).or_else(|| stuck().next());
    match cause {
        Some((service, reason)) => {
            ConditionStatus::Failed { service: service.name.clone(), reason: reason.clone() }
        }
        None if waiting.is_empty() => ConditionStatus::Done,
        None => ConditionStatus::Waiting,
    }
}

/// Services of a test.
#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::containers::tests::container;
    use serde_json::{Value, json};

    /// A service with the given fields in addition to the required ones.
    pub(crate) fn service(name: &str, fields: Value) -> Service {
        let mut service = json!({
            "project": "shop", "name": name, "intent": "run", "image": "x", "mode": "replicated",
            "replicas": 1, "running": 0, "healthy": 0, "ready": false, "revision": "r1",
            "definition": {},
        });
        service.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        serde_json::from_value(service).unwrap()
    }

    fn snapshot(services: Vec<Service>, containers: Vec<Container>) -> Snapshot {
        Snapshot { deployed: true, services, containers, ..Snapshot::default() }
    }

    #[test]
    fn a_service_is_started_when_all_its_replicas_were_and_the_old_ones_have_ended() {
        let two_replicas = || vec![service("web", json!({"replicas": 2}))];
        let running = container("web", 1, "running", json!({}));
        let all = ServiceFilter::new();
        assert_eq!(
            started(&snapshot(two_replicas(), vec![running.clone()]), &all),
            ConditionStatus::Waiting
        );
        let ended = container("web", 2, "stopped", json!({"exit_code": 0}));
        assert_eq!(
            started(&snapshot(two_replicas(), vec![running.clone(), ended.clone()]), &all),
            ConditionStatus::Done
        );
        let old = container("web", 3, "running", json!({"revision": "r0"}));
        assert_eq!(
            started(&snapshot(two_replicas(), vec![running, ended, old]), &all),
            ConditionStatus::Waiting
        );
    }

    #[test]
    fn the_service_that_failed_is_named_and_not_one_that_waits_for_it() {
        let waits = json!({"stuck": "waits for web", "definition": {"depends_on": {"web": {}}}});
        let services = vec![service("db", waits), service("web", json!({"stuck": "ended"}))];
        let failed = ConditionStatus::Failed { service: "web".into(), reason: "ended".into() };
        assert_eq!(ready(&snapshot(services, vec![]), &ServiceFilter::new()), failed);
    }

    #[test]
    fn a_container_of_an_older_build_does_not_count_as_the_new_one() {
        let web = || vec![service("web", json!({}))];
        let outdated = json!({"outdated": true, "runtime_id": "x"});
        let old = container("web", 1, "running", outdated.clone());
        let pending = container("web", 1, "pending", json!({}));
        let all = ServiceFilter::new();
        let both = snapshot(web(), vec![old.clone(), pending]);
        assert_eq!(started(&both, &all), ConditionStatus::Waiting);
        assert_eq!(created(&both, &all), ConditionStatus::Waiting);
        let new = container("web", 1, "running", json!({"runtime_id": "y"}));
        assert_eq!(
            started(&snapshot(web(), vec![old, new.clone()]), &all),
            ConditionStatus::Waiting
        );
        assert_eq!(started(&snapshot(web(), vec![new]), &all), ConditionStatus::Done);
        let failed = container("web", 1, "failed", outdated);
        assert_eq!(ready(&snapshot(web(), vec![failed]), &all), ConditionStatus::Waiting);
    }

    #[test]
    fn a_container_that_ended_before_the_command_was_not_started_by_it() {
        let ended = container("web", 1, "stopped", json!({"exit_code": 143}));
        let mut snapshot = snapshot(vec![service("web", json!({}))], vec![ended]);
        assert_eq!(started(&snapshot, &ServiceFilter::new()), ConditionStatus::Done);
        snapshot.ended_before.insert("web1".into());
        assert_eq!(started(&snapshot, &ServiceFilter::new()), ConditionStatus::Waiting);
    }

    #[test]
    fn a_container_that_cannot_start_fails_the_condition() {
        let reason = "shop-web-1: nosuchprogram: executable file not found in $PATH";
        let stuck = || vec![service("web", json!({"stuck": reason}))];
        let failed = container("web", 1, "failed", json!({}));
        let status = ConditionStatus::Failed { service: "web".into(), reason: reason.into() };
        assert_eq!(
            started(&snapshot(stuck(), vec![failed.clone()]), &ServiceFilter::new()),
            status
        );
        let not_stuck = vec![service("web", json!({}))];
        assert_eq!(
            started(&snapshot(not_stuck, vec![failed]), &ServiceFilter::new()),
            ConditionStatus::Waiting
        );
        let crashed = container("web", 1, "failed", json!({"exit_code": 1}));
        assert_eq!(
            started(&snapshot(stuck(), vec![crashed]), &ServiceFilter::new()),
            ConditionStatus::Done
        );
    }

    #[test]
    fn only_the_wanted_services_are_waited_for() {
        let services =
            vec![service("a", json!({"ready": true})), service("b", json!({"stuck": "x"}))];
        let filter = ServiceFilter::from(["a".to_owned()]);
        assert_eq!(ready(&snapshot(services.clone(), vec![]), &filter), ConditionStatus::Done);
        let failed = ConditionStatus::Failed { service: "b".into(), reason: "x".into() };
        assert_eq!(ready(&snapshot(services, vec![]), &ServiceFilter::new()), failed);
    }

    #[test]
    fn a_container_without_a_health_check_is_settled_after_a_moment() {
        let started_at_5000 = |state: &str| container("web", 1, state, json!({"since_ms": 5000}));
        let snapshot_at = |ms: u64, container: Container| Snapshot {
            taken_at: WallTime(ms),
            ..snapshot(vec![service("web", json!({"ready": true}))], vec![container])
        };
        let all = ServiceFilter::new();
        assert_eq!(
            ready_and_stable(&snapshot_at(5900, started_at_5000("running")), &all),
            ConditionStatus::Waiting
        );
        assert_eq!(
            ready_and_stable(&snapshot_at(6000, started_at_5000("running")), &all),
            ConditionStatus::Done
        );
        assert_eq!(
            ready_and_stable(&snapshot_at(5001, started_at_5000("healthy")), &all),
            ConditionStatus::Done
        );
        assert_eq!(
            ready_and_stable(&snapshot_at(5001, started_at_5000("stopped")), &all),
            ConditionStatus::Done
        );
        let adopted_at = |ms, state| adopted(&snapshot_at(ms, started_at_5000(state)), &all);
        assert_eq!(adopted_at(14_900, "running"), ConditionStatus::Waiting);
        assert_eq!(adopted_at(15_000, "running"), ConditionStatus::Done);
        assert_eq!(adopted_at(5001, "healthy"), ConditionStatus::Done);
    }

    #[test]
    fn a_service_whose_container_has_ended_since_it_was_ready_is_not_stable() {
        let statuses = |service_fields: Value, containers: Vec<Container>| {
            let snapshot = snapshot(vec![service("web", service_fields)], containers);
            [ready_and_stable, adopted].map(|condition| condition(&snapshot, &ServiceFilter::new()))
        };
        let done = [ConditionStatus::Done, ConditionStatus::Done];
        for (state, fields) in [
            ("failed", json!({"exit_code": 1})),
            ("stopped", json!({"exit_code": 143})),
            ("stopped", json!({"exit_code": 0, "doing": "restarting in 800ms"})),
            ("pending", json!({})),
            ("unhealthy", json!({})),
        ] {
            let ended = container("web", 1, state, fields);
            let waiting = [ConditionStatus::Waiting, ConditionStatus::Waiting];
            assert_eq!(statuses(json!({"ready": true}), vec![ended.clone()]), waiting, "{state}");
            let replaced = vec![ended.clone(), container("web", 2, "healthy", json!({}))];
            assert_eq!(statuses(json!({"ready": true}), replaced), done, "{state}");
            let job = json!({"ready": true, "mode": "replicated-job"});
            assert_eq!(statuses(job, vec![ended]), done, "{state}");
        }
    }

    #[test]
    fn an_adoption_gives_up_on_a_container_that_keeps_exiting() {
        let status = |state: &str, fields: Value| {
            let containers = vec![container("web", 1, state, fields)];
            adopted(&snapshot(vec![service("web", json!({}))], containers), &ServiceFilter::new())
        };
        assert_eq!(status("failed", json!({"restarts": 7})), ConditionStatus::Waiting);
        assert_eq!(status("running", json!({"restarts": 8})), ConditionStatus::Waiting);
        let old = json!({"restarts": 8, "revision": "r0"});
        assert_eq!(status("failed", old), ConditionStatus::Waiting);
        let reason = "shop-web-1 keeps exiting, and was restarted 8 times".into();
        let failed = ConditionStatus::Failed { service: "web".into(), reason };
        assert_eq!(status("failed", json!({"restarts": 8})), failed);
        assert_eq!(status("stopped", json!({"restarts": 8})), failed);
    }

    #[test]
    fn a_failed_container_fails_the_condition_only_if_its_service_is_stuck() {
        let all = ServiceFilter::new();
        // Only the container's node knows whether it will restart the container.
        let failed = container("web", 1, "failed", json!({"exit_code": 2, "reason": "no luck"}));
        let snapshot = |fields| snapshot(vec![service("web", fields)], vec![failed.clone()]);
        assert_eq!(ready(&snapshot(json!({})), &all), ConditionStatus::Waiting);
        let reason = "shop-web-1: no luck";
        let status = ConditionStatus::Failed { service: "web".into(), reason: reason.into() };
        assert_eq!(ready(&snapshot(json!({"stuck": reason})), &all), status);
    }

    #[test]
    fn create_ends_for_a_service_that_is_stuck_or_needs_no_container() {
        let all = ServiceFilter::new();
        let stopped = |fields: Value| {
            let mut web = service("web", fields);
            web.intent = "stop".into();
            snapshot(vec![web], vec![])
        };
        assert_eq!(created(&stopped(json!({})), &all), ConditionStatus::Waiting);
        assert_eq!(created(&stopped(json!({"ready": true})), &all), ConditionStatus::Done);
        let failed = ConditionStatus::Failed { service: "web".into(), reason: "no place".into() };
        assert_eq!(created(&stopped(json!({"stuck": "no place"})), &all), failed);
    }

    #[test]
    fn the_log_of_a_failed_init_container_explains_its_service() {
        let failed = json!({"labels": {"fizz.init-of": "web"}, "exit_code": 3});
        let failed = container("web-pre_start-0", 1, "failed", failed);
        let other = container("db", 1, "failed", json!({}));
        let snapshot = snapshot(vec![service("web", json!({}))], vec![failed, other]);
        let failing_services: Vec<&str> = snapshot
            .failing_containers("web")
            .map(|container| container.service.as_str())
            .collect();
        assert_eq!(failing_services, ["web-pre_start-0"]);
        assert!(snapshot.init_hint("web").contains("`fizz logs web-pre_start-0 -p shop`"));
        assert_eq!(snapshot.init_hint("db"), "");
    }

    #[test]
    fn stopped_services_are_not_removed_services() {
        let all = ServiceFilter::new();
        let stopped_project =
            snapshot(vec![service("a", json!({}))], vec![container("a", 1, "stopped", json!({}))]);
        assert_eq!(stopped(&stopped_project, &all), ConditionStatus::Done);
        assert_eq!(removed(&stopped_project, &all), ConditionStatus::Waiting);
        assert_eq!(removed(&Snapshot::default(), &all), ConditionStatus::Done);
        assert_eq!(removed(&snapshot(vec![], vec![]), &all), ConditionStatus::Waiting);
        assert_eq!(
            removed(&snapshot(vec![], vec![]), &ServiceFilter::from(["a".to_owned()])),
            ConditionStatus::Done
        );
        let stopping = container("a", 1, "running", json!({"doing": "stopping"}));
        assert_eq!(stopped(&snapshot(vec![], vec![stopping]), &all), ConditionStatus::Waiting);
        let starting = container("a", 1, "pending", json!({"doing": "starting"}));
        assert_eq!(stopped(&snapshot(vec![], vec![starting]), &all), ConditionStatus::Waiting);
        let init_labels = json!({"labels": {"fizz.init-of": "a"}});
        let with_init_container =
            snapshot(vec![], vec![container("a-pre_start-0", 1, "running", init_labels)]);
        for (service, status) in [("a", ConditionStatus::Waiting), ("b", ConditionStatus::Done)] {
            assert_eq!(
                stopped(&with_init_container, &ServiceFilter::from([service.to_owned()])),
                status
            );
        }
    }
}
