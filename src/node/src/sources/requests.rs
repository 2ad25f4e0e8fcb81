//! Carries out the requests about sources and variables.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ClusterState, FILE_SETS, PREVIEWS, PreviewStage, RELEASE_TAGS, RepositoryRecord,
    SOURCES, SealedSecret, SecretPath, SourceRecord, SourceSecret, SourceStage,
};
use fizz_model::{
    ProjectName, WallTime,
    git::{STORED_FILES_MAX, is_file_name},
};

use super::{
    Provenance, SourceRequest, VariableScope,
    failed_rollouts::fail_rollout,
    origins::{release_origin, source_removal},
    preview_requests::{record_branches, refresh, removal_by_user, step_changes},
    previews::{finish_copy, request_copy},
    revisions::next_revision,
};
use crate::{
    Now, Refusal, Response,
    secrets::wrapping::{require_secrets_lock_key, wrap_secret},
    store::Store,
};

const SOURCES_MAX: usize = 256;

/// The most variables of a project, and of all projects together.
const VARIABLES_MAX: usize = 512;
const ALL_VARIABLES_MAX: usize = 16_384;

pub(crate) fn change_source(
    store: &mut Store,
    project: &ProjectName,
    request: SourceRequest,
    now: Now,
) -> Result<Response, Refusal> {
    store.state.supports(SOURCES).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let current = store.state.sources().get(project).map(|it| SourceRecord::clone(it));
    let existing =
        || current.clone().ok_or(Refusal::NotFound { what: "source", name: project.to_string() });
    let revised = |source| vec![next_revision(project, source, now.wall)];
    let changes = match request {
        SourceRequest::Set { source, repository, file } => {
            set(store, project, *source, (repository, file), now.wall)?
        }
        SourceRequest::Remove => {
            let source = existing()?;
            match source.preview() {
                Some(preview) => removal_by_user(&store.state, project, &source, preview, now),
                None => source_removal(&store.state, project, &source),
            }
        }
        SourceRequest::Pause(_) | SourceRequest::Sync { .. } | SourceRequest::Refresh
            if is_inactive_preview(&store.state, project) =>
        {
            return Err(not_active(&store.state, project));
        }
        SourceRequest::Pause(is_paused) => revised(SourceRecord { is_paused, ..existing()? }),
        SourceRequest::Sync { force } => {
            let source = existing()?;
            if source.is_paused {
                return Err(Refusal::Conflict(format!(
                    "the source of `{project}` is paused: run `fizz git resume {project}`"
                )));
            }
            // The commit of a failed rollout counts as deployed, so that others skip it.
            let has_failed = store.state.failed_rollouts().get(project).is_some()
                || skips_failed_commit(&store.state, project);
            let forced = if force || has_failed { now.wall } else { source.forced };
            revised(SourceRecord { forced, ..source })
        }
        SourceRequest::Approve(hash) => {
            let stage = store.state.source_statuses().get(project).map(|it| &it.stage);
            if !matches!(stage, Some(SourceStage::AwaitingApproval(awaited, _)) if *awaited == hash)
            {
                return Err(Refusal::Conflict(format!(
                    "`{project}` no longer waits for the approval of these changes: see `fizz git ls`"
                )));
            }
            revised(SourceRecord { approved: Some(hash), ..existing()? })
        }
        SourceRequest::Refresh => refresh(&store.state, project, &existing()?, now)?,
        SourceRequest::Variables(scope, variables) => {
            set_variables(store, project, scope, variables)?
        }
        SourceRequest::Progress(status) => {
            existing()?;
            vec![Change::SourceStatus(project.clone(), Some(Arc::new(status)))]
        }
        SourceRequest::FailRollout(version, reason) => {
            vec![fail_rollout(store, project, version, &reason, now)?]
        }
        SourceRequest::Branches(references) => {
            Vec::from_iter(record_branches(store, project, &references, now))
        }
        SourceRequest::Preview(step) => step_changes(store, project, step, now)?,
        SourceRequest::Copy(parts) => request_copy(&store.state, project, parts)?,
        SourceRequest::Copied(requested, stage) => {
            finish_copy(store, project, requested, stage, now)?
        }
    };
    store.write_batch(changes, now);
    Ok(Response::Done)
}

/// Whether a project is a preview whose containers and data are being removed.
pub(crate) fn is_inactive_preview(state: &ClusterState, project: &ProjectName) -> bool {
    let preview = state.sources().get(project).and_then(|source| source.preview());
    preview.is_some_and(|preview| preview.stage != PreviewStage::Active)
}

fn not_active(state: &ClusterState, project: &ProjectName) -> Refusal {
    let why = if state.sources().get(project).is_some_and(|source| source.is_clearing()) {
        "is being refreshed: wait for that with `fizz git logs --follow`"
    } else {
        "is being removed: push a commit to its branch to get a new one"
    };
    Refusal::Conflict(format!("the preview `{project}` {why}"))
}

fn skips_failed_commit(state: &ClusterState, project: &ProjectName) -> bool {
    let running = state.deployments().get(project).and_then(|it| Provenance::of(&it.model));
    running.and_then(|it| it.skipped).is_some_and(|it| it.has_failed)
}

fn set(
    store: &Store,
    project: &ProjectName,
    mut source: SourceRecord,
    (repository, file): (Option<(RepositoryRecord, SealedSecret)>, Option<SealedSecret>),
    now: WallTime,
) -> Result<Vec<Change>, Refusal> {
    require_secrets_lock_key(store)?;
    let state = &store.state;
    if source.skips_prereleases() {
        state.supports(RELEASE_TAGS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    }
    if source.preview_settings().is_some() {
        state.supports(PREVIEWS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    }
    let old = state.sources().get(project);
    if let Some(parent) = old.and_then(|old| old.preview()).map(|preview| &preview.parent) {
        return Err(Refusal::Conflict(format!(
            "`{project}` is a preview of `{parent}`, and follows its settings: change the source of `{parent}`"
        )));
    }
    let url = source.git.as_ref().map(|(url, _)| url.clone());
    let mut changes = vec![];
    match old {
        Some(old) if old.git.as_ref().map(|(url, _)| url) == url.as_ref() => {
            source.revision = old.revision
        }
        Some(old) => {
            changes = release_origin(state, project, old);
            if !changes.is_empty() && !has_never_worked(state, project, old) {
                let lost = match &old.git {
                    Some((url, _)) => format!("follows {url}, whose token, keys and webhook"),
                    None => "has a pasted file, which".to_owned(),
                };
                return Err(Refusal::Conflict(format!(
                    "`{project}` {lost} would be deleted: if you are sure, run `fizz git rm {project}` first"
                )));
            }
        }
        None if state.sources().iter().filter(|(_, it)| it.preview().is_none()).count()
            < SOURCES_MAX => {}
        None => {
            return Err(Refusal::Conflict(format!(
                "a cluster can have at most {SOURCES_MAX} sources"
            )));
        }
    }
    let has_same_url = old.and_then(|old| old.git.as_ref()).map(|(url, _)| url) == url.as_ref();
    if state.branches().get(project).is_some()
        && (source.preview_settings().is_none() || !has_same_url)
    {
        changes.push(Change::Branches(project.clone(), None));
    }
    match (url, repository) {
        (Some(url), Some((record, sealed))) => {
            changes.push(secret_change(store, SourceSecret::Repository(url.clone()), Some(sealed)));
            changes.push(Change::Repository(url, Some(Arc::new(record))));
        }
        (Some(url), None) if state.repositories().get(&url).is_none() => {
            return Err(Refusal::Conflict(format!(
                "{url} was removed meanwhile: add the source again"
            )));
        }
        (Some(_), None) => {}
        (None, _) => changes.push(secret_change(store, SourceSecret::File(project.clone()), file)),
    }
    changes.push(next_revision(project, SourceRecord { forced: now, ..source }, now));
    Ok(changes)
}

/// Whether a source's repository could never be read, as after a typo in its URL.
fn has_never_worked(state: &ClusterState, project: &ProjectName, source: &SourceRecord) -> bool {
    // A restored cluster has no earlier polls.
    let deployed = state.deployments().get(project).and_then(|it| Provenance::of(&it.model));
    let poll = source.git.as_ref().and_then(|(url, _)| state.polls().get(url));
    poll.is_some_and(|it| it.heads.is_empty()) && deployed.is_none()
}

fn set_variables(
    store: &Store,
    project: &ProjectName,
    scope: VariableScope,
    variables: BTreeMap<String, Option<SealedSecret>>,
) -> Result<Vec<Change>, Refusal> {
    require_secrets_lock_key(store)?;
    if scope == VariableScope::Previews {
        store.state.supports(PREVIEWS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    }
    if variables.iter().any(|(name, value)| is_file_name(name) && value.is_some()) {
        store.state.supports(FILE_SETS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    }
    let stored: BTreeMap<_, _> = scope.variables(&store.state, project).collect();
    if let Some((name, _)) =
        variables.iter().find(|(name, value)| value.is_none() && !stored.contains_key(name))
    {
        return Err(Refusal::NotFound { what: "variable", name: name.clone() });
    }
    let added = variables.keys().filter(|name| !stored.contains_key(name)).count();
    let paths = store.state.secrets().iter().map(|(path, _)| path);
    let all = paths
        .filter(|path| {
            matches!(
                path,
                SecretPath::Source(SourceSecret::Variable(..) | SourceSecret::PreviewVariable(..))
            )
        })
        .count();
    if added != 0 && (stored.len() + added > VARIABLES_MAX || all + added > ALL_VARIABLES_MAX) {
        return Err(Refusal::Conflict(format!(
            "a project can have at most {VARIABLES_MAX} variables, and a cluster {ALL_VARIABLES_MAX}: remove some with \
             `fizz env unset`"
        )));
    }
    let names =
        stored.keys().copied().chain(variables.keys().filter(|name| !stored.contains_key(name)));
    if added != 0 && names.filter(|name| is_file_name(name)).count() > STORED_FILES_MAX {
        return Err(Refusal::Conflict(format!(
            "a project can store at most {STORED_FILES_MAX} files: commit some, or remove them with `fizz env unset`"
        )));
    }
    let changes = variables
        .into_iter()
        .map(|(name, value)| secret_change(store, scope.secret(project, &name), value));
    Ok(changes.collect())
}

fn secret_change(store: &Store, secret: SourceSecret, sealed: Option<SealedSecret>) -> Change {
    let path = SecretPath::Source(secret);
    let wrapped = sealed.map(|sealed| Arc::new(wrap_secret(store, &path, sealed)));
    Change::Secret(path, wrapped)
}
