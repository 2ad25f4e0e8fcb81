//! Which migrations of a project run or are still to complete, and what has to wait for them.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
};

use fizz_cluster::state::{
    ClusterState, ContainerRecord, DesiredState, ServiceRecord, Stage, Template,
};
use fizz_model::{NodeId, ProjectName, ServiceKey, ServiceName, Slot, spec::ProjectSpec};
use fizz_reconcile::{self as reconcile, VersionRole};

use super::rotated_secrets::{is_replicated_database, share_rotated_secret};
use crate::{projects::version_facts::VersionFacts, store::Store};

/// The migrations of a project at one time.
pub(crate) struct VersionProgress<'a> {
    state: &'a ClusterState,
    project: &'a ProjectSpec,
    pub(crate) facts: &'a VersionFacts,
    /// The containers of migrations that run on nodes that are not dead.
    pub(crate) running: Vec<&'a ContainerRecord>,
    /// The migrations of the current version that have not completed.
    pub(crate) pending: Vec<&'a ServiceName>,
    /// These, their `databases`, and all that they depend on.
    needed: BTreeSet<ServiceName>,
    /// For a pending migration, the databases that are yet to get a new secret that it has, too.
    databases: BTreeMap<&'a ServiceName, Vec<&'a ServiceName>>,
}

/// What the update of a service waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UpdateWait<'a> {
    /// The end of this migration of an earlier version.
    Queue(&'a ServiceKey),
    /// The completion of this migration of its own version.
    Migration(&'a ServiceName),
    /// The rollout of this database, without which it could not log in with its new secret.
    Database(&'a ServiceName),
    /// Its removal: the current version drops it, so it is not updated any further.
    Removal,
}

impl UpdateWait<'_> {
    /// What is awaited, as it follows "waiting for".
    pub(crate) fn describe(self) -> String {
        match self {
            Self::Queue(key) => {
                format!("{} of an earlier version to end{}", key.service, how_to_interrupt(key))
            }
            Self::Migration(service) => format!("{service} to complete"),
            Self::Database(service) => format!("{service} to get the new value of their secret"),
            Self::Removal => "its removal, once the new version has rolled out".to_owned(),
        }
    }
}

/// The wait for a running migration, as it follows "waiting for".
pub(crate) fn end_of(migration: &ServiceKey) -> String {
    format!("the migration {} to end{}", migration.service, how_to_interrupt(migration))
}

fn how_to_interrupt(ServiceKey { project, service }: &ServiceKey) -> String {
    format!("; to interrupt it, run `fizz -p {project} kill {service}`")
}

impl<'a> VersionProgress<'a> {
    /// The progress as a node sees it. `None` if the project is not decoded.
    pub(crate) fn of(store: &'a Store, name: &ProjectName) -> Option<Self> {
        let parsed = store.projects.get(name)?;
        Some(Self::new(&store.state, &parsed.spec, &parsed.version, |node| store.is_alive(node)))
    }

    pub(super) fn new(
        state: &'a ClusterState,
        project: &'a ProjectSpec,
        facts: &'a VersionFacts,
        is_alive: impl Fn(NodeId) -> bool,
    ) -> Self {
        let mut progress = Self {
            state,
            project,
            facts,
            running: vec![],
            pending: vec![],
            needed: BTreeSet::new(),
            databases: BTreeMap::new(),
        };
        if facts.migrations.is_empty() {
            return progress;
        }
        for service in facts.migrations.services() {
            for container in state.containers_of(&progress.key(service)) {
                if container.state.is_up()
                    && is_alive(container.node)
                    && facts.migrations.has_container(state, container)
                {
                    progress.running.push(container);
                }
            }
        }
        let pending = facts.migrations.required().filter(|service| progress.is_pending(service));
        progress.pending = pending.collect();
        let databases = progress.pending.iter().map(|it| (*it, progress.databases_of(it)));
        progress.databases = databases.collect();
        let first = progress.pending.iter().chain(progress.databases.values().flatten());
        progress.needed = progress.with_dependencies(first.copied());
        progress
    }

    /// The databases that must get a rotated secret before a migration does, even if it does not depend on them.
    fn databases_of(&self, migration: &ServiceName) -> Vec<&'a ServiceName> {
        let Some(migration) = self.project.services.get(migration) else { return vec![] };
        let mut databases = vec![];
        for spec in self.project.services.values().filter(|it| is_replicated_database(it)) {
            let Some(record) = self.record(&spec.name) else { continue };
            if record.desired_state == DesiredState::Run
                && !self.facts.transition.is_retiring(&spec.name)
                && share_rotated_secret(self.project, migration, spec, record)
                && !self.with_dependencies(iter::once(&spec.name)).contains(&migration.name)
            {
                databases.push(&spec.name);
            }
        }
        databases
    }

    /// The database that a migration waits for. One that any of these databases needs waits for none, so no cycle can form.
    fn awaited_database(&self, migration: &ServiceName) -> Option<&'a ServiceName> {
        let database = self.databases.get(migration)?.first()?;
        let ahead = self.with_dependencies(self.databases.values().flatten().copied());
        (!ahead.contains(migration)).then_some(*database)
    }

    pub(crate) fn key(&self, service: &ServiceName) -> ServiceKey {
        ServiceKey { project: self.project.name.clone(), service: service.clone() }
    }

    pub(super) fn record(&self, service: &ServiceName) -> Option<&'a ServiceRecord> {
        self.state.services().get(&self.key(service)).map(AsRef::as_ref)
    }

    /// Whether a migration has a template with which it has never completed. One that a user has stopped is pending, too.
    fn is_pending(&self, service: &ServiceName) -> bool {
        let Some(record) = self.record(service) else { return false };
        if !record.wants_containers() || record.rollout.stage == Stage::Done {
            return false;
        }
        // Only the project's coordinator knows the nodes of a global one.
        if self.project.services.get(service).is_some_and(|spec| spec.deploy.mode.is_global()) {
            return true;
        }
        let mut completed = record.completed_job_slots.clone();
        for container in self.state.containers_of(&self.key(service)) {
            if container.one_off.is_none()
                && container.has_completed()
                && container.matches_template(&record.template)
            {
                completed.insert(container.slot);
            }
        }
        (1..=record.replicas).any(|slot| !completed.contains(&Slot(slot)))
    }

    /// These services, and all that they depend on, directly or transitively.
    pub(crate) fn with_dependencies<'s>(
        &self,
        services: impl Iterator<Item = &'s ServiceName>,
    ) -> BTreeSet<ServiceName> {
        let mut unvisited: Vec<ServiceName> = services.cloned().collect();
        let mut all = BTreeSet::new();
        while let Some(service) = unvisited.pop() {
            let spec = self.project.services.get(&service);
            if all.insert(service) {
                unvisited
                    .extend(spec.into_iter().flat_map(|spec| reconcile::dependencies_of(spec)));
            }
        }
        all
    }

    /// The running migrations that belong to an earlier version.
    pub(crate) fn earlier(&self) -> impl Iterator<Item = &'a ContainerRecord> + '_ {
        self.running.iter().copied().filter(|container| {
            let service = &container.service.service;
            self.record(service).is_none_or(|record| {
                self.facts.transition.drops(service, record)
                    || !container.matches_template(&record.template)
            })
        })
    }

    /// What a service of the current version waits for before it is started or updated.
    pub(crate) fn wait_of(&self, service: &ServiceName) -> Option<UpdateWait<'a>> {
        let transition = &self.facts.transition;
        let is_restored = transition.is_restored(service);
        let pending = self.pending.iter().copied();
        let awaited = pending.filter(|migration| !is_restored || transition.is_restored(migration));
        // A service names its own migration first.
        let spec = self.project.services.get(service)?;
        let awaited = awaited.min_by_key(|migration| !spec.depends_on.contains_key(*migration));
        if is_restored && awaited.is_none() {
            return None;
        }
        if let Some(earlier) = self.earlier().next() {
            return Some(UpdateWait::Queue(&earlier.service));
        }
        if let Some(database) = self.awaited_database(service) {
            return Some(UpdateWait::Database(database));
        }
        awaited.filter(|_| !self.needed.contains(service)).map(UpdateWait::Migration)
    }

    /// What the rollout of a service waits for. A new service replaces nothing, so it waits for no migration of its version.
    pub(crate) fn update_wait_of(&self, service: &ServiceName) -> Option<UpdateWait<'a>> {
        let is_retiring = self.facts.transition.is_retiring(service);
        if self.running.is_empty() && self.pending.is_empty() && !is_retiring {
            return None;
        }
        let record = self.record(service)?;
        let is_updated = match record.rollout.stage {
            Stage::Progressing | Stage::Canary | Stage::Paused => true,
            Stage::Done | Stage::RollingBack => false,
        };
        if !is_updated || record.desired_state != DesiredState::Run {
            return None;
        }
        if is_retiring {
            return Some(UpdateWait::Removal);
        }
        self.wait_of(service)
            .filter(|wait| !matches!(wait, UpdateWait::Migration(_)) || record.previous.is_some())
    }

    /// The template with which a service still runs, if its update waits for migrations.
    pub(crate) fn held_template(&self, service: &ServiceName) -> Option<&'a Template> {
        self.update_wait_of(service).filter(|_| !self.facts.migrations.contains(service))?;
        self.record(service)?.previous.as_deref()
    }

    /// The part of a service in the current version.
    pub(crate) fn role_of(&self, service: &ServiceName) -> VersionRole {
        VersionRole {
            is_migration: self.facts.migrations.contains(service),
            is_restored: self.facts.transition.is_restored(service),
            update_waits_for: self.update_wait_of(service).map(|wait| wait.describe().into()),
            start_waits_for: None,
            may_get_room: false,
        }
    }

    /// The first service that must still roll out before the retiring ones are removed. One that was rolled back or
    /// removed never does.
    pub(crate) fn unfinished_successor(&self) -> Option<ServiceName> {
        let successors = self.facts.transition.successors.iter();
        successors.filter_map(|name| name.parse().ok()).find(|service| {
            self.record(service).is_none_or(|record| {
                record.replicas != 0
                    && (record.rollout.stage != Stage::Done
                        || record.rollout.last_failure.is_some())
            })
        })
    }
}

/// Whether a migration runs in the project of any of these services.
pub(crate) fn runs_migration(store: &Store, services: &[ServiceKey]) -> bool {
    let projects: BTreeSet<&ProjectName> = services.iter().map(|key| &key.project).collect();
    let mut progress = projects.into_iter().filter_map(|name| VersionProgress::of(store, name));
    progress.any(|progress| !progress.running.is_empty())
}
