//! The plan of a dry run. The command's requests go to `/v1/plans`, where the daemon rehearses them.

use std::sync::Mutex;

use fizz_io::lock;
use fizz_wire::{ActionPlan, DataChange, ProblemKind};

use crate::error::CliError;

/// Collects the plans of all requests of a command.
#[derive(Debug, Default)]
pub(crate) struct Rehearsal {
    /// `None` until the first request is planned.
    plan: Mutex<Option<ActionPlan>>,
    /// The changes to data that the real command shows before it asks for confirmation.
    data_to_confirm: Mutex<Vec<DataChange>>,
}

impl Rehearsal {
    /// Adds the daemon's response to a request for a plan.
    pub(crate) fn record(&self, response: Result<ActionPlan, CliError>) -> Result<(), CliError> {
        match response {
            Ok(plan) => {
                self.add(plan);
                Ok(())
            }
            // This has the status 404, which callers would take for a resource that is gone.
            Err(error) if error.is_kind(&ProblemKind::NoRoute) => Err(CliError::Failed(
                "the node's version of Fizz can't plan this command, so nothing was done\n  hint: see \
                 `fizz version` and `fizz cluster upgrade`"
                    .to_owned(),
            )),
            Err(error) => Err(error),
        }
    }

    /// Adds a step that follows from the command's options, and not from one of its requests.
    pub(crate) fn add_step(&self, step: String) {
        self.add(ActionPlan { steps: vec![step], ..ActionPlan::default() });
    }

    pub(crate) fn add_data_to_confirm(&self, changes: &[DataChange]) {
        lock(&self.data_to_confirm).extend_from_slice(changes);
    }

    fn add(&self, more: ActionPlan) {
        let mut plan = lock(&self.plan);
        let plan = plan.get_or_insert_default();
        plan.steps.extend(more.steps);
        plan.containers.extend(more.containers);
        plan.data.extend(more.data);
        plan.warnings.extend(more.warnings);
    }

    /// The whole plan, if there is one. A command that failed has only that of the requests that were accepted.
    pub(crate) fn take_plan(&self, has_failed: bool) -> Option<ActionPlan> {
        let mut data = std::mem::take(&mut *lock(&self.data_to_confirm));
        let mut plan = match lock(&self.plan).take() {
            Some(plan) => plan,
            None if has_failed || data.is_empty() => return None,
            None => ActionPlan::default(),
        };
        // The command knows of its later requests, so its line about some data replaces the daemon's.
        plan.data.retain(|planned| data.iter().all(|own| own.subject != planned.subject));
        data.append(&mut plan.data);
        Some(ActionPlan { data, ..plan })
    }
}
