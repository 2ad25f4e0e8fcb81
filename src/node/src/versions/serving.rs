//! Derives the versions that serve from the running containers.

use std::collections::{BTreeMap, BTreeSet};

use fizz_cluster::state::{ContainerRecord, RevisionKey, RevisionRecord};
use fizz_model::{ProjectName, ServiceName};

use crate::NodeView;

impl NodeView {
    /// The kept versions of a project that have running containers, each with the services of these. Jobs and migrations do
    /// not count.
    ///
    /// A container that several versions have in common counts for the one that most containers belong to, and of those
    /// for the newest. The current version comes last for as long as it leaves the earlier one as it is.
    #[must_use]
    pub fn serving_versions<'a>(
        &'a self,
        project: &'a ProjectName,
    ) -> BTreeMap<&'a RevisionKey, BTreeSet<&'a ServiceName>> {
        let running = self.state.containers_in(project).filter(|it| self.is_server(it));
        let running: Vec<&ContainerRecord> = running.map(AsRef::as_ref).collect();
        let is_held = self.version_stage(project).is_some_and(|it| it.leaves_earlier_version());
        let held = self.state.deployments().get(project).map(|it| it.version).filter(|_| is_held);
        let mut revisions: Vec<_> = self.state.revisions_of(project).collect();
        revisions.sort_by_cached_key(|(key, revision)| {
            let count = running.iter().filter(|container| belongs_to(container, revision)).count();
            (count, Some(key.version) != held)
        });
        let mut serving: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for container in running {
            if let Some((key, _)) = revisions.iter().rfind(|(_, it)| belongs_to(container, it)) {
                serving.entry(*key).or_default().insert(&container.service.service);
            }
        }
        serving
    }

    fn is_server(&self, container: &ContainerRecord) -> bool {
        let key = &container.service;
        let spec = self.projects.get(&key.project).and_then(|it| it.services.get(&key.service));
        container.state.is_up()
            && container.one_off.is_none()
            && !self.is_dead(container.node)
            && spec.is_none_or(|spec| !spec.deploy.mode.is_job())
            && !self.is_migration(container)
    }
}

fn belongs_to(container: &ContainerRecord, revision: &RevisionRecord) -> bool {
    let template = revision.services.get(&container.service.service);
    template.is_some_and(|template| container.matches_template(template))
}
