//! What an automatic rollback must leave as it is.
//!
//! Many programs convert their files when a newer version first opens them. The earlier version then refuses them, or damages
//! them. So only a person may return a service with data to an earlier definition, once a later one may have run.

use std::collections::BTreeSet;

use fizz_cluster::state::{ContainerRecord, RevisionRecord, Template};
use fizz_model::{ProjectName, ServiceKey, ServiceName};
use fizz_reconcile::RolloutOutcome;

use super::skipped_migrations::is_unscheduled_job;
use crate::{
    Refusal,
    data::writers::{accesses, accesses_of_service, or_all_of, written_by_both},
    nature::Nature,
    projects::{definition, transition::deployed_services},
    store::Store,
    versions::progress::VersionProgress,
};

/// The services that keep their current definition and image in an automatic rollback.
#[derive(Debug, Default)]
pub(crate) struct KeptServices {
    /// Those that have opened their data with it.
    pub(crate) with_data: BTreeSet<ServiceName>,
    /// These, their migrations, and their dependencies that the earlier version lacks.
    pub(crate) all: BTreeSet<ServiceName>,
}

impl KeptServices {
    /// Finds them for a rollback to `target`. It is an error if a service of that version would get data that its successor
    /// under another name has opened.
    pub(crate) fn find(
        store: &Store,
        project: &ProjectName,
        target: &RevisionRecord,
    ) -> Result<Self, Refusal> {
        let Some(progress) = VersionProgress::of(store, project) else {
            return Err(Refusal::Conflict("this node can't read the current version".to_owned()));
        };
        let is_migration = |service: &ServiceName| progress.facts.migrations.contains(service);

        let mut with_data = BTreeSet::new();
        for (service, _) in deployed_services(&store.state, project) {
            let key = progress.key(service);
            let earlier = target.services.get(service);
            // What runs to completion does not run in a rollback, so its definition can go back.
            let completes = is_migration(service)
                || store.projects.spec_of(&key).is_some_and(is_unscheduled_job);
            if completes || !has_opened_data(store, &key, earlier) {
                continue;
            }
            if earlier.is_some() {
                with_data.insert(service.clone());
            } else {
                refuse_earlier_name(store, &key, target)?;
            }
        }

        let mut all = progress.with_dependencies(with_data.iter());
        all.retain(|service| {
            with_data.contains(service)
                || is_migration(service)
                || !target.services.contains_key(service)
        });
        Ok(Self { with_data, all })
    }

    /// Whether they are all that differs from `target`, so that a rollback would restore nothing.
    pub(crate) fn leave_nothing_to_restore(
        &self,
        store: &Store,
        project: &ProjectName,
        target: &RevisionRecord,
    ) -> bool {
        let mut missing: BTreeSet<&ServiceName> = target.services.keys().collect();
        for (service, record) in deployed_services(&store.state, project) {
            missing.remove(service);
            let earlier = target.services.get(service);
            if !self.all.contains(service) && earlier.is_none_or(|it| !it.is_same(&record.template))
            {
                return false;
            }
        }
        missing.is_empty() && !self.all.is_empty()
    }
}

/// Turns the rollback of `failure_action` into a pause, if the failed version has opened the service's data.
pub(crate) fn pause_on_opened_data(
    store: &Store,
    key: &ServiceKey,
    outcome: RolloutOutcome,
) -> RolloutOutcome {
    let previous = store.state.services().get(key).and_then(|record| record.previous.as_deref());
    if let RolloutOutcome::RollBack(reason) = &outcome
        && has_opened_data(store, key, previous)
    {
        return RolloutOutcome::Pause(format!("{reason}; {}", explain_kept([&key.service])).into());
    }
    outcome
}

/// Whether a service writes data, and may have run with a later template than `earlier`.
fn has_opened_data(store: &Store, key: &ServiceKey, earlier: Option<&Template>) -> bool {
    let Some(record) = store.state.services().get(key) else { return false };
    let is_earlier = |template: &Template| earlier.is_some_and(|it| it.is_same(template));
    if is_earlier(&record.template) || Nature::of(store, key).is_some_and(|it| !it.writes_data) {
        return false;
    }

    let mut containers = store.containers.of_service(key);
    if containers.any(|it| may_have_run(it) && !earlier.is_some_and(|old| it.matches_template(old)))
    {
        return true;
    }

    // The containers of a version in between may be gone, and nothing else tells whether they have run.
    let revisions = store.state.revisions_of(&key.project);
    let templates = Vec::from_iter(revisions.filter_map(|(_, it)| it.services.get(&key.service)));
    let mut later = templates.into_iter().rev().take_while(|template| !is_earlier(template));
    later.any(|template| !template.is_same(&record.template))
}

/// Why services are not rolled back, as it follows the reason of a failure.
pub(crate) fn explain_kept<'a>(services: impl IntoIterator<Item = &'a ServiceName>) -> String {
    let names = Vec::from_iter(services.into_iter().map(ServiceName::as_str));
    format!(
        "the new version of {} may have changed its data, so only `fizz rollback` returns to the earlier one",
        names.join(", ")
    )
}

/// Its node may be starting a container at this moment, unless it has reported why it can't.
fn may_have_run(container: &ContainerRecord) -> bool {
    container.has_run() || container.reason.is_none()
}

/// Fails if a service that only `target` has would write to the data of `successor`.
fn refuse_earlier_name(
    store: &Store,
    successor: &ServiceKey,
    target: &RevisionRecord,
) -> Result<(), Refusal> {
    let deployed = deployed_services(&store.state, &successor.project);
    let deployed: BTreeSet<&ServiceName> = deployed.map(|(service, _)| service).collect();
    let services = target.services.iter().map(|(name, it)| (name.clone(), &*it.definition));
    let earlier = definition::decode_deployment(&target.model, services)?;

    for spec in earlier.services.values().filter(|spec| !deployed.contains(&spec.name)) {
        let own = accesses(store, spec, &earlier);
        let opened = or_all_of(accesses_of_service(store, successor), &own);
        if let Some(data) = written_by_both(&own, &opened).next() {
            return Err(Refusal::Conflict(format!(
                "{} may have changed {}, so only `fizz rollback` returns it to {}",
                successor.service,
                data.describe(),
                spec.name
            )));
        }
    }
    Ok(())
}
