//! Previews: a project for each branch that matches the pattern of a source, its *parent* (`docs/protocol/previews.md`).

mod branches;
mod data;
mod names;
mod steps;

use fizz_cluster::state::{ClusterState, Preview, PreviewSettings, PreviewStage, SourceRecord};
use fizz_model::{
    HostName, ProjectName, ProjectPattern, ProjectSelector,
    git::{GitRef, matches},
};

pub(super) use branches::{dismiss, next_branches};
pub use data::{CopyObstacle, CopyPart, CopyState, CopyWork, DataWriter, MaskRun};
pub(super) use data::{finish_copy, forget_copies, request_copy};
pub use steps::{BranchPreview, Inactivity};

use super::Provenance;

/// The parent of a project that is a preview. A node may have a preview's deployment before its source.
#[must_use]
pub fn parent_of(state: &ClusterState, project: &ProjectName) -> Option<ProjectName> {
    match state.sources().get(project) {
        Some(source) => source.preview().map(|preview| preview.parent.clone()),
        None => Provenance::of(&state.deployments().get(project)?.model)?.preview_of,
    }
}

/// Whether a preview has this name.
#[must_use]
pub fn is_preview(state: &ClusterState, project: &str) -> bool {
    project.parse().is_ok_and(|project| parent_of(state, &project).is_some())
}

/// The sources of all previews.
pub fn previews(
    state: &ClusterState,
) -> impl Iterator<Item = (&ProjectName, &SourceRecord, &Preview)> {
    state.sources().iter().filter_map(|(name, source)| Some((name, &**source, source.preview()?)))
}

/// The settings of a project's previews.
#[must_use]
pub fn preview_settings<'a>(
    state: &'a ClusterState,
    parent: &ProjectName,
) -> Option<&'a PreviewSettings> {
    state.sources().get(parent)?.preview_settings()
}

/// The branch of a preview's source.
#[must_use]
pub fn branch_of(source: &SourceRecord) -> &str {
    match &source.git {
        Some((_, GitRef::Branch(name))) => name,
        Some((_, GitRef::DefaultBranch | GitRef::Tags(_) | GitRef::Releases(_))) | None => "",
    }
}

/// Whether a parent with this source keeps a preview, as far as its settings decide that.
fn keeps(parent: &SourceRecord, preview: &SourceRecord) -> bool {
    let url = |source: &SourceRecord| source.git.as_ref().map(|(url, _)| url.clone());
    url(parent) == url(preview)
        && parent.preview_settings().is_some_and(|it| matches(&it.branches, branch_of(preview)))
}

/// The branches whose previews would be removed with their data if a project got this source.
#[must_use]
pub fn previews_ended_by<'a>(
    state: &'a ClusterState,
    parent: &ProjectName,
    source: &SourceRecord,
) -> Vec<&'a str> {
    let ended = previews(state).filter(|(_, own, preview)| {
        preview.parent == *parent
            && !matches!(preview.stage, PreviewStage::Ending(_))
            && !keeps(source, own)
    });
    ended.map(|(_, own, _)| branch_of(own)).collect()
}

/// Whether access to some projects reaches a preview. A prefix that leaves out the parent, as `shop-*` does `shop`, does
/// not, although it matches the preview's name.
#[must_use]
pub fn reaches_preview(
    projects: &ProjectSelector,
    preview: &ProjectName,
    parent: &ProjectName,
) -> bool {
    let by_name = ProjectPattern::Name(preview.clone());
    projects.includes(parent) || projects.patterns().any(|pattern| *pattern == by_name)
}

/// The same projects with their previews, and without those of other projects.
#[must_use]
pub fn with_previews(state: &ClusterState, projects: &ProjectSelector) -> ProjectSelector {
    let (matched, unmatched): (Vec<_>, Vec<_>) = previews(state)
        .filter(|(name, _, it)| {
            reaches_preview(projects, name, &it.parent) != projects.includes(name)
        })
        .map(|(name, ..)| name.clone())
        .partition(|name| projects.includes(name));
    let added = unmatched.into_iter().map(ProjectPattern::Name);
    let all: ProjectSelector = projects.patterns().cloned().chain(added).collect();
    all.with_rights(projects.rights()).except(matched)
}

/// The wildcard that covers the hosts of all previews in a domain.
pub(crate) fn wildcard_of(domain: &str) -> Option<HostName> {
    format!("*.{domain}").parse().ok()
}
