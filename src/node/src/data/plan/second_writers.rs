//! Finds the services of a deployment that may have been renamed: a service begins to write to the data of a deployed one
//! that is not in the same Compose file. The agent never lets both run.

use std::collections::BTreeSet;

use fizz_cluster::state::{DesiredState, ServiceRecord};
use fizz_model::{ServiceKey, ServiceName, spec::ProjectSpec};
use serde_json::Value;

use crate::{
    DataChange, DataEffect,
    data::writers::{
        Access, accesses, accesses_of_service, or_all_of, should_run, written_by_both,
    },
    deployments::{decision::ServiceDecision, init::is_init_container_of},
    projects::{
        renames::{Rename, renames_in, stored_renames},
        transition::Transition,
    },
    store::Store,
};

/// A deployment or rollback that is about to be applied.
pub(crate) struct NextVersion<'a> {
    pub(crate) store: &'a Store,
    pub(crate) project: &'a ProjectSpec,
    /// The services of the same file that `project` lacks, because their profiles are inactive.
    pub(crate) inactive: &'a [ServiceName],
    pub(crate) decisions: &'a [ServiceDecision],
    pub(crate) removed: &'a [ServiceKey],
    /// The transition to the version that is deployed now.
    transition: Transition,
}

impl<'a> NextVersion<'a> {
    pub(crate) fn new(
        store: &'a Store,
        project: &'a ProjectSpec,
        inactive: &'a [ServiceName],
        decisions: &'a [ServiceDecision],
        removed: &'a [ServiceKey],
    ) -> Self {
        let transition = Transition::of(&store.state, &project.name);
        Self { store, project, inactive, decisions, removed, transition }
    }

    /// The pairs of services that must not run at once. `models` are those that the version is made from: a stored model
    /// comes with its orphans, so only its own pairs tell that they were not in the file.
    pub(crate) fn renames(&self, models: &[&Value]) -> BTreeSet<Rename> {
        let deployment = self.store.state.deployments().get(&self.project.name);
        let current = deployment.map(|deployment| stored_renames(&deployment.model));
        let current = current.unwrap_or_default();
        let mut renames: BTreeSet<Rename> = current.clone();
        renames.retain(|rename| !(self.is_in_file(&rename.new) && self.is_in_file(&rename.old)));
        for rename in models.iter().flat_map(|model| renames_in(model)).chain(self.new_renames()) {
            let reversed = rename.reversed();
            if !renames.contains(&reversed) {
                renames.insert(if current.contains(&reversed) { reversed } else { rename });
            }
        }
        renames.retain(|rename| self.stays(&rename.new) && self.stays(&rename.old));
        renames.into_iter().map(|rename| self.with_precedence(rename)).collect()
    }

    /// The pairs of a service that this version drops, and one that takes over its data.
    pub(crate) fn takeovers(&self) -> Vec<Rename> {
        let deployment = self.store.state.deployments().get(&self.project.name);
        let stored = deployment.map(|deployment| stored_renames(&deployment.model));
        let mut takeovers = vec![];
        for rename in stored.into_iter().flatten().chain(self.new_renames()) {
            match (self.stays(&rename.new), self.stays(&rename.old)) {
                (true, false) => takeovers.push(rename),
                (false, true) => takeovers.push(rename.reversed()),
                (true, true) | (false, false) => {}
            }
        }
        takeovers
    }

    /// Reverses a rename if only its new service should run, and the old one is started now.
    fn with_precedence(&self, rename: Rename) -> Rename {
        let should_run = |service| should_run(self.store, &self.key(service));
        let is_taken_over = should_run(&rename.new) && !should_run(&rename.old);
        if is_taken_over && self.is_started(&rename.old) { rename.reversed() } else { rename }
    }

    /// The lines of the plan for the services that will wait.
    pub(crate) fn data_changes(&self, renames: &BTreeSet<Rename>) -> Vec<DataChange> {
        let changes = renames.iter().filter_map(|Rename { new, old }| {
            let is_init_container = self.project.services.get(new)?.init_container_of().is_some();
            let is_held = should_run(self.store, &self.key(old)) || self.is_started(old);
            if !is_held || is_init_container || self.decision(new).is_none() {
                return None;
            }
            let own = self.accesses(new)?;
            let others = or_all_of(self.accesses(old), &own);
            let data = written_by_both(&own, &others).next()?;
            Some(DataChange {
                effect: DataEffect::SecondWriter,
                subject: data.describe(),
                message: format!(
                    "{new} waits until {old} has stopped, because both write to it; if {old} was renamed, use \
                     --remove-orphans"
                ),
                last_backup: None,
            })
        });
        changes.collect()
    }

    /// The applied services that begin to write to the data of an orphan. Those that did so before keep running.
    fn new_renames(&self) -> Vec<Rename> {
        let deployed = self.store.state.services_of(&self.project.name).map(|(key, _)| key);
        let mut renames = vec![];
        for orphan in deployed.filter(|key| !self.is_in_file(&key.service)) {
            let others = accesses_of_service(self.store, orphan);
            if others.as_ref().is_some_and(Vec::is_empty) {
                continue;
            }
            for decision in self.decisions {
                let service = &decision.plan.service;
                let before = if self.is_deployed(service) {
                    accesses_of_service(self.store, &self.key(service)).unwrap_or_default()
                } else {
                    vec![]
                };
                let own = self.accesses(service).unwrap_or_default();
                let writes_new_data = written_by_both(&own, &or_all_of(others.clone(), &own))
                    .any(|data| !before.iter().any(|old| old.is_written && old.name == data.name));
                if writes_new_data {
                    renames.push(Rename { new: service.clone(), old: orphan.service.clone() });
                }
            }
        }
        renames
    }

    /// What a service mounts in this version, if this node can read that.
    fn accesses(&self, service: &ServiceName) -> Option<Vec<Access>> {
        match self.decision(service).and(self.project.services.get(service)) {
            Some(spec) => Some(accesses(self.store, spec, self.project)),
            None => accesses_of_service(self.store, &self.key(service)),
        }
    }

    fn is_in_file(&self, service: &ServiceName) -> bool {
        self.project.services.contains_key(service)
            || self.inactive.contains(service)
            || is_init_container_of(self.store, &self.key(service), self.inactive)
    }

    fn is_deployed(&self, service: &ServiceName) -> bool {
        let record = self.store.state.services().get(&self.key(service));
        record.is_some_and(|record| !self.transition.drops(service, record))
    }

    fn stays(&self, service: &ServiceName) -> bool {
        self.decision(service).is_some()
            || (self.is_deployed(service) && !self.removed.contains(&self.key(service)))
    }

    fn is_started(&self, service: &ServiceName) -> bool {
        self.decision(service).is_some_and(|record| record.desired_state == DesiredState::Run)
    }

    fn decision(&self, service: &ServiceName) -> Option<&ServiceRecord> {
        let decision = self.decisions.iter().find(|decision| decision.plan.service == *service);
        decision.map(|decision| &decision.record)
    }

    fn key(&self, service: &ServiceName) -> ServiceKey {
        ServiceKey { project: self.project.name.clone(), service: service.clone() }
    }
}
