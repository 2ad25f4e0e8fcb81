//! Decodes the Compose definitions of deployments from their stored JSON, as they are needed for reconciling. A large
//! deployment of another node is decoded over several steps of the event loop.

use std::{collections::BTreeSet, sync::Arc};

use fizz_model::{ProjectName, ServiceName, spec::ExtendedProject};

use super::Store;
use crate::{
    Now,
    projects::{DEFINITIONS_MAX, Decoding, parsed_project::ParsedProject},
};

/// The number of services from which parsing a project takes a whole step.
const LARGE_PROJECT_SERVICES: usize = 256;

impl Store {
    /// Decodes projects that other nodes have changed, up to [`DEFINITIONS_MAX`] definitions. Rate-limited projects are
    /// left out. Returns whether this step has time left to reconcile, which it has not after a large project was parsed.
    pub(crate) fn decode_due_projects(&mut self, now: Now) -> bool {
        let due: Vec<ProjectName> = self
            .projects
            .awaiting_decode()
            .filter(|project| self.work_queue.rate_limited_until(project, now.monotonic).is_none())
            .cloned()
            .collect();
        let mut budget = DEFINITIONS_MAX;
        for name in due {
            if budget == 0 {
                break;
            }
            let decoding = self.decode_within_budget(&name, &mut budget);
            if !matches!(decoding, Decoding::Partial) {
                self.projects.mark_clean(&name);
            }
            let services = self.projects.get(&name).map_or(0, |parsed| parsed.spec.services.len());
            if matches!(decoding, Decoding::Changed) && services >= LARGE_PROJECT_SERVICES {
                self.work_queue.enqueue(&name);
                return false;
            }
        }
        true
    }

    /// Decodes all projects that have changed.
    pub(crate) fn decode_changed_projects(&mut self) {
        for name in self.projects.take_dirty() {
            self.reparse_project(&name);
        }
    }

    /// Decodes a project from its current records.
    pub(crate) fn reparse_project(&mut self, name: &ProjectName) {
        if self.rehearsed.is_none() {
            let mut unlimited = usize::MAX;
            self.decode_within_budget(name, &mut unlimited);
        }
    }

    /// The same, without decoding the services whose specs `known` has already.
    pub(crate) fn reparse_with_specs(
        &mut self,
        name: &ProjectName,
        known: Option<&ExtendedProject>,
        services: &BTreeSet<ServiceName>,
    ) {
        if self.rehearsed.is_none()
            && let Some(spec) = known
        {
            self.projects.cache_specs(&self.state, name, spec, services);
        }
        self.reparse_project(name);
    }

    /// Keeps the parsed project of a new deployment until it is decoded, unless that is only rehearsed.
    pub(crate) fn set_planned_project(&mut self, name: &ProjectName, parsed: ParsedProject) {
        if self.rehearsed.is_none() {
            self.projects.set_planned(name, parsed);
        }
    }

    /// Decodes at most `budget` definitions of a deployment, and subtracts their number from it.
    fn decode_within_budget(&mut self, name: &ProjectName, budget: &mut usize) -> Decoding {
        let decoding = self.projects.decode(&self.state, name, budget);
        match &decoding {
            Decoding::Partial => return decoding,
            Decoding::Unchanged => {}
            Decoding::Changed => self.host.advertised_inventory.recompute(&self.projects),
            Decoding::Unreadable(refusal) => {
                let reason: Arc<str> = format!("this release cannot read it: {refusal}").into();
                for (key, _) in self.state.services_of(name) {
                    self.last_published_status.service_unreadable(key, &reason);
                }
                self.host.advertised_inventory.recompute(&self.projects);
            }
        }
        self.update_resource_claims(name);
        decoding
    }
}
