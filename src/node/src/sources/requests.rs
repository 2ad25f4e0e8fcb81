//! Carries out the requests about sources and variables.

use std::{collections::BTreeMap, sync::Arc};

use fizz_cluster::state::{
    Change, ClusterState, FILE_SETS, RELEASE_TAGS, RepositoryRecord, SOURCES, SealedSecret,
    SecretPath, SourceRecord, SourceSecret, SourceStage,
};
use fizz_model::{
    ProjectName, WallTime,
    git::{GitUrl, STORED_FILES_MAX, is_file_name},
};

use super::{Provenance, SourceRequest, failed_rollouts::fail_rollout, revisions::next_revision};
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
            set(store, project, source, (repository, file), now.wall)?
        }
        SourceRequest::Remove => {
            let mut changes = vec![
                Change::Source(project.clone(), None),
                Change::SourceStatus(project.clone(), None),
            ];
            changes.extend(release_origin(&store.state, project, &existing()?));
            changes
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
        SourceRequest::Variables(variables) => set_variables(store, project, variables)?,
        SourceRequest::Progress(status) => {
            existing()?;
            vec![Change::SourceStatus(project.clone(), Some(Arc::new(status)))]
        }
        SourceRequest::FailRollout(version, reason) => {
            vec![fail_rollout(store, project, version, &reason, now)?]
        }
    };
    store.write_batch(changes, now);
    Ok(Response::Done)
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
    let url = source.git.as_ref().map(|(url, _)| url.clone());
    let mut changes = vec![];
    match state.sources().get(project) {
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
        None if state.sources().iter().count() < SOURCES_MAX => {}
        None => {
            return Err(Refusal::Conflict(format!(
                "a cluster can have at most {SOURCES_MAX} sources"
            )));
        }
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

/// Removes the pasted file of a source, or its repository unless another project follows it.
fn release_origin(
    state: &ClusterState,
    project: &ProjectName,
    source: &SourceRecord,
) -> Vec<Change> {
    let removal = |secret| Change::Secret(SecretPath::Source(secret), None);
    match &source.git {
        None => vec![removal(SourceSecret::File(project.clone()))],
        Some((url, _)) if followers(state, url).any(|(other, _)| other != project) => vec![],
        Some((url, _)) => vec![
            Change::Repository(url.clone(), None),
            Change::Poll(url.clone(), None),
            removal(SourceSecret::Repository(url.clone())),
        ],
    }
}

fn set_variables(
    store: &Store,
    project: &ProjectName,
    variables: BTreeMap<String, Option<SealedSecret>>,
) -> Result<Vec<Change>, Refusal> {
    require_secrets_lock_key(store)?;
    if variables.iter().any(|(name, value)| is_file_name(name) && value.is_some()) {
        store.state.supports(FILE_SETS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    }
    let stored: BTreeMap<_, _> = variables_of(&store.state, project).collect();
    if let Some((name, _)) =
        variables.iter().find(|(name, value)| value.is_none() && !stored.contains_key(name))
    {
        return Err(Refusal::NotFound { what: "variable", name: name.clone() });
    }
    let added = variables.keys().filter(|name| !stored.contains_key(name)).count();
    let paths = store.state.secrets().iter().map(|(path, _)| path);
    let all =
        paths.filter(|path| matches!(path, SecretPath::Source(SourceSecret::Variable(..)))).count();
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
    let changes = variables.into_iter().map(|(name, value)| {
        secret_change(store, SourceSecret::Variable(project.clone(), name), value)
    });
    Ok(changes.collect())
}

fn secret_change(store: &Store, secret: SourceSecret, sealed: Option<SealedSecret>) -> Change {
    let path = SecretPath::Source(secret);
    let wrapped = sealed.map(|sealed| Arc::new(wrap_secret(store, &path, sealed)));
    Change::Secret(path, wrapped)
}

/// The variables of a project, by name.
pub fn variables_of<'a>(
    state: &'a ClusterState,
    project: &'a ProjectName,
) -> impl Iterator<Item = (&'a String, &'a SealedSecret)> {
    let first = SecretPath::Source(SourceSecret::Variable(project.clone(), String::new()));
    state.secrets().from(first).map_while(move |(path, sealed)| {
        let SecretPath::Source(SourceSecret::Variable(owner, name)) = path else { return None };
        (owner == project).then_some((name, &**sealed))
    })
}

/// The projects that follow a repository.
pub fn followers<'a>(
    state: &'a ClusterState,
    url: &'a GitUrl,
) -> impl Iterator<Item = (&'a ProjectName, &'a SourceRecord)> {
    let sources = state.sources().iter().map(|(project, source)| (project, &**source));
    sources.filter(move |(_, source)| source.git.as_ref().is_some_and(|(own, _)| own == url))
}
