//! Finds the versions of a service that have failed or were rolled back.

use fizz_cluster::state::{ClusterState, ServiceRecord, Stage, Template};
use fizz_model::ServiceKey;

use crate::RolledBack;

/// Whether two templates differ in their definitions, or are pinned to different images.
pub(super) fn is_other_version(first: &Template, second: &Template) -> bool {
    let images = first.image.as_ref().zip(second.image.as_ref());
    first.hash != second.hash || images.is_some_and(|(first, second)| first != second)
}

/// The template of a service's last failed rollout. The record has only its hash, which does not cover the image: a
/// rebuilt image that fails has the hash of the one that worked.
pub(crate) fn failed_template(state: &ClusterState, key: &ServiceKey) -> Option<Template> {
    let record = state.services().get(key)?;
    let (hash, _) = record.rollout.last_failure.as_ref()?;
    if record.rollout.stage == Stage::Paused && record.template.hash == *hash {
        return Some(record.template.clone());
    }
    let templates = state
        .revisions_of(&key.project)
        .filter_map(|(_, revision)| revision.services.get(&key.service));
    templates
        .filter(|template| template.hash == *hash && is_other_version(template, &record.template))
        .last()
        .cloned()
}

/// The rollback, by the nodes or by a user, that ended the last deployment of a template.
pub(super) fn rolled_back(
    state: &ClusterState,
    key: &ServiceKey,
    current: &ServiceRecord,
    template: &Template,
) -> Option<RolledBack> {
    let is_same = |other: &Template| {
        let images = other.image.as_ref().zip(template.image.as_ref());
        other.base_hash == template.base_hash
            && images.is_none_or(|(first, second)| first == second)
    };
    if is_same(&current.template) {
        return None;
    }
    let revisions: Vec<_> = state.revisions_of(&key.project).collect();
    let last = revisions
        .iter()
        .rposition(|(_, revision)| revision.services.get(&key.service).is_some_and(is_same))?;
    let has_failed = failed_template(state, key).is_some_and(|failed| is_same(&failed));
    let failure = if has_failed { current.rollout.last_failure.as_ref() } else { None };
    let version = revisions.get(last)?.0.version;
    let next = revisions.get(last + 1).filter(|(key, _)| key.version <= version + 1);
    let is_undone = next.is_some_and(|(_, next)| next.returns_to.is_some());
    (has_failed || is_undone)
        .then(|| RolledBack { version, failure: failure.map(|(_, reason)| reason.clone()) })
}
