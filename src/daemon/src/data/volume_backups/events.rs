//! Publishes the events of backups, removals and restores, and logs them.

use fizz_model::Millis;
use fizz_node::BackupSource;
use fizz_storage::restic::Snapshot;
use fizz_wire::{Event, EventKind, VolumeBackedUp, VolumeRestored};
use tracing::{info, warn};

use super::context::Context;

pub(super) fn backed_up(
    context: &Context,
    source: &BackupSource,
    result: &Result<VolumeBackedUp, String>,
) {
    let outcome = result.as_ref().map(|done| {
        let notes = [
            done.is_new_repository.then(|| format!("created {}", done.repository)),
            done.repository_warning.clone(),
            done.paused_ms.map(|ms| format!("containers were paused for {}", Millis(ms))),
            done.is_verified.then(|| "verified".to_owned()),
        ];
        let notes = notes.into_iter().flatten().chain(done.warnings.clone());
        let state = if done.mark.is_some() { "marked" } else { "succeeded" };
        (state, reason(&done.snapshot, notes))
    });
    publish(context, EventKind::VolumeBackup, source, outcome);
}

pub(super) fn removed(context: &Context, source: &BackupSource, snapshot: &Snapshot, why: &str) {
    let notes = [
        Some(format!("taken on {} at {}", snapshot.hostname, snapshot.time.utc())),
        snapshot.description.name.as_ref().map(|name| format!("named {name}")),
        Some(why.to_owned()),
    ];
    let reason = reason(&snapshot.id, notes.into_iter().flatten());
    publish(context, EventKind::VolumeBackup, source, Ok(("removed", reason)));
}

pub(super) fn restored(
    context: &Context,
    source: &BackupSource,
    result: &Result<VolumeRestored, String>,
) {
    let outcome =
        result.as_ref().map(|done| ("succeeded", reason(&done.snapshot.id, done.warnings.clone())));
    publish(context, EventKind::VolumeRestore, source, outcome);
}

fn reason(id: &str, notes: impl IntoIterator<Item = String>) -> String {
    [format!("snapshot {id}")].into_iter().chain(notes).collect::<Vec<_>>().join("; ")
}

/// `outcome` is a state with its reason, or an error.
fn publish(
    context: &Context,
    kind: EventKind,
    source: &BackupSource,
    outcome: Result<(&str, String), &String>,
) {
    let (state, reason) = match outcome {
        Ok((state, reason)) => {
            info!(name = %source, reason, "{kind} {state}");
            (state, reason)
        }
        Err(reason) => {
            warn!(name = %source, reason, "{kind} failed");
            ("failed", reason.clone())
        }
    };
    let view = context.node.view();
    let project = view.projects.values().find(|p| source.services(p).next().is_some());
    context.log.append(Event {
        at_ms: context.clock.now().wall.0,
        kind,
        project: project.map(|project| project.name.to_string()),
        name: Some(source.to_string()),
        state: Some(state.to_owned()),
        reason: Some(reason),
        ..Event::default()
    });
}
