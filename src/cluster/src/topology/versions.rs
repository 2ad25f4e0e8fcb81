//! The versions of a service that serve side by side, as during a rollout. A page of one version names files that only
//! the replicas of that version have.

use std::collections::BTreeMap;

use fizz_model::{ImageId, TemplateHash};

use super::pool::{Backend, Pool};
use crate::state::{ClusterState, ContainerRecord, Stage};

/// The version that a replica runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Version<'a> {
    /// That of the service's template, even if the image has another id on each platform.
    Current,
    Other(TemplateHash, Option<&'a ImageId>),
}

impl<'a> Version<'a> {
    fn of(container: &'a ContainerRecord, state: &ClusterState) -> Self {
        let service = state.services().get(&container.service);
        if service.is_some_and(|service| container.matches_template(&service.template)) {
            Self::Current
        } else {
            Self::Other(container.template_hash, container.desired_image.as_ref())
        }
    }
}

/// The backends of a route that run one version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionBackends {
    /// Those that get new requests.
    pub active: Vec<Backend>,
    /// Those that are healthy, but about to stop.
    pub terminating: Vec<Backend>,
}

/// The backends of a pool by their version.
pub(super) fn split(
    pool: &Pool,
    state: &ClusterState,
    is_reachable: impl Fn(&Backend) -> bool,
) -> Vec<VersionBackends> {
    let mut versions: BTreeMap<Version<'_>, VersionBackends> = BTreeMap::new();
    for backend in pool.active.iter().chain(&pool.draining) {
        let Some(container) = state.container(backend.container) else { continue };
        if !is_reachable(backend) || is_hidden_canary(backend, container, pool, state) {
            continue;
        }
        let version = Version::of(container, state);
        if pool.active.contains(backend) {
            versions.entry(version).or_default().active.push(*backend);
        } else if container.is_terminating() && container.is_healthy() {
            versions.entry(version).or_default().terminating.push(*backend);
        }
    }
    versions.into_values().collect()
}

/// Whether a user keeps all visitors away from a canary. The version that a rollback replaces has no share either, but
/// it has served pages.
fn is_hidden_canary(
    backend: &Backend,
    container: &ContainerRecord,
    pool: &Pool,
    state: &ClusterState,
) -> bool {
    let service = state.services().get(&container.service);
    service.is_some_and(|service| service.rollout.stage != Stage::RollingBack)
        && pool.canary_groups.iter().any(|it| it.percent == 0 && it.canaries.contains(backend))
}

/// Whether other replicas of a container's service are serving, but none of the container's version.
#[must_use]
pub fn is_last_of_its_version(container: &ContainerRecord, state: &ClusterState) -> bool {
    let version = Version::of(container, state);
    let mut others = state
        .containers_of(&container.service)
        .filter(|other| other.id != container.id && other.one_off.is_none() && other.is_serving())
        .peekable();
    others.peek().is_some() && others.all(|other| Version::of(other, state) != version)
}
