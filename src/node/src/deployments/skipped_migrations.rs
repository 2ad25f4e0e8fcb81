//! A rollback that does not run the migrations of the version that it restores.

use fizz_model::spec::ProjectSpec;

use super::decision::ServiceDecision;
use crate::{
    PlannedAction, Refusal,
    projects::{
        migrations::{can_skip, migrations_of, skip},
        transition::TRANSITIONS,
    },
    store::Store,
};

/// Lets the restored migrations count as completed.
pub(super) fn skip_migrations(
    store: &Store,
    target: &ProjectSpec,
    decisions: &mut [ServiceDecision],
) -> Result<(), Refusal> {
    store.state.supports(TRANSITIONS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let migrations = migrations_of(target);
    for ServiceDecision { plan, record } in decisions {
        if migrations.contains_key(&plan.service) && can_skip(target, &plan.service) {
            skip(record);
            if matches!(plan.action, PlannedAction::Create | PlannedAction::Replace) {
                plan.action = PlannedAction::Update;
            }
        }
    }
    Ok(())
}
