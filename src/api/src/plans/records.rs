//! Describes the writes of silences, notices, sources, secrets, variables, moves and reverts.

use std::collections::BTreeSet;

use fizz_alerts::{covers, notices};
use fizz_cluster::state::{
    Change, MovePhase, PreviewStage, RevertRecord, RevertStage, SecretPath, SilenceRecord,
    SourceRecord, SourceSecret, VolumeRecord,
};
use fizz_model::{ProjectName, SecretScope};
use fizz_node::{NodeView, sources::preview_settings};
use fizz_wire::{ActionPlan, ContainerAction, DataChange, DataEffect};

use super::services::plan_interruption;
use crate::app::App;

#[expect(clippy::wildcard_enum_match_arm, reason = "planned requests write few kinds of records")]
pub(super) fn describe(app: &App, view: &NodeView, changes: &[Change], plan: &mut ActionPlan) {
    for change in changes {
        match change {
            Change::Silence(subject, Some(record)) => silence(app, subject, record, plan),
            Change::Silence(subject, None) => end_of_silence(app, view, subject, plan),
            Change::Notice(id, _) => {
                let own = notices(view).map(|it| it.alert).filter(|alert| alert.id == *id);
                plan.steps.extend(own.map(|alert| {
                    format!("Fizz no longer lists this notice, for any user: {}", alert.title)
                }));
            }
            Change::Source(project, record) => {
                plan.steps.push(source(view, project, record.as_deref()));
            }
            Change::Repository(url, None) => {
                plan.steps.push(format!("Fizz forgets {url}, and deletes its keys"));
            }
            Change::Secret(path, sealed) => secret(path, sealed.is_some(), plan),
            Change::Volume(name, Some(record)) => volume_move(view, name, record, plan),
            Change::Revert(name, Some(record)) => revert(view, name, record, plan),
            _ => {}
        }
    }
}

fn silence(app: &App, subject: &str, record: &SilenceRecord, plan: &mut ActionPlan) {
    let until = record.expires.utc().strftime("%Y-%m-%d %H:%M UTC");
    plan.steps.push(format!("Fizz sends no notification about {subject} until {until}"));
    let covered = app.backend.alerts.current().into_iter().filter(|alert| covers(subject, alert));
    plan.steps.extend(covered.map(|alert| format!("this problem stays visible: {}", alert.title)));
}

fn end_of_silence(app: &App, view: &NodeView, subject: &str, plan: &mut ActionPlan) {
    let now = (app.backend.clock)().wall;
    let silences = view.state.silences().iter().filter(|(_, it)| now < it.expires);
    let mut subjects: BTreeSet<&str> = silences.map(|(subject, _)| subject.as_str()).collect();
    if subjects.remove(subject) {
        plan.steps.push(format!("the silence of {subject} ends"));
    }
    let alerts = app.backend.alerts.current();
    subjects.retain(|other| alerts.iter().any(|it| covers(subject, it) && covers(other, it)));
    plan.warnings.extend(subjects.into_iter().map(|other| {
        format!("another silence still covers it; end that with `fizz alert unsilence '{other}'`")
    }));
}

fn source(view: &NodeView, project: &ProjectName, new: Option<&SourceRecord>) -> String {
    let was_paused = view.state.sources().get(project).is_some_and(|old| old.is_paused);
    let had_previews = preview_settings(&view.state, project).is_some();
    match new {
        Some(new) if new.is_clearing() => {
            let data = match new.preview().and_then(|it| it.origin.as_ref()) {
                Some(origin) => format!("on a fresh copy of the data of {}", origin.project),
                None => "with empty data".to_owned(),
            };
            format!("the data of the preview {project} is deleted, and it starts again {data}")
        }
        Some(new) if new.preview().is_some_and(|it| it.stage != PreviewStage::Active) => {
            format!(
                "the preview {project} is removed with its data. The next commit of its branch gets a new one"
            )
        }
        None if had_previews => format!(
            "project {project} no longer has a source. Its variables and its deployed services stay, and its \
             previews are removed with their data"
        ),
        None => format!(
            "project {project} no longer has a source. Its variables and its deployed services stay"
        ),
        Some(new) if new.is_paused => {
            format!(
                "the source of {project} is paused: Fizz deploys no commit or variable until you resume it"
            )
        }
        Some(_) if was_paused => {
            format!("Fizz deploys the changes in the source of {project} again")
        }
        Some(_) => format!("Fizz checks the source of {project} now, and deploys its changes"),
    }
}

fn secret(path: &SecretPath, is_stored: bool, plan: &mut ActionPlan) {
    if let SecretPath::Source(SourceSecret::File(_)) = path {
        plan.warnings
            .push("Fizz deletes the pasted Compose file, and any files beside it".to_owned());
    }
    let verb = if is_stored { "sets" } else { "removes" };
    if let SecretPath::Source(SourceSecret::Variable(project, name)) = path {
        plan.steps.push(format!("Fizz {verb} the variable `{name}` of {project}"));
    }
    if let SecretPath::Source(SourceSecret::PreviewVariable(project, name)) = path {
        plan.steps.push(format!("Fizz {verb} the variable `{name}` of the previews of {project}"));
    }
    let SecretPath::External(scope, name) = path else { return };
    if is_stored {
        let users = match scope {
            SecretScope::Cluster => "All projects".to_owned(),
            SecretScope::Project(_) | SecretScope::Service(_) => format!("Only {scope}"),
        };
        plan.steps.push(format!("Fizz stores the value of `{name}` encrypted. {users} can use it"));
    } else {
        plan.steps
            .push(format!("Fizz deletes `{name}` with its earlier values. No service uses it"));
        plan.warnings
            .push("data or backups that need its value can't be opened without it".to_owned());
    }
}

fn volume_move(view: &NodeView, name: &str, record: &VolumeRecord, plan: &mut ActionPlan) {
    let Some(moving) = &record.last_move else { return };
    let to = view.name_of(moving.to);
    if let MovePhase::Failed(_) = moving.phase {
        plan.steps.push(format!("the move of {name} to {to} is cancelled"));
    } else if moving.phase == MovePhase::Precopy {
        let from = view.name_of(moving.from);
        plan.steps.push(format!("Fizz copies {name} from {from} to {to} while its services run"));
        if record.group.last().is_some_and(|last| last == name) {
            plan.steps.push(format!(
                "it then stops them, copies the last changes, verifies the copy, and starts them on {to}"
            ));
        }
        plan_interruption(view, &moving.services, &ContainerAction::Replace, plan);
    }
}

fn revert(view: &NodeView, name: &str, revert: &RevertRecord, plan: &mut ActionPlan) {
    if revert.stage == RevertStage::Abandoned {
        plan.warnings
            .push(format!("the revert of {name} is abandoned, and its current data stays"));
        return;
    }
    let node = view.name_of(revert.node);
    let Some(suffix) = &revert.suffix else {
        plan.steps.push(format!("node {node} sets {name} aside, so that it starts empty"));
        return;
    };
    plan.steps.push(format!(
        "node {node} puts `{name}{suffix}` in the place of {name}, and keeps the current data as another copy"
    ));
    plan.data.push(DataChange {
        effect: DataEffect::Reverted,
        subject: format!("`{name}`"),
        message: "loses all writes since that copy".to_owned(),
        last_backup_ms: None,
    });
    plan_interruption(view, &revert.services, &ContainerAction::Restart, plan);
}
