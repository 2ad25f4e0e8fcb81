//! The stage of a project's current version.

use fizz_cluster::state::{ContainerRecord, DesiredState, NoticeKind, Stage, Template};
use fizz_model::{ProjectName, ServiceKey, ServiceName};

use super::progress::{UpdateWait, VersionProgress, end_of};
use crate::NodeView;

/// How far the deployment of a version has come.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionStage {
    /// These migrations of earlier versions still run.
    Queued(Vec<ServiceName>),
    /// Its migrations have not completed.
    Migrating,
    /// Its changed services are rolling out.
    Replacing,
    /// The services that it drops are being removed, or only a migration of an earlier version is left.
    Retiring,
}

/// The stage of a version that is being deployed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CurrentStage {
    /// The stage.
    pub stage: VersionStage,
    /// What it waits for, as it follows "waiting for".
    pub waits_for: String,
    /// Why its migration will not complete without help.
    pub failure: Option<String>,
}

impl CurrentStage {
    fn new(stage: VersionStage, waits_for: String) -> Self {
        Self { stage, waits_for, failure: None }
    }

    /// Whether the version has not begun to replace containers.
    #[must_use]
    pub fn leaves_earlier_version(&self) -> bool {
        matches!(self.stage, VersionStage::Queued(_) | VersionStage::Migrating)
    }
}

impl NodeView {
    fn version_progress(&self, project: &ProjectName) -> Option<VersionProgress<'_>> {
        let spec = self.projects.get(project)?;
        let facts = self.version_facts.get(project)?;
        Some(VersionProgress::new(&self.state, spec, facts, |node| !self.is_dead(node)))
    }

    /// The stage of a project's current version. `None` once it is deployed.
    #[must_use]
    pub fn version_stage(&self, project: &ProjectName) -> Option<CurrentStage> {
        self.state.deployments().get(project).filter(|it| it.removal.is_none())?;
        let progress = self.version_progress(project)?;
        let transition = &progress.facts.transition;
        let mut rolling_out = vec![];
        let mut retiring = vec![];
        for (key, record) in self.state.services_of(project) {
            if transition.is_retiring(&key.service) {
                retiring.push(&key.service);
            } else if record.wants_containers() && record.rollout.stage != Stage::Done {
                rolling_out.push(&key.service);
            }
        }
        let mut waits = rolling_out.iter().filter_map(|service| progress.update_wait_of(service));
        if let Some(wait) = waits.find(|wait| matches!(wait, UpdateWait::Queue(_))) {
            let mut behind: Vec<ServiceName> =
                progress.earlier().map(|container| container.service.service.clone()).collect();
            behind.dedup();
            return Some(CurrentStage::new(VersionStage::Queued(behind), wait.describe()));
        }
        if let Some(stage) = self.migrating(&progress) {
            return Some(stage);
        }
        if let Some(service) = rolling_out.first() {
            let waits_for = format!("{service} to roll out");
            return Some(CurrentStage::new(VersionStage::Replacing, waits_for));
        }
        let Some(service) = retiring.first() else {
            // A rollback that changes no container still leaves the migration of the version before it to end.
            let migration = progress.earlier().next()?;
            return Some(CurrentStage::new(VersionStage::Retiring, end_of(&migration.service)));
        };
        if let Some(successor) = progress.unfinished_successor()
            && progress.record(service).is_some_and(|it| it.desired_state == DesiredState::Run)
        {
            let waits_for = format!(
                "{successor} to roll out; to remove {service} anyway, run `fizz -p {project} down {service}`"
            );
            return Some(CurrentStage::new(VersionStage::Replacing, waits_for));
        }
        let waits_for = match progress.earlier().next() {
            Some(migration) => end_of(&migration.service),
            None => format!("{service} to be removed"),
        };
        Some(CurrentStage::new(VersionStage::Retiring, waits_for))
    }

    fn migrating(&self, progress: &VersionProgress<'_>) -> Option<CurrentStage> {
        let is_running = |service: &ServiceName| {
            progress.running.iter().any(|container| container.service.service == *service)
        };
        let awaited = progress.pending.iter().min_by_key(|service| !is_running(service))?;
        let transition = &progress.facts.transition;
        let required = progress.pending.iter().filter(|service| !transition.is_restored(service));
        // A migration that has run says more than those that wait for it.
        let stuck = required.filter_map(|service| self.stuck.get_key_value(&progress.key(service)));
        let failed =
            stuck.min_by_key(|(key, _)| !self.state.containers_of(key).any(|it| it.has_run()));
        Some(CurrentStage {
            stage: VersionStage::Migrating,
            waits_for: UpdateWait::Migration(awaited).describe(),
            failure: failed.map(|(key, reason)| format!("{}: {reason}", key.service)),
        })
    }

    /// The template for a container of `fizz run`. It is the earlier one for as long as the update waits for migrations.
    #[must_use]
    pub fn one_off_template(&self, key: &ServiceKey) -> Option<&Template> {
        let progress = self.version_progress(&key.project);
        let held = progress.and_then(|progress| progress.held_template(&key.service));
        held.or_else(|| Some(&self.state.services().get(key)?.template))
    }

    /// Whether a container is a migration in the version that it was created for.
    #[must_use]
    pub fn is_migration(&self, container: &ContainerRecord) -> bool {
        let facts = self.version_facts.get(&container.service.project);
        facts.is_some_and(|facts| facts.migrations.has_container(&self.state, container))
    }

    /// Whether a migration of a service's project runs, so that its changes may wait for as long as that takes.
    #[must_use]
    pub fn is_migration_running(&self, key: &ServiceKey) -> bool {
        self.version_progress(&key.project).is_some_and(|progress| !progress.running.is_empty())
    }

    /// Whether the current version of its project drops a service.
    #[must_use]
    pub fn is_retiring(&self, key: &ServiceKey) -> bool {
        let facts = self.version_facts.get(&key.project);
        facts.is_some_and(|facts| facts.transition.is_retiring(&key.service))
    }

    /// The failure of a migration that a rollback, which is this version, has run.
    #[must_use]
    pub fn failed_rollback_migration(&self, project: &ProjectName, version: u64) -> Option<String> {
        let mut notices = self.state.notices().iter().filter(|(_, it)| it.project == *project);
        notices.find_map(|(_, notice)| {
            let NoticeKind::MigrationFailed { service, version: failed, cause } = &notice.kind else {
                return None;
            };
            (*failed == version).then(|| {
                format!("its migration {service} has failed, and the services were restored anyway: {cause}")
            })
        })
    }
}
