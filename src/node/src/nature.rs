//! The *nature* of a service: what may be done to its containers without being asked.
//!
//! Docker Compose never replaces, doubles, repeats or moves a container by itself. Each of these is right for a stateless web
//! server, and can destroy a database. So every part of the node that would do so asks here, and nowhere else.

use fizz_model::{
    ServiceKey, TemplateHash,
    spec::{DeployMode, MountKind, RestartCondition, ServiceSpec},
};

use crate::{
    data::{anonymous::anonymous_volumes, writers::accesses},
    overlap::Overlap,
    projects::clients::declares_port,
    store::Store,
};

/// What a service is, as far as its file and its records tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Nature {
    /// Whether it writes to a volume or a path that is not scratch data. That includes the volumes that its image declares.
    pub(crate) writes_data: bool,
    /// Whether its containers may be meant to end, so that status 0 means that their work is done.
    pub(crate) ends: bool,
    /// Whether it is built to be one of several: it has a port, a route or several replicas, and is no job.
    is_interchangeable: bool,
    /// Whether its file says after how many failed health checks a container is replaced.
    has_failure_limit: bool,
    /// Whether two containers of a replica may run at once. The current version decides that for all of them.
    overlap: Overlap,
}

impl Nature {
    /// The nature of a service's current version. `None` if it is not deployed, or this node can't read its definition.
    pub(crate) fn of(store: &Store, key: &ServiceKey) -> Option<Self> {
        Self::of_template(store, key, store.state.services().get(key)?.template.hash)
    }

    /// The nature of the version from which a container was created.
    pub(crate) fn of_template(store: &Store, key: &ServiceKey, hash: TemplateHash) -> Option<Self> {
        let record = store.state.services().get(key)?;
        let (project, spec) =
            store.projects.get(&key.project)?.specs_of_template(&key.service, hash)?;

        let writes_data = accesses(store, spec, project).iter().any(|it| it.changes_data())
            || writes_unnamed_volumes(spec)
            || anonymous_volumes(store, key).next().is_some();

        let is_job = spec.deploy.mode.is_job() || spec.x_fizz.cron.is_some();
        let has_peers = record.replicas > 1 || spec.deploy.mode == DeployMode::Global;
        Some(Self {
            writes_data,
            ends: ends(spec, store.projects.is_awaited_to_complete(key)),
            is_interchangeable: !is_job && (has_peers || declares_port(spec)),
            has_failure_limit: spec.x_fizz.failed_after.is_some(),
            overlap: Overlap::of(store, key),
        })
    }

    /// Whether a container that stays unhealthy is replaced. Any other may be in the middle of work that nobody can repeat, such
    /// as an import.
    pub(crate) fn is_replaced_when_unhealthy(self) -> bool {
        self.has_failure_limit || (self.is_interchangeable && !self.writes_data)
    }

    /// What follows from it, as sentences for users. Each names the key that changes it.
    pub(crate) fn describe(self) -> Vec<String> {
        let data = if self.writes_data {
            "It writes data. If that is only scratch data, set `x-fizz.disposable`."
        } else {
            "It writes no data."
        };
        let health = if self.is_replaced_when_unhealthy() {
            "A container that stays unhealthy is replaced. `x-fizz.health.failed_after` sets when."
        } else {
            "A container that is unhealthy keeps running. To have it replaced, set `x-fizz.health.failed_after`."
        };
        let end = if self.ends {
            "It may end. A container that has ended, and is not restarted by `restart`, runs again only on a command or a change."
        } else {
            "It is meant to keep running. If it is meant to end, set `x-fizz.job`."
        };
        vec![data.to_owned(), health.to_owned(), end.to_owned(), self.overlap.describe()]
    }
}

/// [`Nature::ends`], for callers that need nothing else. `is_awaited`: whether another service waits for it to complete.
pub(crate) fn ends(spec: &ServiceSpec, is_awaited: bool) -> bool {
    let is_server =
        spec.deploy.restart.condition == RestartCondition::Always || declares_port(spec);
    spec.deploy.mode.is_job() || is_awaited || !is_server
}

/// Whether its file gives it anonymous volumes, or those of another container, to write to.
fn writes_unnamed_volumes(spec: &ServiceSpec) -> bool {
    let has_anonymous = spec.container.mounts.iter().any(|mount| {
        matches!(mount.kind, MountKind::Volume { name: None, .. })
            && !mount.read_only
            && !spec.x_fizz.is_disposable(&mount.target)
    });
    let has_borrowed = spec.container.volumes_sources().any(|source| !source.is_read_only());
    has_anonymous || (has_borrowed && !spec.x_fizz.disposable)
}
