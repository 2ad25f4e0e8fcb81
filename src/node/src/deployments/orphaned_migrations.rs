//! Migrations that a deployment's file drops before they have completed.
//!
//! Other orphans stay unless the user asks for their removal. One of these would become an ordinary service, which runs beside
//! the next migration. So it retires: it may end, but never starts again.

use std::collections::BTreeSet;

use fizz_model::{ProjectName, ServiceKey, ServiceName};

use crate::{projects::transition::TRANSITIONS, store::Store, versions::progress::VersionProgress};

/// Takes the unfinished migrations out of the orphans, unless a service that is not applied still depends on them.
pub(super) fn take_unfinished_migrations(
    store: &Store,
    project: &ProjectName,
    applied: &BTreeSet<ServiceName>,
    orphans: &mut Vec<ServiceName>,
) -> Vec<ServiceKey> {
    let (Some(parsed), Some(progress)) =
        (store.projects.get(project), VersionProgress::of(store, project))
    else {
        return vec![];
    };
    // Without a transition, the removal would interrupt the migration.
    if !store.can_write(TRANSITIONS) {
        return vec![];
    }
    let unfinished = orphans.extract_if(.., |orphan| {
        let is_running = progress.running.iter().any(|it| it.service.service == *orphan);
        (is_running || progress.pending.contains(&&*orphan))
            && parsed.dependents_of(orphan).iter().all(|service| applied.contains(service))
    });
    unfinished.map(|service| progress.key(&service)).collect()
}
