//! Ends an automatic rollout that has failed.

use std::sync::Arc;

use fizz_cluster::state::{Change, FailedRolloutRecord};
use fizz_model::ProjectName;

use super::{AutomaticRollout, failures::REASON_CHARS_MAX};
use crate::{
    Now, Refusal, RollbackRequest,
    deployments::{
        opened_data::{KeptServices, explain_kept},
        rollout::{RollbackMode, roll_back, rollback_target},
        watches::unmarked_version,
    },
    store::Store,
};

/// Rolls a failed version back. Returns the record of its failure.
pub(super) fn fail_rollout(
    store: &mut Store,
    project: &ProjectName,
    version: u64,
    reason: &str,
    now: Now,
) -> Result<Change, Refusal> {
    let rollout =
        AutomaticRollout::current(&store.state, project).filter(|it| it.version == version);
    let rollout = rollout.ok_or_else(|| {
        Refusal::Conflict(format!("`{project}` is no longer at version {version}"))
    })?;
    let mut reason: String = reason.chars().take(REASON_CHARS_MAX).collect();
    // The fallback may have been marked since this rollout began.
    let fallback = rollout.fallback.map(|version| unmarked_version(&store.state, project, version));
    let request = RollbackRequest {
        project: project.clone(),
        service: None,
        version: fallback,
        content: None,
        runs_migrations: false,
        if_version: Some(version),
        dry_run: false,
    };
    let mut returned_to = None;
    if fallback.is_some() {
        match roll_back_except_data(store, &request, now) {
            Ok(kept) => {
                returned_to = fallback;
                if !kept.with_data.is_empty() {
                    reason = format!("{reason}; {}", explain_kept(&kept.with_data));
                }
            }
            Err(refusal) => reason = format!("{reason}; it can't be rolled back: {refusal}"),
        }
    }
    let record = FailedRolloutRecord {
        time: now.wall,
        version,
        subject: rollout.subject,
        reason,
        returned_to,
    };
    Ok(Change::FailedRollout(project.clone(), Some(Arc::new(record))))
}

/// Rolls back all services but those that have opened their data with the failed version. Returns those.
fn roll_back_except_data(
    store: &mut Store,
    request: &RollbackRequest,
    now: Now,
) -> Result<KeptServices, Refusal> {
    let (_, target) = rollback_target(&store.state, request)?;
    let kept = KeptServices::find(store, &request.project, &target)?;
    if kept.leave_nothing_to_restore(store, &request.project, &target) {
        return Err(Refusal::Conflict(explain_kept(&kept.with_data)));
    }

    roll_back(store, request, RollbackMode::Automatic(&kept), now)?;
    Ok(kept)
}
