//! The watch of a version: when its rollout has ended, and which of its services kept crashing soon after that.
//!
//! A service counts for the version that gave it its template, and not for later ones that left it as it was.

use std::{collections::BTreeSet, sync::Arc};

use fizz_cluster::state::{
    Change, ClusterState, ContainerRecord, CrashLoop, RevisionKey, RevisionRecord, Stage, Template,
    WATCHES, WatchRecord,
};
use fizz_model::{ContentHash, Millis, ProjectName, ServiceKey, ServiceName, WallTime};

use super::lookup::undisputed_revision;
use crate::{Now, store::Store, versions::progress::VersionProgress};

/// How long a version is watched after its rollout.
pub(crate) const WATCH_TIME: Millis = Millis::from_secs(10 * 60);

/// The most services whose crash loops a version records.
const CRASH_LOOPS_MAX: usize = 10;

/// How much older than its version a container may seem, as two nodes' clocks have measured these times.
const CLOCK_SKEW_MAX: Millis = Millis::from_secs(5);

/// A kept version.
pub(crate) type Version<'a> = (&'a RevisionKey, &'a Arc<RevisionRecord>);

/// The version that gave a service a template: the first of the last consecutive versions that have it. `None` if that
/// version may no longer be kept.
pub(crate) fn origin<'a>(
    state: &'a ClusterState,
    key: &'a ServiceKey,
    is_wanted: impl Fn(&Template) -> bool,
) -> Option<Version<'a>> {
    let mut origin = None;
    let mut was_wanted = false;
    for (index, version) in state.revisions_of(&key.project).enumerate() {
        let has_template = version.1.services.get(&key.service).is_some_and(&is_wanted);
        if has_template && !was_wanted {
            origin = (index > 0 || version.0.version == 1).then_some(version);
        }
        was_wanted = has_template;
    }
    origin
}

/// The version that gave a service this template, and the service's crash loop, if that version is marked with one.
pub(crate) fn crash_loop_of<'a>(
    state: &'a ClusterState,
    key: &'a ServiceKey,
    template: &Template,
) -> Option<(Version<'a>, &'a CrashLoop)> {
    // Few projects have a marked version, and then this need not read their revisions.
    watches_of(state, &key.project).find(|(_, it)| it.crash_loops.contains_key(&key.service))?;
    let version = origin(state, key, |it| it.is_same(template))?;
    Some((version, state.watches().get(version.0)?.crash_loops.get(&key.service)?))
}

/// Whether a version is marked with a crash loop.
pub(crate) fn is_marked(state: &ClusterState, key: &RevisionKey) -> bool {
    state.watches().get(key).is_some_and(|watch| !watch.crash_loops.is_empty())
}

/// Whether a version was superseded before it could replace any container.
pub(crate) fn is_abandoned(state: &ClusterState, key: &RevisionKey) -> bool {
    state.watches().get(key).is_some_and(|watch| watch.is_abandoned)
}

/// Whether the version after this one is a rollback.
pub(crate) fn is_undone(state: &ClusterState, key: &RevisionKey) -> bool {
    let mut revisions = state.revisions_of(&key.project);
    revisions.any(|(next, it)| next.version == key.version + 1 && it.returns_to.is_some())
}

/// The last version before this one that is not known to have failed, to have crashed or to have been rolled back.
pub(crate) fn working_version_before<'a>(
    state: &'a ClusterState,
    key: &'a RevisionKey,
) -> Option<Version<'a>> {
    let has_worked = |(earlier, _): &Version<'_>| {
        let watch = state.watches().get(earlier);
        !is_undone(state, earlier)
            && watch.is_none_or(|it| it.is_complete && it.crash_loops.is_empty())
    };
    let revisions = state.revisions_of(&key.project);
    revisions.filter(|(earlier, _)| earlier.version < key.version).filter(has_worked).last()
}

/// The number of the version to return to in place of this one. It is another one only if this one is marked, and an earlier
/// one has worked.
pub(crate) fn unmarked_version(state: &ClusterState, project: &ProjectName, version: u64) -> u64 {
    let mut revisions = state.revisions_of(project);
    let marked = revisions.find(|(key, _)| key.version == version && is_marked(state, key));
    let working = marked.and_then(|(key, _)| working_version_before(state, key));
    working.map_or(version, |(key, _)| key.version)
}

/// Records that the rollouts of these services have ended, with any result.
pub(crate) fn record_rollout_ends(
    store: &mut Store,
    project: &ProjectName,
    services: &[ServiceKey],
    now: Now,
) {
    if services.is_empty() || !store.can_write(WATCHES) {
        return;
    }
    let state = &store.state;
    let Some((newest_key, newest)) = state.revisions_of(project).last() else { return };
    // A version may be followed by another one that leaves its rollouts running.
    let origins = services.iter().filter_map(|key| {
        let template = newest.services.get(&key.service)?;
        Some(origin(state, key, |it| it.is_same(template))?.0)
    });
    let versions: BTreeSet<&RevisionKey> = origins.chain([newest_key]).collect();
    let mut changes = vec![];
    for key in versions {
        let watch = state.watches().get(key);
        if watch.is_some_and(|it| it.is_complete) {
            continue;
        }
        let Some(revision) = state.revisions().get(key) else { continue };
        let is_complete = has_rolled_out(state, project, revision);
        let record = WatchRecord {
            rollout_ended: now.wall,
            is_complete,
            is_abandoned: !is_complete && watch.is_some_and(|it| it.is_abandoned),
            crash_loops: watch.map(|it| it.crash_loops.clone()).unwrap_or_default(),
        };
        changes.push(Change::Watch(key.clone(), Some(Arc::new(record))));
    }
    for change in changes {
        // Another node may mark the version at the same time.
        store.write_low_priority(change, now);
    }
}

/// Records that the current version is being superseded, if it still waits for migrations.
pub(crate) fn record_abandonment(store: &mut Store, project: &ProjectName, now: Now) {
    let Some((key, revision)) = undisputed_revision(&store.state, project) else { return };
    let Some(progress) = VersionProgress::of(store, project) else { return };
    let watch = store.state.watches().get(key);
    let has_served =
        watch.is_some_and(|it| it.is_complete) || has_rolled_out(&store.state, project, revision);
    let waits = !progress.pending.is_empty() || progress.earlier().next().is_some();
    if waits && !has_served && store.can_write(WATCHES) {
        let record = WatchRecord {
            rollout_ended: watch.map_or(now.wall, |it| it.rollout_ended),
            is_complete: false,
            is_abandoned: true,
            crash_loops: watch.map(|it| it.crash_loops.clone()).unwrap_or_default(),
        };
        store.write(Change::Watch(key.clone(), Some(Arc::new(record))), now);
    }
}

fn has_rolled_out(state: &ClusterState, project: &ProjectName, revision: &RevisionRecord) -> bool {
    state.services_of(project).filter(|(_, it)| it.wants_containers()).all(|(key, service)| {
        revision.services.get(&key.service).is_none_or(|template| {
            service.template.is_same(template) && service.rollout.stage == Stage::Done
        })
    })
}

/// The version that a crash of this container counts against now, if any. A crash during its service's rollout is a
/// failure of that rollout.
pub(crate) fn watched_version<'a>(
    state: &'a ClusterState,
    container: &'a ContainerRecord,
    now: WallTime,
) -> Option<&'a RevisionKey> {
    let service = state.services().get(&container.service)?;
    if service.rollout.stage != Stage::Done || !container.matches_template(&service.template) {
        return None;
    }
    let (key, revision) = origin(state, &container.service, |it| it.is_same(&service.template))?;
    // The rollback of a failed migration keeps the containers that the failed version never replaced.
    let is_own = revision.created <= container.created + CLOCK_SKEW_MAX;
    (is_own && now <= state.watches().get(key)?.rollout_ended + WATCH_TIME).then_some(key)
}

/// Marks a watched version with the crash loop of a service, unless it has that mark.
pub(crate) fn mark(
    store: &mut Store,
    version: &RevisionKey,
    service: &ServiceName,
    reason: String,
    now: Now,
) {
    let Some(watch) = store.state.watches().get(version) else { return };
    let is_needed =
        !watch.crash_loops.contains_key(service) && watch.crash_loops.len() < CRASH_LOOPS_MAX;
    if is_needed && store.can_write(WATCHES) {
        let mut record = WatchRecord::clone(watch);
        record.crash_loops.insert(service.clone(), CrashLoop { at: now.wall, reason });
        store.write(Change::Watch(version.clone(), Some(Arc::new(record))), now);
    }
}

/// Deletes a project's watches whose versions are no longer kept.
pub(crate) fn delete_obsolete_watches(store: &mut Store, project: &ProjectName, now: Now) {
    let keys = watches_of(&store.state, project).map(|(key, _)| key);
    let obsolete = keys.filter(|key| store.state.revisions().get(key).is_none());
    let changes = obsolete.map(|key| Change::Watch(key.clone(), None)).collect();
    store.write_batch(changes, now);
}

fn watches_of<'a>(
    state: &'a ClusterState,
    project: &'a ProjectName,
) -> impl Iterator<Item = (&'a RevisionKey, &'a Arc<WatchRecord>)> {
    let first = RevisionKey { project: project.clone(), version: 0, content: ContentHash(0) };
    state.watches().from(first).take_while(move |(key, _)| key.project == *project)
}
