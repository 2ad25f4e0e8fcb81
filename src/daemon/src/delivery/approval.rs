//! The changes of a source that wait for `fizz git approve`.

use base64::{Engine, engine::general_purpose::STANDARD};
use fizz_client::Project;
use fizz_model::counted;
use fizz_wire::{FieldChange, Plan, PlannedAction};
use serde_json::{Value, json};

use super::{inventory::Inventory, job::Job};

/// The keys of a service that a source writes in another form than `fizz up`. They have paths in the checkout, or an
/// [`Inventory`] covers them.
const REWRITTEN_KEYS: [&str; 7] =
    ["build", "configs", "develop", "environment", "pre_start", "secrets", "volumes"];

/// A change that needs approval.
struct Change {
    /// What the approval is for. Unlike the message, it does not depend on the time.
    effect: String,
    subject: String,
    message: String,
}

impl Change {
    fn new(subject: String, message: String) -> Self {
        Self { effect: message.clone(), subject, message }
    }
}

/// The changes that wait.
pub(super) struct MissingApproval {
    /// What a user approves: these changes of this version only.
    pub(super) hash: String,
    /// One line for each change.
    pub(super) changes: String,
}

/// The changes of a plan that a user has yet to approve.
pub(super) fn missing_approval(
    job: &Job,
    project: &Project,
    plan: &Plan,
    fingerprint: &str,
) -> Result<Option<MissingApproval>, String> {
    // The data of a preview is disposable.
    if job.preview.is_some() {
        return Ok(None);
    }
    let data = plan.data.iter().filter(|change| change.needs_confirmation()).map(|change| Change {
        effect: change.effect.as_str().to_owned(),
        subject: change.subject.clone(),
        message: change.message.clone(),
    });
    let mut changes: Vec<Change> = data.collect();
    if let Some(undone) = job.undone_rollback {
        changes.push(Change::new(format!("project {}", job.project), undone.message().to_owned()));
    }
    if let Some(why) = &job.lower_tag {
        changes.push(Change::new(format!("project {}", job.project), why.clone()));
    }
    for service in plan.services.iter().filter(|it| job.later_services.contains(&it.service)) {
        if service.action == PlannedAction::Replace {
            let message = "returns to an earlier version, although a later one has opened its data";
            changes.push(Change::new(format!("service {}", service.service), message.to_owned()));
        }
    }
    if let Some(running) = &job.taken_over {
        changes.extend(takeover_changes(job, running, project, plan)?);
    }
    let effects: Vec<_> = changes.iter().map(|it| (&it.effect, &it.subject)).collect();
    let hash = job.hash(json!([fingerprint, effects]).to_string().as_bytes());
    if changes.is_empty() || job.approved.as_ref() == Some(&hash) {
        return Ok(None);
    }
    let lines: Vec<String> =
        changes.iter().map(|it| format!("{}: {}", it.subject, it.message)).collect();
    Ok(Some(MissingApproval { hash, changes: lines.join("\n") }))
}

/// What the services of a user's version lose. The source may be the wrong one, or lack what the user had beside Git.
fn takeover_changes(
    job: &Job,
    running: &Inventory,
    project: &Project,
    plan: &Plan,
) -> Result<Vec<Change>, String> {
    let new = Inventory::of(&project.spec, &|bytes| job.hash(bytes), &|_, key, _| {
        let text = project.secrets.get(key).map_or("", String::as_str);
        STANDARD.decode(text).map_err(|error| error.to_string())
    })?;
    let mut differences = running.differences(&new);
    for service in &plan.services {
        let name = &service.service;
        if service.action == PlannedAction::Remove {
            differences.push((name.clone(), "will be removed".to_owned()));
        } else if service.action != PlannedAction::Create {
            let texts = service.changes.iter().filter_map(describe);
            differences.extend(texts.map(|text| (name.clone(), text)));
            let before = service.replicas_before;
            if service.replicas_after < before {
                let after = counted(service.replicas_after, "replica");
                differences.push((name.clone(), format!("will have {after} instead of {before}")));
            }
        }
    }
    differences.sort();
    let changes = differences.into_iter();
    Ok(changes.map(|(service, text)| Change::new(format!("service {service}"), text)).collect())
}

/// A changed setting in words. Any value but the name of an image may contain a password.
fn describe(FieldChange { path, before, after }: &FieldChange) -> Option<String> {
    let key = path.split(['.', '[']).next()?;
    let is_extension = key.starts_with("x-") && key != "x-fizz";
    // `fizz scale` may have set the number that the file has now.
    let is_scale = ["scale", "deploy.replicas"].contains(&path.as_str());
    // The daemon sets this key for a variable that has become a reference to a secret.
    let added = if before.is_none() { after.as_ref() } else { None };
    let is_sealing = (path == "x-fizz" && added == Some(&json!({"placeholders": true})))
        || (path == "x-fizz.placeholders" && added == Some(&json!(true)));
    if REWRITTEN_KEYS.contains(&key) || is_extension || is_scale || is_sealing {
        return None;
    }
    Some(match (key, before, after) {
        ("image", Some(Value::String(before)), Some(Value::String(after))) => {
            format!("its image will be {after} instead of {before}")
        }
        _ => format!("`{path}` will change"),
    })
}
