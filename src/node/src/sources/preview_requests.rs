//! Carries out the steps in the life of a preview.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use fizz_cluster::state::{
    Change, ClusterState, MountedSecret, PREVIEWS, Preview, PreviewStage, SecretPath, SourceRecord,
    SourceRole, SourceSecret,
};
use fizz_compose::host_paths::is_below;
use fizz_model::ProjectName;

use super::{
    origins::source_removal,
    previews::{branch_of, dismiss, forget_copies, next_branches},
    revisions::next_revision,
};
use crate::{Now, Refusal, data::users::DataUsers, request::source::PreviewStep, store::Store};

const ENDING: PreviewStage = PreviewStage::Ending(BTreeSet::new());

/// Records what a poll has found for a parent.
pub(super) fn record_branches(
    store: &Store,
    parent: &ProjectName,
    references: &BTreeMap<String, String>,
    now: Now,
) -> Option<Change> {
    let source = store.state.sources().get(parent)?;
    let before = store.state.branches().get(parent).map(AsRef::as_ref);
    // By a clock that is behind, a new commit would later look old.
    let proven = store.proven_time.map(|proven| proven.at(now)).unwrap_or_default();
    let time = store.cluster.skew_corrected_time(now).max(proven);
    let after = next_branches(before, (source, source.preview_settings()?), references, time);
    (Some(&after) != before).then(|| Change::Branches(parent.clone(), Some(Arc::new(after))))
}

/// The changes of a step. None of them touches a project that is no preview.
pub(super) fn step_changes(
    store: &Store,
    project: &ProjectName,
    step: PreviewStep,
    now: Now,
) -> Result<Vec<Change>, Refusal> {
    let state = &store.state;
    state.supports(PREVIEWS).map_err(|error| Refusal::Conflict(error.to_string()))?;
    let source = state.sources().get(project);
    let current = source.and_then(|source| Some((&**source, source.preview()?)));
    let is_free = source.is_none() && state.deployments().get(project).is_none();
    Ok(match (step, current) {
        (PreviewStep::Write(mut source), _) if is_free || current.is_some() => {
            source.revision = current.map(|(old, _)| old.revision).unwrap_or_default();
            vec![next_revision(project, *source, now.wall)]
        }
        (PreviewStep::End, Some((source, preview))) => {
            deactivation(state, project, at_stage(source, preview, ENDING), now)
        }
        (PreviewStep::Clear, Some((source, _))) if source.is_clearing() => {
            refresh(state, project, source, now)?
        }
        (PreviewStep::Cleaned, Some((source, preview)))
            if preview.stage != PreviewStage::Active =>
        {
            let mut stage = preview.stage.clone();
            if let PreviewStage::Ending(done) | PreviewStage::Clearing(done) = &mut stage {
                done.insert(store.me);
            }
            let users = DataUsers::new(store);
            let own_paths = state.volumes().filter(|(name, it)| {
                it.owner == store.me && is_below(name, &source.folder) && users.of(name).is_empty()
            });
            let released = own_paths.map(|(name, _)| Change::Volume(name.to_owned(), None));
            let cleaned = Arc::new(at_stage(source, preview, stage));
            released.chain([Change::Source(project.clone(), Some(cleaned))]).collect()
        }
        (PreviewStep::Forget, Some((source, Preview { stage: PreviewStage::Ending(_), .. }))) => {
            [source_removal(state, project, source), leftover_records(store, project)].concat()
        }
        (
            PreviewStep::Write(_)
            | PreviewStep::End
            | PreviewStep::Clear
            | PreviewStep::Cleaned
            | PreviewStep::Forget,
            _,
        ) => {
            return Err(Refusal::Conflict(format!("`{project}` has changed in the meantime")));
        }
    })
}

/// Ends a preview for a user. It returns with the next commit of its branch.
pub(super) fn removal_by_user(
    state: &ClusterState,
    project: &ProjectName,
    source: &SourceRecord,
    preview: &Preview,
    now: Now,
) -> Vec<Change> {
    let dismissal = dismiss(state, &preview.parent, branch_of(source));
    let ending = deactivation(state, project, at_stage(source, preview, ENDING), now);
    dismissal.into_iter().chain(ending).collect()
}

/// Deletes the containers and the data of a preview for a user. It then starts like a new one.
pub(super) fn refresh(
    state: &ClusterState,
    project: &ProjectName,
    source: &SourceRecord,
    now: Now,
) -> Result<Vec<Change>, Refusal> {
    let Some(preview) = source.preview() else {
        return Err(Refusal::Conflict(format!(
            "`{project}` is no preview, so Fizz does not replace its data: name one from `fizz git previews {project}`"
        )));
    };
    let clearing = at_stage(source, preview, PreviewStage::Clearing(BTreeSet::new()));
    Ok(deactivation(state, project, clearing, now))
}

/// The paused source of a preview in a stage in which it is not active.
fn at_stage(source: &SourceRecord, preview: &Preview, stage: PreviewStage) -> SourceRecord {
    let role = SourceRole::Preview(Preview { stage, ..preview.clone() });
    SourceRecord { is_paused: true, role, ..source.clone() }
}

fn deactivation(
    state: &ClusterState,
    project: &ProjectName,
    source: SourceRecord,
    now: Now,
) -> Vec<Change> {
    forget_attempts(state, project).chain([next_revision(project, source, now.wall)]).collect()
}

/// A preview that starts again counts its versions from 1, and needs another copy.
fn forget_attempts<'a>(
    state: &'a ClusterState,
    project: &ProjectName,
) -> impl Iterator<Item = Change> + use<'a> {
    let failure =
        state.failed_rollouts().get(project).map(|_| Change::FailedRollout(project.clone(), None));
    forget_copies(state, project).chain(failure)
}

/// Removes what outlasts the deployment of any other project: its variables, its stored secrets, its notices, and the
/// records of its data on nodes that have left. Data that another project mounts keeps its records.
fn leftover_records(store: &Store, project: &ProjectName) -> Vec<Change> {
    let (state, users) = (&store.state, DataUsers::new(store));
    let secrets =
        state.secrets().iter().map(|(path, _)| path).filter(|path| owner_of(path) == Some(project));
    let data = state
        .all_data()
        .filter(|(key, data)| data.project == *project && users.of(&key.name).is_empty());
    let notices = state.notices().iter().filter(|(_, notice)| notice.project == *project);
    secrets
        .map(|path| Change::Secret(path.clone(), None))
        .chain(data.map(|(key, _)| Change::Data(key.clone(), None)))
        .chain(notices.map(|(id, _)| Change::Notice(id.clone(), None)))
        .chain(forget_attempts(state, project))
        .collect()
}

/// The project that alone can use a variable or a secret.
#[must_use]
pub fn owner_of(path: &SecretPath) -> Option<&ProjectName> {
    if let SecretPath::Source(SourceSecret::Variable(project, _)) = path {
        Some(project)
    } else if let SecretPath::External(scope, _)
    | SecretPath::PastVersion(MountedSecret::External(scope, _), _) = path
    {
        scope.project()
    } else {
        path.project()
    }
}
