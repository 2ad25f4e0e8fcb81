//! What has become of each kept version of a project.

use std::collections::BTreeMap;

use fizz_cluster::state::{RevisionKey, RolloutFailure, Stage};
use fizz_model::ProjectName;

use super::AutomaticRollout;
use crate::{BaseView, deployments::failed_versions::failed_template};

/// What has become of a version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionResult {
    /// It is the current version, and its rollout has not ended.
    RollingOut,
    /// It is the current version, and its rollout is complete.
    Deployed,
    /// Its rollout has failed, for this reason.
    Failed(String),
    /// Its rollout was aborted, or the next version is a rollback.
    RolledBack,
    /// Another version has taken its place.
    Replaced,
}

impl BaseView {
    /// The results of a project's kept versions, oldest first.
    #[doc(hidden)]
    #[must_use]
    pub fn version_results(&self, project: &ProjectName) -> Vec<VersionResult> {
        let revisions: Vec<_> = self.state.revisions_of(project).collect();
        let ended = self.ended_rollouts(project);
        let current = self.current_revision(project);
        let is_rolling_out = self
            .state
            .services_of(project)
            .any(|(_, service)| service.wants_containers() && service.rollout.stage != Stage::Done);
        let mut results = vec![];
        for (key, _) in &revisions {
            let next = revisions.iter().find(|(other, _)| other.version == key.version + 1);
            let is_current = current == Some(*key);
            results.push(match ended.get(&key.version) {
                Some(result) => result.clone(),
                None if is_current && is_rolling_out => VersionResult::RollingOut,
                None if is_current => VersionResult::Deployed,
                None if next.is_some_and(|(_, it)| it.returns_to.is_some()) => {
                    VersionResult::RolledBack
                }
                None => VersionResult::Replaced,
            });
        }
        results
    }

    /// After a partition, the current version need not be the highest, or the only one with its number.
    fn current_revision<'a>(&'a self, project: &'a ProjectName) -> Option<&'a RevisionKey> {
        let deployment = self.state.deployments().get(project)?;
        let revisions = self.state.revisions_of(project);
        let candidates = revisions.filter(|(key, _)| key.version <= deployment.version);
        let (key, _) =
            candidates.max_by_key(|(key, it)| (key.version, it.created == deployment.updated))?;
        Some(key)
    }

    /// The rollouts that are known to have failed or to have been aborted, by version.
    fn ended_rollouts(&self, project: &ProjectName) -> BTreeMap<u64, VersionResult> {
        let mut ended = BTreeMap::new();
        for (key, service) in self.state.services_of(project) {
            let Some((_, reason)) = &service.rollout.last_failure else { continue };
            let Some(template) = failed_template(&self.state, key) else { continue };
            let with_template = self.state.revisions_of(project).filter(|(_, revision)| {
                revision.services.get(&key.service).is_some_and(|it| it.is_same(&template))
            });
            let Some((last, _)) = with_template.last() else { continue };
            if RolloutFailure::parse(reason) == RolloutFailure::Aborted {
                ended.entry(last.version).or_insert(VersionResult::RolledBack);
            } else {
                ended.insert(
                    last.version,
                    VersionResult::Failed(format!("{}: {reason}", key.service)),
                );
            }
        }
        let earlier = self.state.revisions_of(project).filter_map(|(key, revision)| {
            AutomaticRollout::of(&revision.model, key.version)?.earlier_failure
        });
        let last = self.failed_rollout(project).map(|it| (it.version, it.reason.clone()));
        for (version, reason) in earlier.chain(last) {
            ended.insert(version, VersionResult::Failed(reason));
        }
        ended
    }
}
