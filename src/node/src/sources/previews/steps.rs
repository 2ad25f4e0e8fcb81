//! Compares the previews of a parent with its branches, and returns the steps that make them match.

use std::{cmp::Reverse, collections::BTreeSet, fmt};

use fizz_cluster::state::{
    Branch, Preview, PreviewSettings, PreviewStage, SourceRecord, SourceRole,
};
use fizz_model::{
    LocalResource, Millis, NodeId, ProjectName, ProjectRights, WallTime, counted,
    git::{GitRef, default_folder, matches},
};

use super::{branch_of, keeps, names, preview_settings, previews};
use crate::{BaseView, request::source::PreviewStep};

/// The most previews of all parents together.
const ALL_PREVIEWS_MAX: usize = 256;

const SECONDS_PER_DAY: u64 = 24 * 3_600;

/// A branch, and what becomes of its preview.
#[derive(Clone, Debug)]
pub struct BranchPreview<'a> {
    /// The name of the branch.
    pub name: &'a str,
    /// What the polls have found of it. `None` if it is gone.
    pub branch: Option<&'a Branch>,
    /// The name of the preview's project.
    pub project: ProjectName,
    /// Why it has no active preview, and is not about to get one.
    pub inactivity: Option<Inactivity>,
    /// What is to be done now.
    pub step: Option<PreviewStep>,
}

/// Why a branch has no active preview.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Inactivity {
    /// Its preview is being removed, and these nodes may still have something of it.
    Removing(Vec<String>),
    /// It has had no commit for this number of days.
    Idle(u32),
    /// The parent's source is paused.
    ParentIsPaused,
    /// The parent has this limit of previews.
    Limit(u32),
    /// The cluster has its limit of previews.
    ClusterLimit,
    /// The disk of this node is full.
    FullDisk(String),
    /// Another project has the name.
    NameIsTaken,
}

impl fmt::Display for Inactivity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Removing(nodes) if nodes.is_empty() => f.write_str("being removed"),
            Self::Removing(nodes) => write!(f, "being removed from {}", nodes.join(", ")),
            Self::Idle(days) => {
                write!(f, "no commit for {}; push one to get a preview", counted(*days, "day"))
            }
            Self::ParentIsPaused => f.write_str("waiting, because the project's source is paused"),
            Self::Limit(limit) => write!(
                f,
                "waiting, because the project has its limit of {}; remove one with `fizz git rm`",
                counted(*limit, "preview")
            ),
            Self::ClusterLimit => {
                write!(
                    f,
                    "waiting, because the cluster has its limit of {ALL_PREVIEWS_MAX} previews"
                )
            }
            Self::FullDisk(node) => write!(f, "waiting, because a disk of {node} is full"),
            Self::NameIsTaken => f.write_str("another project has its name; rename the branch"),
        }
    }
}

impl BaseView {
    /// The projects that have previews or may get some, if it is this node's turn to start and end those.
    #[doc(hidden)]
    #[must_use]
    pub fn own_preview_parents(&self) -> BTreeSet<&ProjectName> {
        let parents = self.state.sources().iter().filter_map(|(name, source)| match &source.role {
            SourceRole::Plain => None,
            SourceRole::Parent(_) => Some(name),
            SourceRole::Preview(preview) => Some(&preview.parent),
        });
        let mut parents: BTreeSet<&ProjectName> = parents.collect();
        parents.retain(|parent| self.has_delivery_turn(parent.as_str(), None));
        parents
    }

    /// The previews of a parent, and the branches that wait for one. `time` is that by which things are deleted.
    #[doc(hidden)]
    #[must_use]
    pub fn branch_previews<'a>(
        &'a self,
        parent: &'a ProjectName,
        time: WallTime,
    ) -> Vec<BranchPreview<'a>> {
        let planner =
            Planner { view: self, parent, settings: preview_settings(&self.state, parent), time };
        let own = previews(&self.state).filter(|(.., preview)| preview.parent == *parent);
        let mut all: Vec<_> =
            own.map(|(name, source, preview)| planner.existing(name, source, preview)).collect();
        planner.add_waiting(&mut all);
        all.sort_by_key(|it| (Reverse(it.branch.map(|branch| branch.pushed)), it.name));
        all
    }

    /// The previews that have ended or are refreshed, of which this node has yet to remove what is left on it.
    #[doc(hidden)]
    pub fn previews_to_clean(&self) -> impl Iterator<Item = &ProjectName> {
        let state = &self.state;
        let is_synced = self.cluster.as_ref().is_none_or(|cluster| cluster.ready);
        let ended = previews(state).filter(move |(name, _, preview)| {
            is_synced
                && preview.stage.cleaned_nodes().is_some_and(|done| !done.contains(&self.me))
                && state.deployments().get(name).is_none()
                && state.containers_in(name).all(|container| container.node != self.me)
        });
        ended.map(|(name, ..)| name)
    }
}

struct Planner<'a> {
    view: &'a BaseView,
    parent: &'a ProjectName,
    settings: Option<&'a PreviewSettings>,
    time: WallTime,
}

impl<'a> Planner<'a> {
    fn existing(
        &self,
        project: &ProjectName,
        source: &'a SourceRecord,
        preview: &Preview,
    ) -> BranchPreview<'a> {
        let state = &self.view.state;
        let name = branch_of(source);
        let branch = state.branches().get(self.parent).and_then(|it| it.branches.get(name));
        let is_kept = state.sources().get(self.parent).is_some_and(|it| keeps(it, source))
            && !self.has_ended(source, branch);
        let desired = self.desired_source(name).filter(|_| is_kept);
        let (inactivity, step) = match (&preview.stage, desired) {
            (PreviewStage::Active, Some(desired)) => {
                let SourceRecord { is_paused, revision, forced, .. } = *source;
                let updated = SourceRecord { is_paused, revision, forced, ..desired };
                (None, (updated != *source).then(|| PreviewStep::Write(Box::new(updated))))
            }
            (PreviewStage::Clearing(done), Some(desired)) => {
                let step = match state.deployments().get(project) {
                    // An attempt was in progress when the refresh began.
                    Some(deployment) => deployment.removal.is_none().then_some(PreviewStep::Clear),
                    None => self
                        .are_unreachable(&self.pending_nodes(done))
                        .then(|| PreviewStep::Write(Box::new(desired))),
                };
                (None, step)
            }
            (PreviewStage::Active | PreviewStage::Clearing(_), None) => {
                (Some(Inactivity::Removing(vec![])), Some(PreviewStep::End))
            }
            (PreviewStage::Ending(done), _) => {
                let pending = self.pending_nodes(done);
                let step = match state.deployments().get(project) {
                    // An attempt was in progress when the preview ended.
                    Some(deployment) => deployment.removal.is_none().then_some(PreviewStep::End),
                    None => pending.is_empty().then_some(PreviewStep::Forget),
                };
                let nodes = pending.into_iter().map(|node| self.view.name_of(node));
                (Some(Inactivity::Removing(nodes.collect())), step)
            }
        };
        BranchPreview { name, branch, project: project.clone(), inactivity, step }
    }

    /// The nodes that have not reported that nothing is left. A node without a cluster is no member.
    fn pending_nodes(&self, done: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let nodes = self.view.state.members().map(|(id, _)| id).chain([self.view.me]);
        nodes.filter(|node| !done.contains(node)).collect()
    }

    /// Whether a branch is gone, dismissed or idle. Without a poll that has succeeded, Fizz can't tell.
    fn has_ended(&self, source: &SourceRecord, branch: Option<&Branch>) -> bool {
        let state = &self.view.state;
        let poll = source.git.as_ref().and_then(|(url, _)| state.polls().get(url));
        let is_known = poll.is_some_and(|poll| poll.failure.is_none())
            && state.branches().get(self.parent).is_some();
        is_known && branch.is_none_or(|it| it.is_dismissed || self.is_idle(it))
    }

    fn is_idle(&self, branch: &Branch) -> bool {
        self.settings.is_some_and(|settings| {
            let limit = Millis::from_secs(u64::from(settings.idle_days) * SECONDS_PER_DAY);
            branch.pushed + limit <= self.time
        })
    }

    /// The source of a branch's preview, unless the branch gets none. It is never trusted.
    fn desired_source(&self, branch: &str) -> Option<SourceRecord> {
        let settings = self.settings.filter(|settings| matches(&settings.branches, branch))?;
        let source = self.view.state.sources().get(self.parent)?;
        let (url, _) = source.git.as_ref()?;
        let preview = Preview {
            parent: self.parent.clone(),
            host: names::host(self.parent, branch, &settings.domain)?,
            origin: settings.origin.clone(),
            stage: PreviewStage::Active,
        };
        Some(SourceRecord {
            git: Some((url.clone(), GitRef::Branch(branch.to_owned()))),
            files: source.files.clone(),
            profiles: source.profiles.clone(),
            folder: default_folder(names::project_name(self.parent, branch)?.as_str()),
            is_trusted: false,
            rights: if source.is_trusted { ProjectRights::ALL } else { source.rights },
            is_paused: false,
            revision: WallTime::default(),
            forced: WallTime::default(),
            approved: None,
            role: SourceRole::Preview(preview),
        })
    }

    /// Adds the branches that have no preview. The last one that was pushed gets the first free place.
    fn add_waiting(&self, all: &mut Vec<BranchPreview<'a>>) {
        let (Some(settings), Some(record)) =
            (self.settings, self.view.state.branches().get(self.parent))
        else {
            return;
        };
        let mut branches: Vec<_> =
            record.branches.iter().filter(|(_, it)| !it.is_dismissed).collect();
        branches.sort_by_key(|(_, branch)| Reverse(branch.pushed));
        let mut active = all.iter().filter(|it| it.inactivity.is_none()).count();
        let mut total = previews(&self.view.state).count();
        for (name, branch) in branches {
            let Some(project) = names::project_name(self.parent, name) else { continue };
            let Some(source) = self.desired_source(name) else { continue };
            let earlier = all.iter().position(|it| it.name == name);
            if earlier.is_some() && (self.is_idle(branch) || !self.may_start_again(&project)) {
                continue;
            }
            let inactivity = if self.is_idle(branch) {
                Some(Inactivity::Idle(settings.idle_days))
            } else if earlier.is_none()
                && (self.is_taken(&project) || all.iter().any(|it| it.project == project))
            {
                Some(Inactivity::NameIsTaken)
            } else if active >= settings.limit as usize {
                Some(Inactivity::Limit(settings.limit))
            } else if total >= ALL_PREVIEWS_MAX {
                Some(Inactivity::ClusterLimit)
            } else {
                self.obstacle_for_all()
            };
            let step = inactivity.is_none().then(|| PreviewStep::Write(Box::new(source)));
            active += usize::from(step.is_some());
            total += usize::from(step.is_some());
            let entry = BranchPreview { name, branch: Some(branch), project, inactivity, step };
            match earlier {
                Some(index) => all[index] = entry,
                None => all.push(entry),
            }
        }
    }

    /// Whether only nodes that are unreachable keep an ended preview from being forgotten. Its branch does not wait for them.
    fn may_start_again(&self, project: &ProjectName) -> bool {
        let state = &self.view.state;
        let preview = state.sources().get(project).and_then(|source| source.preview());
        let Some(PreviewStage::Ending(done)) = preview.map(|it| &it.stage) else { return false };
        let pending = self.pending_nodes(done);
        state.deployments().get(project).is_none()
            && !pending.is_empty()
            && self.are_unreachable(&pending)
    }

    fn are_unreachable(&self, nodes: &BTreeSet<NodeId>) -> bool {
        nodes.iter().all(|node| self.view.unreachable_state(*node).is_some())
    }

    /// A preview is removed with all its data, so it never takes over what has its name.
    fn is_taken(&self, project: &ProjectName) -> bool {
        let state = &self.view.state;
        state.sources().get(project).is_some()
            || state.deployments().get(project).is_some()
            || state.all_data().any(|(_, data)| data.project == *project)
    }

    fn obstacle_for_all(&self) -> Option<Inactivity> {
        let state = &self.view.state;
        if state.sources().get(self.parent).is_some_and(|source| source.is_paused) {
            return Some(Inactivity::ParentIsPaused);
        }
        let full_disk = LocalResource::FullDisk.to_string();
        let (_, node) = state.nodes().iter().find(|(id, node)| {
            node.local_resources.contains(&full_disk)
                && !state.has_left(**id)
                && self.view.unreachable_state(**id).is_none()
        })?;
        Some(Inactivity::FullDisk(node.name.to_string()))
    }
}
