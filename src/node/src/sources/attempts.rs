//! A source as one node sees it: its state, and whether this node is to make an attempt to deploy it.

use fizz_cluster::state::{
    CrashLoop, FailedRolloutRecord, Failures, PollRecord, SecretPath, SourceRecord, SourceSecret,
    SourceStage, SourceStatusRecord, Stage,
};
use fizz_compose::diff::template_hash;
use fizz_model::{ContentHash, ProjectName, ServiceName, WallTime};
use serde_json::json;

use super::{Provenance, failures::BACKOFF_MAX, provenance::parse_fingerprint, variables_of};
use crate::BaseView;

/// The source of a project.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The project.
    pub project: &'a ProjectName,
    /// What the user has set.
    pub record: &'a SourceRecord,
    /// The last attempt.
    pub status: Option<&'a SourceStatusRecord>,
    /// The last poll of its repository.
    pub poll: Option<&'a PollRecord>,
    pub(super) view: &'a BaseView,
}

/// The state of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SourceState<'a> {
    /// Nothing is deployed.
    Paused,
    /// A node fetches, loads, pulls or builds, or is about to.
    Preparing,
    /// A user must approve these changes to data, by this hash.
    AwaitingApproval(ContentHash, &'a str),
    /// Attempts or polls fail, and are repeated.
    Retrying(&'a Failures),
    /// Nothing was deployed, for this reason.
    Failed(&'a str),
    /// The services are being updated.
    RollingOut,
    /// Their update has failed.
    RolloutFailed(&'a FailedRolloutRecord),
    /// The current version has rolled out, but this service of it kept crashing.
    Crashing(&'a ServiceName, &'a CrashLoop),
    /// A user has rolled back or deployed another version since.
    Overridden,
    /// The project runs what the source has.
    Current,
}

impl BaseView {
    /// The source of a project.
    #[doc(hidden)]
    #[must_use]
    pub fn source<'a>(&'a self, project: &'a ProjectName) -> Option<Source<'a>> {
        let record = self.state.sources().get(project)?;
        let status = self.state.source_statuses().get(project).map(AsRef::as_ref);
        let poll =
            record.git.as_ref().and_then(|(url, _)| self.state.polls().get(url)).map(AsRef::as_ref);
        Some(Source { project, record, status, poll, view: self })
    }

    /// All sources.
    #[doc(hidden)]
    pub fn sources(&self) -> impl Iterator<Item = Source<'_>> {
        self.state.sources().iter().filter_map(|(project, _)| self.source(project))
    }
}

impl<'a> Source<'a> {
    /// The hash of what users have set for it.
    #[must_use]
    pub fn trigger(&self) -> ContentHash {
        let state = &self.view.state;
        let origin = match &self.record.git {
            Some((url, _)) => SourceSecret::Repository(url.clone()),
            None => SourceSecret::File(self.project.clone()),
        };
        let origin = state.secrets().get(&SecretPath::Source(origin)).map(AsRef::as_ref);
        let secrets =
            variables_of(state, self.project).into_values().map(|(_, sealed)| sealed).chain(origin);
        let fingerprints = secrets.map(|sealed| sealed.fingerprint.as_slice());
        ContentHash(template_hash(&json!({"revision": self.record.revision.0}), fingerprints).0)
    }

    /// Whether the last poll has found another commit than this one.
    #[must_use]
    pub fn has_other_head(&self, commit: Option<&str>) -> bool {
        let head =
            self.record.git.as_ref().and_then(|(_, reference)| self.poll?.heads.get(reference));
        head.is_some_and(|head| head.as_deref() != commit)
    }

    /// The last attempt, unless something has changed since it began.
    #[must_use]
    pub fn current_attempt(&self) -> Option<&'a SourceStatusRecord> {
        self.status.filter(|status| {
            let commit = status.commit.as_ref().map(|(id, _)| id.as_str());
            status.trigger == self.trigger() && !self.has_other_head(commit)
        })
    }

    /// The failures that the next attempt follows.
    #[must_use]
    pub fn failures(&self) -> Option<&'a Failures> {
        match &self.status?.stage {
            SourceStage::Preparing(failures) => failures.as_ref(),
            SourceStage::Retrying(failures) => Some(failures),
            SourceStage::AwaitingApproval(..) | SourceStage::Failed(_) | SourceStage::Done => None,
        }
    }

    /// Whether this node is to make an attempt now, or to continue its own.
    #[must_use]
    pub fn is_own_turn(&self, now: WallTime) -> bool {
        let is_due = self.current_attempt().is_none_or(|status| match &status.stage {
            SourceStage::Preparing(_) => true,
            // A later time comes from a wrong clock.
            SourceStage::Retrying(it) => it.retry_at <= now || it.retry_at > now + BACKOFF_MAX,
            SourceStage::AwaitingApproval(..) | SourceStage::Failed(_) | SourceStage::Done => false,
        });
        let view = self.view;
        let is_removing =
            view.state.deployments().get(self.project).is_some_and(|it| it.removal.is_some());
        if self.record.is_paused || is_removing || !is_due {
            return false;
        }
        let working = self.status.filter(|status| {
            matches!(status.stage, SourceStage::Preparing(_))
                && (status.node == view.me || view.state.members().any(|(id, _)| id == status.node))
                && view.unreachable_state(status.node).is_none()
        });
        // The projects of a repository have one turn, so that they share a fetch.
        let key = self.record.git.as_ref().map_or(self.project.as_str(), |(url, _)| url.as_str());
        match working {
            Some(status) => status.node == view.me && view.may_deliver(),
            None => view.has_delivery_turn(key, self.failures()),
        }
    }

    /// The source of the running version.
    #[must_use]
    pub fn running(&self) -> Option<Provenance> {
        Provenance::of(&self.view.state.deployments().get(self.project)?.model)
    }

    /// What the next version would record about the settings, the variables and the pasted file.
    #[must_use]
    pub fn next_provenance(&self) -> Provenance {
        let state = &self.view.state;
        let variables = variables_of(state, self.project)
            .into_iter()
            .map(|(name, (_, sealed))| (name.clone(), sealed.version().to_string()));
        let file = SecretPath::Source(SourceSecret::File(self.project.clone()));
        let SourceRecord { files, profiles, folder, .. } = self.record;
        let settings = json!({"settings": [files, profiles, folder]});
        Provenance {
            settings: Some(format!(
                "{:032x}",
                template_hash(&settings, std::iter::empty::<&[u8]>()).0
            )),
            file: state.secrets().get(&file).map(|sealed| sealed.version().to_string()),
            variables: Some(variables.collect()),
            preview_of: self.record.preview().map(|preview| preview.parent.clone()),
            ..Provenance::default()
        }
    }

    /// The sources of the kept versions.
    fn versions(&self) -> Vec<Provenance> {
        let revisions = self.view.state.revisions_of(self.project);
        revisions.filter_map(|(_, it)| Provenance::of(&it.model)).chain(self.running()).collect()
    }

    /// The version that the source deployed last, if it is still kept.
    #[must_use]
    pub fn last_version(&self) -> Option<Provenance> {
        let newest = self.versions().into_iter().max_by_key(Provenance::stamp)?;
        (Some(newest.stamp()) >= self.status.and_then(|it| it.deployed)).then_some(newest)
    }

    /// When the source was last deployed, and its fingerprint then. A rollback does not change this.
    #[must_use]
    pub fn last_deployed(&self) -> Option<(WallTime, ContentHash)> {
        let versions = self.versions();
        versions.iter().map(Provenance::stamp).chain(self.status.and_then(|it| it.deployed)).max()
    }

    /// The fingerprint of the newest commit for which an attempt deploys nothing.
    #[must_use]
    pub fn unchanged_fingerprint(&self) -> Option<ContentHash> {
        self.view.state.deployments().get(self.project)?;
        let (_, deployed) = self.last_deployed().filter(|(time, _)| *time >= self.record.forced)?;
        let skipped = self.last_version().and_then(|it| it.skipped?.fingerprint);
        Some(skipped.map_or(deployed, |text| parse_fingerprint(&text)))
    }

    /// Its state.
    #[must_use]
    pub fn state(&self) -> SourceState<'a> {
        let view = self.view;
        match self.current_attempt().map(|status| &status.stage) {
            _ if self.record.is_clearing() => SourceState::Preparing,
            _ if self.record.is_paused => SourceState::Paused,
            None | Some(SourceStage::Preparing(_)) => SourceState::Preparing,
            Some(SourceStage::AwaitingApproval(hash, changes)) => {
                SourceState::AwaitingApproval(*hash, changes)
            }
            Some(SourceStage::Retrying(failures)) => SourceState::Retrying(failures),
            Some(SourceStage::Failed(reason)) => SourceState::Failed(reason),
            Some(SourceStage::Done) => {
                if let Some(failure) = view.failed_rollout(self.project) {
                    SourceState::RolloutFailed(failure)
                } else if self.is_on_its_way()
                    || view.is_rolling_out_automatically(self.project)
                    || self.is_returning()
                {
                    SourceState::RollingOut
                } else if let Some(failures) = self.poll.and_then(|poll| poll.failure.as_ref()) {
                    SourceState::Retrying(failures)
                } else if self.is_overridden() {
                    SourceState::Overridden
                } else if let Some((service, crash_loop)) = self.crash_loop() {
                    SourceState::Crashing(service, crash_loop)
                } else {
                    SourceState::Current
                }
            }
        }
    }

    /// The first crash loop of the current version.
    fn crash_loop(&self) -> Option<(&'a ServiceName, &'a CrashLoop)> {
        self.view.first_crash_loop(self.view.current_revision(self.project)?)
    }

    /// Whether the status has reached this node before the deployment that it reports.
    pub(super) fn is_on_its_way(&self) -> bool {
        let updated = self.view.state.deployments().get(self.project).map(|it| it.updated);
        self.status.and_then(|status| status.deployed).is_some_and(|deployed| {
            updated < Some(deployed.0) && self.running().map(|it| it.stamp()) != Some(deployed)
        })
    }

    /// Whether a rollback is still in progress. A commit that reverts a failed one changes no service.
    fn is_returning(&self) -> bool {
        let mut services = self.view.state.services_of(self.project);
        services.any(|(key, it)| {
            [Stage::Progressing, Stage::RollingBack].contains(&it.rollout.stage)
                && it.wants_containers()
                && !self.view.stuck.contains_key(key)
        }) && !self.is_overridden()
    }

    fn is_overridden(&self) -> bool {
        let deployed = self.status.and_then(|status| status.deployed);
        let running = self.running();
        running.as_ref().is_some_and(|it| it.skipped.is_some())
            || running.map(|it| it.stamp().1) != deployed.map(|(_, fingerprint)| fingerprint)
    }
}
