//! Rollouts that no user watches. If one service of such a version fails, the project is rolled back, whatever its
//! `failure_action`. Only the services that have opened their data with that version keep it.

use fizz_cluster::state::{
    ClusterState, FailedRolloutRecord, RolloutFailure, ServiceRecord, Stage, Template,
};
use fizz_model::{ContainerState, ProjectName, ServiceKey, spec::FailureAction};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::provenance::{copy_key, read_key};
use crate::BaseView;

const KEY: &str = "x-automatic-rollout";

/// After this many restarts in a row a new replica has failed. Many programs exit a few times until their database is up.
const RESTARTS_MAX: u32 = 5;

/// A key of the model, which marks a version as automatic. Later versions may inherit the key, but not its number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutomaticRollout {
    pub(super) version: u64,
    /// The last version that has not failed.
    pub(crate) fallback: Option<u64>,
    /// What it deploys, in words.
    pub subject: String,
    /// The failed version that it follows, and the reason. The record of that failure ends with this version.
    pub(super) earlier_failure: Option<(u64, String)>,
}

impl AutomaticRollout {
    /// Reads it from the stored model of a version.
    #[must_use]
    pub fn of(model: &str, version: u64) -> Option<Self> {
        read_key::<Self>(model, KEY).filter(|it| it.version == version)
    }

    pub(super) fn current(state: &ClusterState, project: &ProjectName) -> Option<Self> {
        let deployment = state.deployments().get(project).filter(|it| it.removal.is_none())?;
        Self::of(&deployment.model, deployment.version)
    }

    /// Marks the model of a project's next version.
    pub fn mark(view: &BaseView, project: &ProjectName, subject: String, model: &mut Value) {
        let version = view.state.deployments().get(project).map(|it| it.version);
        let earlier_failure =
            view.failed_rollout(project).map(|it| (it.version, it.reason.clone()));
        let is_unproven = earlier_failure.is_some() || view.is_rolling_out_automatically(project);
        let unproven = if is_unproven { Self::current(&view.state, project) } else { None };
        let fallback = unproven.map_or(version, |it| it.fallback);
        let version = version.unwrap_or(0) + 1;
        model[KEY] = json!(Self { version, fallback, subject, earlier_failure });
    }

    /// Gives a model the mark of another one, or none if that has none.
    pub(crate) fn copy(from: &Value, to: &mut Value) {
        copy_key(from, to, KEY);
    }

    /// The services that it changes, each with its record and the template of this version.
    fn changed_services<'a>(
        &self,
        state: &'a ClusterState,
        project: &'a ProjectName,
    ) -> impl Iterator<Item = (&'a ServiceKey, &'a ServiceRecord, &'a Template)> + use<'a> {
        let revision = |version| {
            state.revisions_of(project).filter(|(key, _)| Some(key.version) == version).last()
        };
        let new = revision(Some(self.version));
        let old = revision(self.fallback);
        state.services_of(project).filter_map(move |(key, record)| {
            let template = new?.1.services.get(&key.service)?;
            let is_kept = old
                .and_then(|(_, it)| it.services.get(&key.service))
                .is_some_and(|it| it.is_same(template));
            (!is_kept && record.wants_containers()).then_some((key, &**record, template))
        })
    }
}

impl BaseView {
    /// The failure of a project's automatic rollout, until the project has another version or the rollout completes after all.
    #[doc(hidden)]
    #[must_use]
    pub fn failed_rollout(&self, project: &ProjectName) -> Option<&FailedRolloutRecord> {
        let failure = standing_failure(&self.state, project)?;
        let has_recovered = AutomaticRollout::current(&self.state, project)
            .is_some_and(|it| it.subject == failure.subject)
            && !self.is_rolling_out_automatically(project);
        (!has_recovered).then_some(failure)
    }

    /// Whether the current version of a project is automatic, and some of its services are still being updated.
    #[doc(hidden)]
    #[must_use]
    pub fn is_rolling_out_automatically(&self, project: &ProjectName) -> bool {
        self.state.services_of(project).any(|(_, service)| is_open(service))
            && AutomaticRollout::current(&self.state, project).is_some_and(|rollout| {
                let mut changed = rollout.changed_services(&self.state, project);
                changed.any(|(_, record, _)| is_open(record))
            })
    }

    /// The version of an automatic rollout that fails, and why, unless that is recorded already.
    #[doc(hidden)]
    #[must_use]
    pub fn failing_rollout(&self, project: &ProjectName) -> Option<(u64, String)> {
        self.state.services_of(project).find(|(_, service)| is_open(service))?;
        let rollout = AutomaticRollout::current(&self.state, project)?;
        if self.failed_rollout(project).is_some() {
            return None;
        }
        let mut reasons =
            rollout.changed_services(&self.state, project).filter_map(|(key, record, template)| {
                let failure =
                    record.rollout.last_failure.as_ref().filter(|(hash, _)| *hash == template.hash);
                let is_rolling = record.rollout.stage != Stage::Done;
                let reason = match failure.map(|(_, reason)| RolloutFailure::parse(reason)) {
                    Some(RolloutFailure::Aborted) => return None,
                    Some(RolloutFailure::Failed(reason)) => reason.to_owned(),
                    None if is_rolling => match self.stuck.get(key) {
                        Some(reason) => reason.to_string(),
                        None => self.failing_replica(key, record)?,
                    },
                    None => return None,
                };
                Some(format!("{}: {reason}", key.service))
            });
        Some((rollout.version, reasons.next()?))
    }

    /// Why a new replica does not work. Without a previous version, or with `failure_action: continue`, the rollout itself
    /// never fails.
    fn failing_replica(&self, key: &ServiceKey, record: &ServiceRecord) -> Option<String> {
        let spec = self.projects.get(&key.project)?.services.get(&key.service)?;
        if record.previous.is_some() && spec.deploy.update.failure_action != FailureAction::Continue
        {
            return None;
        }
        let mut own = self
            .state
            .containers_of(key)
            .filter(|it| it.one_off.is_none() && it.matches_template(&record.template));
        let failing = own.find(|it| {
            it.state == ContainerState::Unhealthy || it.consecutive_restarts >= RESTARTS_MAX
        })?;
        Some(format!(
            "{}: {}",
            failing.name,
            failing.reason.as_deref().unwrap_or("it exited repeatedly")
        ))
    }
}

/// The failure of a project's automatic rollout, if no version but its rollback has followed.
pub(crate) fn standing_failure<'a>(
    state: &'a ClusterState,
    project: &ProjectName,
) -> Option<&'a FailedRolloutRecord> {
    let failure = state.failed_rollouts().get(project)?;
    let version = state.deployments().get(project)?.version;
    (version == failure.version + u64::from(failure.returned_to.is_some())).then_some(failure)
}

/// Whether a service's rollout is in progress, or has failed.
fn is_open(service: &ServiceRecord) -> bool {
    service.rollout.stage != Stage::Done || service.rollout.last_failure.is_some()
}
