//! What the readers of a view learn about versions: which one a container counts for, and which ones kept crashing.

use fizz_cluster::state::{ContainerRecord, CrashLoop, RevisionKey, RevisionRecord, Template};
use fizz_model::ServiceKey;

use crate::{
    BaseView,
    deployments::watches::{crash_loop_of, origin, working_version_before},
};

/// The version from which a service has its current template, and the crash loop that it is marked with.
#[derive(Clone, Copy, Debug)]
pub struct CrashingVersion<'a> {
    /// The version's key.
    pub key: &'a RevisionKey,
    /// Its record.
    pub revision: &'a RevisionRecord,
    /// The service's crash loop.
    pub crash_loop: &'a CrashLoop,
    /// The last earlier version that has worked, if one is kept.
    pub working: Option<&'a RevisionKey>,
}

impl BaseView {
    /// The marked version that a service still runs, if it does.
    #[doc(hidden)]
    #[must_use]
    pub fn crashing_version<'a>(&'a self, service: &'a ServiceKey) -> Option<CrashingVersion<'a>> {
        let template = &self.state.services().get(service)?.template;
        let ((key, revision), crash_loop) = crash_loop_of(&self.state, service, template)?;
        let working = working_version_before(&self.state, key).map(|(key, _)| key);
        Some(CrashingVersion { key, revision, crash_loop, working })
    }

    /// The version for which a migration that starts now runs: the newest one that has its template.
    #[doc(hidden)]
    #[must_use]
    pub fn version_of_migration<'a>(
        &'a self,
        container: &'a ContainerRecord,
    ) -> Option<(&'a RevisionKey, &'a RevisionRecord)> {
        let ServiceKey { project, service } = &container.service;
        let matching = self.state.revisions_of(project).filter(|(_, revision)| {
            revision.services.get(service).is_some_and(|it| container.matches_template(it))
        });
        matching.last().map(|(key, revision)| (key, &**revision))
    }

    /// The version that the failure of a replica counts for: the one that gave it its template.
    #[doc(hidden)]
    #[must_use]
    pub fn version_of_replica<'a>(
        &'a self,
        container: &'a ContainerRecord,
    ) -> Option<(&'a RevisionKey, &'a RevisionRecord)> {
        let is_wanted = |template: &Template| container.matches_template(template);
        origin(&self.state, &container.service, is_wanted).map(|(key, revision)| (key, &**revision))
    }
}
