//! Decodes the Compose definitions of deployments from their stored JSON, as they are needed for reconciling. A large
//! deployment of another node is decoded over several steps of the event loop.

use std::sync::Arc;

use super::Store;
use crate::{
    model::ProjectName,
    node::{Now, projects::Decoding},
};

/// The maximum number of definitions from other nodes that one step decodes.
const DEFINITIONS_MAX: usize = 64;

impl Store {
    /// Decodes projects that other nodes have changed, up to [`DEFINITIONS_MAX`] definitions. Rate-limited projects are
    /// left out.
    pub(in crate::node) fn decode_due_projects(&mut self, now: Now) {
        let is_rate_limited =
            |name: &ProjectName| self.work_queue.rate_limited_until(name, now.monotonic).is_some();
        let due: Vec<ProjectName> =
            self.projects.dirty().filter(|project| !is_rate_limited(project)).cloned().collect();
        let mut budget = DEFINITIONS_MAX;
        for name in due {
            if budget != 0 && self.decode_within_budget(&name, &mut budget) {
                self.projects.mark_clean(&name);
            }
        }
    }

    /// Decodes all projects that have changed.
    pub(in crate::node) fn decode_changed_projects(&mut self) {
        for name in self.projects.take_dirty() {
            self.reparse_project(&name);
        }
    }

    /// Decodes a project from its current records.
    pub(in crate::node) fn reparse_project(&mut self, name: &ProjectName) {
        let mut unlimited = usize::MAX;
        self.decode_within_budget(name, &mut unlimited);
    }

    /// Decodes at most `budget` definitions of a deployment, and subtracts their number from it. Returns whether all
    /// are decoded.
    fn decode_within_budget(&mut self, name: &ProjectName, budget: &mut usize) -> bool {
        match self.projects.decode(&self.state, name, budget) {
            Decoding::Partial => return false,
            Decoding::Unchanged => {}
            Decoding::Changed => self.host.advertised_resources.recompute(&self.projects),
            Decoding::Unreadable(refusal) => {
                let reason: Arc<str> = format!("this fizz cannot read it: {refusal}").into();
                for (key, _) in self.state.services_of(name) {
                    self.last_reported.service_unreadable(key, &reason);
                }
                self.host.advertised_resources.recompute(&self.projects);
            }
        }
        self.update_resource_claims(name);
        true
    }
}
