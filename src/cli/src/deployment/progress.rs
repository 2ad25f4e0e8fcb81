//! The progress of rollouts as text, and their results for commands that wait for them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
};

use fizz_compose::init;
use fizz_io::lock;
use fizz_wire::{Plan, PlannedAction, RolloutStage, Service, ServiceIntent};

use super::readiness::{ConditionStatus, ServiceFilter, Snapshot};
use crate::{invocation::Invocation, output::progress_row::Severity, projects::history};

/// The progress of a service's rollout, like `2/10 updated, 1 failing`.
#[must_use]
pub(crate) fn status(service: &Service) -> (String, Severity) {
    let failure_suffix =
        service.failed.as_ref().map(|change| format!(": {}", change.why)).unwrap_or_default();
    let replicas = replicas_text(service);
    match service.stage {
        RolloutStage::Paused => {
            (format!("Paused at {replicas}{failure_suffix}"), Severity::Warning)
        }
        RolloutStage::RollingBack => {
            (format!("Rolling back, {replicas}{failure_suffix}"), Severity::Warning)
        }
        RolloutStage::Canary => (format!("{replicas}, canary"), severity(service)),
        RolloutStage::Done if service.failed.is_some() => {
            (format!("Rolled back{failure_suffix}"), Severity::Failed)
        }
        RolloutStage::Done => (replicas, Severity::Done),
        RolloutStage::Progressing | RolloutStage::Other(_) => (replicas, severity(service)),
    }
}

fn severity(service: &Service) -> Severity {
    match service.failing {
        0 if service.updated >= service.replicas => Severity::Done,
        0 => Severity::Working,
        _ => Severity::Warning,
    }
}

/// How many replicas of a service have the wanted revision and are healthy, and how many are failing.
#[must_use]
pub(crate) fn replicas_text(service: &Service) -> String {
    let word = match (&service.stage, &service.previous) {
        (RolloutStage::RollingBack, _) => "healthy",
        (RolloutStage::Done, _) | (_, Some(_)) => "updated",
        (_, None) => "up",
    };
    let ready_replicas = if service.mode.is_global() {
        service.updated.to_string()
    } else {
        format!("{}/{}", service.updated, service.replicas)
    };
    match service.failing {
        0 => format!("{ready_replicas} {word}"),
        failing => format!("{ready_replicas} {word}, {failing} failing"),
    }
}

/// Whether the rollout of a service has its own row: it is in progress and changes several replicas.
#[must_use]
pub(crate) fn has_rollout_row(service: &Service) -> bool {
    let has_several_replicas = service.replicas > 1 || service.mode.is_global();
    let is_in_progress = match service.stage {
        RolloutStage::Canary | RolloutStage::Paused | RolloutStage::RollingBack => true,
        RolloutStage::Progressing => {
            service.previous.is_some() || service.updated < service.replicas
        }
        RolloutStage::Done | RolloutStage::Other(_) => false,
    };
    has_several_replicas && is_in_progress && service.intent == ServiceIntent::Run
}

/// Decides when a command has waited long enough for rollouts.
#[derive(Debug, Default)]
pub(crate) struct RolloutWait {
    /// The services whose last rollout had failed before the command began.
    failed_before: BTreeSet<String>,
    /// The revisions to which the services were changing when the command first saw them.
    first_revisions: Mutex<BTreeMap<String, String>>,
    /// Whether to wait until the rollouts are complete, and not only until the new containers run.
    pub(crate) until_complete: bool,
}

impl RolloutWait {
    /// Waits for rollouts that are in progress or begin later. `before` has the services as they are now.
    #[must_use]
    pub(crate) fn from(before: &[Service]) -> Self {
        let failed = before
            .iter()
            .filter(|service| service.failed.is_some() && service.stage == RolloutStage::Done);
        Self {
            failed_before: failed.map(|service| service.name.clone()).collect(),
            ..Self::default()
        }
    }

    /// From now on, a failed rollout of a service that this plan changes counts as a failure.
    pub(crate) fn expect_changes(&mut self, plan: &Plan) {
        let changed = plan.services.iter().filter(|plan| is_change(&plan.action));
        for service in changed {
            self.failed_before.remove(&service.service);
        }
    }

    /// Whether the wait is over. `condition` decides it for services whose rollouts have not failed.
    pub(crate) fn check(
        &self,
        snapshot: &Snapshot,
        filter: &ServiceFilter,
        condition: impl Fn(&Snapshot, &ServiceFilter) -> ConditionStatus,
    ) -> ConditionStatus {
        let running_services =
            || snapshot.services(filter).filter(|service| service.intent == ServiceIntent::Run);
        let statuses: Vec<ConditionStatus> =
            running_services().map(|service| self.check_service(service)).collect();
        let failed =
            statuses.iter().find(|status| matches!(status, ConditionStatus::Failed { .. }));
        if let Some(failed) = failed {
            return failed.clone();
        }
        if statuses.contains(&ConditionStatus::Waiting) {
            // If another service can no longer get ready, the wait fails, as the remaining changes may depend on it.
            let finished = running_services()
                .zip(&statuses)
                .filter(|(_, status)| **status == ConditionStatus::Done);
            let finished_services: ServiceFilter =
                finished.map(|(service, _)| service.name.clone()).collect();
            let failure =
                (!finished_services.is_empty()).then(|| condition(snapshot, &finished_services));
            let failure =
                failure.filter(|failure| matches!(failure, ConditionStatus::Failed { .. }));
            return failure.unwrap_or(ConditionStatus::Waiting);
        }
        // Services whose canaries wait to be promoted by the user count as done.
        let other_services =
            snapshot.services(filter).filter(|service| !canaries_are_updated(service));
        let other_services: ServiceFilter =
            other_services.map(|service| service.name.clone()).collect();
        let has_canaries = snapshot.services(filter).any(canaries_are_updated);
        match (has_canaries, other_services.is_empty()) {
            (false, _) => condition(snapshot, filter),
            (true, true) => ConditionStatus::Done,
            (true, false) => condition(snapshot, &other_services),
        }
    }

    /// The status of one service's rollout.
    fn check_service(&self, service: &Service) -> ConditionStatus {
        let failed =
            |reason: String| ConditionStatus::Failed { service: service.name.clone(), reason };
        let failure_suffix = service.failed.as_ref().map(|change| format!(": {}", change.why));
        match (&service.stage, failure_suffix) {
            (RolloutStage::Paused, failure_suffix) => {
                return failed(format!(
                    "its update is paused at {}{}",
                    replicas_text(service),
                    failure_suffix.unwrap_or_default()
                ));
            }
            (RolloutStage::Done, Some(failure_suffix))
                if !self.failed_before.contains(&service.name) =>
            {
                return failed(format!("its update failed and was rolled back{failure_suffix}"));
            }
            (RolloutStage::RollingBack, _) => return ConditionStatus::Waiting,
            _ => {}
        }
        // An init container is rolled back with its service, which reports the reason.
        if init::service_of(&service.name).is_none() && !self.has_first_revision(service) {
            return failed("this change was superseded by a newer one".into());
        }
        let is_incomplete =
            service.stage == RolloutStage::Progressing && service.previous.is_some();
        ConditionStatus::waiting_if(self.until_complete && is_incomplete)
    }

    /// Whether a service still changes to the revision that the command saw first.
    fn has_first_revision(&self, service: &Service) -> bool {
        let mut revisions = lock(&self.first_revisions);
        let revision = revisions.entry(service.name.clone());
        *revision.or_insert_with(|| service.revision.clone()) == service.revision
    }
}

/// Whether a plan's action makes new containers.
#[must_use]
pub(crate) fn is_change(action: &PlannedAction) -> bool {
    matches!(action, PlannedAction::Create | PlannedAction::Replace)
}

/// Whether all canaries of a service are updated, so that the user can promote them.
fn canaries_are_updated(service: &Service) -> bool {
    let canaries = service.canaries.unwrap_or(service.replicas).min(service.replicas);
    service.intent == ServiceIntent::Run
        && service.stage == RolloutStage::Canary
        && service.updated >= canaries
}

/// One text for each service whose canaries wait until the user promotes them.
#[must_use]
pub(crate) fn canary_hints(snapshot: &Snapshot, filter: &ServiceFilter) -> Vec<String> {
    let canaries = snapshot.services(filter).filter(|service| canaries_are_updated(service));
    canaries.map(canary_hint).collect()
}

fn canary_hint(service: &Service) -> String {
    format!(
        "Service {0} is waiting for its canaries to be promoted, {1}.\n  Run `fizz rollout promote {0}` to update \
         the other replicas, or `fizz rollout abort {0}` to roll back.",
        service.name,
        replicas_text(service)
    )
}

/// Warns of paused containers, which a start does not resume. They are no error, as copies of data pause them, too.
pub(crate) fn warn_of_pauses(invocation: &Invocation, snapshot: &Snapshot, filter: &ServiceFilter) {
    for Service { project, name, .. } in snapshot.services(filter) {
        if snapshot.containers.iter().any(|it| it.paused && it.service == *name) {
            invocation.output.warn(&format!(
                "service {name} is paused; unless Fizz is copying its data, resume it with `fizz unpause {name} -p {project}`"
            ));
        }
    }
}

/// What a service runs after its rollout has failed, and what the user can do. The lines follow the reason.
pub(crate) async fn failure_details(
    invocation: &Invocation,
    project: &str,
    service: &Service,
) -> String {
    let name = &service.name;
    match service.stage {
        RolloutStage::Paused => format!(
            "\n  hint: run `fizz rollout resume {name} -p {project}` to continue, or `fizz rollout abort {name} -p \
             {project}` to roll back"
        ),
        RolloutStage::Done if service.failed.is_some() => {
            // Without the history, the text has no version number, but is still useful.
            let versions = history::list_revisions(invocation, project).await.unwrap_or_default();
            let current = match history::current_version_name(&versions, name) {
                Some(version) => format!("version {version} is running again"),
                None => "the previous version is running again".into(),
            };
            format!(
                "\n  now: {current}, {} of {} replicas healthy{}\n  hint: `fizz history {name} -p {project}` shows its \
                 versions",
                service.healthy,
                service.replicas,
                nodes_suffix(service)
            )
        }
        RolloutStage::Done
        | RolloutStage::Progressing
        | RolloutStage::Canary
        | RolloutStage::RollingBack
        | RolloutStage::Other(_) => String::new(),
    }
}

/// The nodes of a service's containers, like ` on one (2), two`.
fn nodes_suffix(service: &Service) -> String {
    let nodes: Vec<String> = service
        .nodes
        .iter()
        .map(|node| match node.containers {
            1 => node.name.clone(),
            count => format!("{} ({count})", node.name),
        })
        .collect();
    if nodes.is_empty() { String::new() } else { format!(" on {}", nodes.join(", ")) }
}

/// The nodes of a service's containers, like `one (2), two`.
#[must_use]
pub(crate) fn nodes_text(service: &Service) -> String {
    nodes_suffix(service).trim_start_matches(" on ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::{
        super::readiness::{self, tests::service},
        *,
    };
    use fizz_wire::ServicePlan;
    use serde_json::{Value, json};

    /// The service `web` during a rollout, with the given fields.
    fn web(fields: Value) -> Service {
        let mut all_fields =
            json!({"replicas": 10, "stage": "going", "previous": "r0", "updated": 2});
        all_fields.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        service("web", all_fields)
    }

    fn snapshot(services: Vec<Service>) -> Snapshot {
        Snapshot { deployed: true, services, ..Snapshot::default() }
    }

    fn status_of(waiting: &RolloutWait, service: Service) -> ConditionStatus {
        waiting.check(&snapshot(vec![service]), &ServiceFilter::new(), |_, _| ConditionStatus::Done)
    }

    fn failed(reason: &str) -> ConditionStatus {
        ConditionStatus::Failed { service: "web".into(), reason: reason.into() }
    }

    fn failed_change() -> Value {
        json!({"revision": "r1", "why": "shop-web-1: no"})
    }

    #[test]
    fn a_rollout_has_its_progress_as_text() {
        let text = |more| status(&web(more)).0;
        assert_eq!(text(json!({})), "2/10 updated");
        assert_eq!(text(json!({"failing": 1})), "2/10 updated, 1 failing");
        assert_eq!(text(json!({"previous": null})), "2/10 up");
        assert_eq!(text(json!({"mode": "global"})), "2 updated");
        assert_eq!(text(json!({"stage": "canary"})), "2/10 updated, canary");
        assert_eq!(text(json!({"stage": "returning"})), "Rolling back, 2/10 healthy");
        let paused = json!({"stage": "paused", "failed": failed_change()});
        assert_eq!(text(paused), "Paused at 2/10 updated: shop-web-1: no");
        assert_eq!(text(json!({"stage": "done", "updated": 10})), "10/10 updated");
        assert_eq!(
            text(json!({"stage": "done", "failed": failed_change()})),
            "Rolled back: shop-web-1: no"
        );
    }

    #[test]
    fn a_rollout_of_one_replica_has_no_row() {
        assert!(has_rollout_row(&web(json!({}))));
        assert!(!has_rollout_row(&web(json!({"replicas": 1}))));
        assert!(!has_rollout_row(&web(json!({"stage": "done"}))));
        assert!(!has_rollout_row(&web(json!({"previous": null, "updated": 10}))));
    }

    #[test]
    fn a_rollout_that_was_rolled_back_or_paused_fails_the_wait() {
        let waiting = RolloutWait::default();
        let rolled_back = json!({"stage": "returning", "failed": failed_change()});
        assert_eq!(status_of(&waiting, web(rolled_back)), ConditionStatus::Waiting);
        let rolled_back = json!({"stage": "done", "failed": failed_change()});
        let reason = "its update failed and was rolled back: shop-web-1: no";
        assert_eq!(status_of(&waiting, web(rolled_back)), failed(reason));
        let paused = json!({"stage": "paused", "failed": failed_change()});
        let reason = "its update is paused at 2/10 updated: shop-web-1: no";
        assert_eq!(status_of(&waiting, web(paused)), failed(reason));
    }

    fn plan_with(action: &str) -> Plan {
        Plan {
            services: vec![ServicePlan {
                service: "web".into(),
                action: action.into(),
                ..ServicePlan::default()
            }],
            ..Plan::default()
        }
    }

    #[test]
    fn an_earlier_failure_counts_only_after_a_new_rollout() {
        let service = || web(json!({"stage": "done", "failed": failed_change()}));
        let mut waiting = RolloutWait::from(&[service()]);
        assert_eq!(status_of(&waiting, service()), ConditionStatus::Done);
        waiting.expect_changes(&plan_with("keep"));
        assert_eq!(status_of(&waiting, service()), ConditionStatus::Done);
        waiting.expect_changes(&plan_with("replace"));
        assert!(matches!(status_of(&waiting, service()), ConditionStatus::Failed { .. }));
    }

    #[test]
    fn a_job_that_cannot_succeed_fails_the_wait_for_its_dependents() {
        let waiting = RolloutWait { until_complete: true, ..RolloutWait::default() };
        let with_job = |job: Value| snapshot(vec![web(json!({})), service("migrate", job)]);
        let check =
            |snapshot: &Snapshot| waiting.check(snapshot, &ServiceFilter::new(), readiness::ready);
        assert_eq!(check(&with_job(json!({"ready": true}))), ConditionStatus::Waiting);
        assert_eq!(check(&with_job(json!({}))), ConditionStatus::Waiting);
        let failed = ConditionStatus::Failed { service: "migrate".into(), reason: "no".into() };
        assert_eq!(check(&with_job(json!({"stuck": "no"}))), failed);
    }

    #[test]
    fn the_wait_lasts_until_rollouts_are_complete_only_if_requested() {
        let mut waiting = RolloutWait::default();
        assert_eq!(status_of(&waiting, web(json!({}))), ConditionStatus::Done);
        waiting.until_complete = true;
        assert_eq!(status_of(&waiting, web(json!({}))), ConditionStatus::Waiting);
        assert_eq!(status_of(&waiting, web(json!({"previous": null}))), ConditionStatus::Done);
        assert_eq!(status_of(&waiting, web(json!({"stage": "done"}))), ConditionStatus::Done);
    }

    #[test]
    fn a_wait_fails_if_the_rollout_was_replaced_or_aborted() {
        let waiting = RolloutWait::default();
        assert_eq!(status_of(&waiting, web(json!({}))), ConditionStatus::Done);
        let aborted = json!({"stage": "returning", "revision": "r0"});
        assert_eq!(status_of(&waiting, web(aborted)), ConditionStatus::Waiting);
        let replaced = status_of(&waiting, web(json!({"stage": "done", "revision": "r0"})));
        assert_eq!(replaced, failed("this change was superseded by a newer one"));
        let init_container =
            |revision: &str| service("web-pre_start-0", json!({"revision": revision}));
        assert_eq!(status_of(&waiting, init_container("r2")), ConditionStatus::Done);
        assert_eq!(status_of(&waiting, init_container("r1")), ConditionStatus::Done);
    }

    #[test]
    fn the_wait_ends_once_the_canaries_are_updated() {
        let canary = |updated: u32| {
            let fields = json!({"stage": "canary", "canaries": 2, "updated": updated});
            snapshot(vec![web(fields), service("db", json!({}))])
        };
        let waiting = RolloutWait::default();
        let all = ServiceFilter::new();
        let condition = |_: &Snapshot, filter: &ServiceFilter| {
            if filter.contains("db") { ConditionStatus::Done } else { ConditionStatus::Waiting }
        };
        assert_eq!(waiting.check(&canary(1), &all, condition), ConditionStatus::Waiting);
        assert_eq!(waiting.check(&canary(2), &all, condition), ConditionStatus::Done);
        assert_eq!(canary_hints(&canary(1), &all).len(), 0);
        assert!(canary_hints(&canary(2), &all)[0].contains("fizz rollout promote web"));
    }
}
