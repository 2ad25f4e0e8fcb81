//! Fetches, loads and deploys the sources that are this node's turn.

use std::{sync::Arc, time::Duration};

use fizz_api::pasted_files::PastedFiles;
use fizz_client::error::problem_text;
use fizz_cluster::state::{Failures, SourceRecord, SourceSecret, SourceStage, SourceStatusRecord};
use fizz_io::lock;
use fizz_model::{
    ContentHash, Millis, ProjectName,
    git::{GitRef, GitUrl},
};
use fizz_node::{
    NodeView, Request,
    sources::{AutomaticRollout, Provenance, Rollback, Source, SourceRequest, next_failure},
};
use fizz_wire::{Deploy, PlannedAction, ProblemKind, SourceLog, SourceLogLine};
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    Delivery,
    downgrades::{followed_tag, lower_tag},
    export::{SharedRoot, commit_of},
    failure::Failure,
    job::Outcome,
    loader::BUILD_TIME_MAX,
    log::Log,
    polls::References,
    pulled_images::select_new_images,
    rollbacks::Selection,
};
use crate::duty::Duty;

const ATTEMPTS_MAX: usize = 4;
const PREVIEW_ATTEMPTS_MAX: usize = 2;

/// The pause before a source that is still due has its next attempt.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest text in a status.
const DETAIL_CHARS_MAX: usize = 2_000;

const UNCHANGED: &str = "Nothing has changed for this project.";

/// The duty to deploy sources.
pub(crate) struct Attempts(pub(crate) Arc<Delivery>);

/// Previews leave room for real projects, and wait while one of those has an attempt on this node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    Real,
    Preview,
}

impl Priority {
    fn of(source: &SourceRecord) -> Self {
        if source.preview().is_some() { Self::Preview } else { Self::Real }
    }
}

impl Duty for Attempts {
    type Item = (Priority, ProjectName);

    const RUN_TIME_MAX: Option<Duration> = Some(BUILD_TIME_MAX.saturating_mul(2));
    const DEBOUNCE: Duration = Duration::from_millis(100);
    const LIST_INTERVAL: Option<Duration> = Some(Duration::from_secs(5));

    fn list(&self, view: &NodeView) -> Option<Vec<Self::Item>> {
        lock(&self.0.logs).retain(|project, _| view.state.sources().get(project).is_some());
        let now = self.0.now();
        let due = view.sources().filter(|source| source.is_own_turn(now));
        let mut items: Vec<_> =
            due.map(|it| (Priority::of(it.record), it.project.clone())).collect();
        items.sort();
        Some(items)
    }

    fn may_start(item: &Self::Item, running: &[Self::Item]) -> bool {
        let has_room = match item.0 {
            Priority::Real => running.len() < ATTEMPTS_MAX,
            Priority::Preview => {
                running.len() < PREVIEW_ATTEMPTS_MAX
                    && running.iter().all(|(other, _)| *other == Priority::Preview)
            }
        };
        has_room && !running.contains(item)
    }

    async fn run(
        &self,
        (_, project): &Self::Item,
        unlisted: &CancellationToken,
    ) -> Option<Duration> {
        if let Some(attempt) = Attempt::new(&self.0, project) {
            let log = Arc::clone(&attempt.log);
            if unlisted.run_until_cancelled(Box::pin(attempt.run())).await.is_none() {
                log.add("Cancelled.");
            }
        }
        Some(PAUSE)
    }

    async fn recover(&self) {
        self.0.exports.remove_leftovers().await;
    }
}

/// One attempt to deploy a source.
struct Attempt<'a> {
    delivery: &'a Delivery,
    project: &'a ProjectName,
    source: SourceRecord,
    status: SourceStatusRecord,
    /// The failures before it.
    failures: Option<Failures>,
    /// The source of the version that runs.
    running: Option<Provenance>,
    /// The source of the version that was deployed last, even if it was rolled back since.
    last: Option<Provenance>,
    /// What its version records about the variables and the tag.
    next: Provenance,
    /// The rollback that changed variables must not undo.
    rollback: Option<Rollback>,
    /// Whether the project has got another version since the attempt made its plan.
    is_outdated: bool,
    log: Arc<Log>,
}

impl<'a> Attempt<'a> {
    fn new(delivery: &'a Delivery, project: &'a ProjectName) -> Option<Self> {
        let view = delivery.node.view();
        let now = delivery.now();
        let source = view.source(project).filter(|source| source.is_own_turn(now))?;
        // After a change the pauses are short again, but the outage has not ended.
        let is_repeated = source.current_attempt().is_some();
        let failures = source
            .failures()
            .map(|it| Failures { count: if is_repeated { it.count } else { 0 }, ..it.clone() });
        let status = SourceStatusRecord {
            node: view.me,
            started: now,
            trigger: source.trigger(),
            commit: source.status.and_then(|it| it.commit.clone()),
            stage: SourceStage::Preparing(failures.clone()),
            deployed: source.last_deployed(),
        };
        Some(Self {
            delivery,
            project,
            source: source.record.clone(),
            status,
            failures,
            running: source.running(),
            last: source.last_version().or_else(|| source.running()),
            next: source.next_provenance(),
            rollback: if source.has_changed_variables() { source.rollback() } else { None },
            is_outdated: false,
            log: Arc::new(Log::new(now)),
        })
    }

    async fn run(mut self) {
        let mut views = self.delivery.node.views.clone();
        let project = self.project;
        let log = Arc::clone(&self.log);
        let result = match self.begin().await {
            Ok(references) => tokio::select! {
                result = self.prepare(references.as_ref()) => result,
                _ = views.wait_for(|view| view.source(project).is_none_or(|it| it.current_attempt().is_none())) => {
                    return log.add("Cancelled, as the source has changed.");
                }
            },
            Err(failure) => Err(failure),
        };
        if self.is_outdated {
            // The source is still preparing, so its next attempt follows at once.
            return log.add("The project has changed in the meantime, so Fizz plans again.");
        }
        self.status.stage = result.unwrap_or_else(|failure| {
            let stage = match &failure {
                Failure::Temporary(why) => SourceStage::Retrying(next_failure(
                    self.failures.as_ref(),
                    why,
                    self.delivery.now(),
                )),
                Failure::Permanent(why) => {
                    SourceStage::Failed(why.chars().take(DETAIL_CHARS_MAX).collect())
                }
            };
            let reason = failure.into_text();
            warn!(%project, reason, "can't deploy a source");
            log.add(&SourceLogLine::Failure(&reason).to_string());
            stage
        });
        drop(self.record().await);
    }

    async fn record(&self) -> Result<(), Failure> {
        lock(&self.delivery.logs).insert(self.project.clone(), Arc::clone(&self.log));
        let request = Request::Source(
            self.project.clone(),
            Box::new(SourceRequest::Progress(self.status.clone())),
        );
        let response = self.delivery.node.request(request).await;
        response.map(drop).map_err(|refusal| Failure::Temporary(refusal.to_string()))
    }

    /// Polls, so that no node deploys a commit that it only remembers, and records that this node has begun.
    async fn begin(&mut self) -> Result<Option<References>, Failure> {
        let Some((url, reference)) = &self.source.git else {
            self.status.commit = None;
            return self.record().await.map(|()| None);
        };
        let references = self.delivery.poll(url).await;
        let head = self
            .delivery
            .node
            .view()
            .state
            .polls()
            .get(url)
            .and_then(|poll| poll.heads.get(reference)?.clone());
        self.status.commit = head.map(|id| {
            self.status.commit.take().filter(|(own, _)| *own == id).unwrap_or((id, String::new()))
        });
        let references = references.map_err(Failure::Temporary)?;
        self.record().await?;
        Ok(Some(references))
    }

    /// Exports the files to deploy.
    async fn select(&mut self, references: Option<&References>) -> Result<Selection, Failure> {
        let delivery = self.delivery;
        let root = match self.source.git.as_ref().zip(references) {
            Some(((url, reference), references)) => {
                self.log.add(&format!("Fetching {url}, {reference}"));
                delivery.export_head(url, reference, references).await?
            }
            None => delivery.export_file(self.project)?,
        };
        if let Some(commit) = commit_of(&root) {
            self.log.add(&format!("Commit {:.7}: {}", commit.id, commit.subject));
            self.status.commit = Some((commit.id, commit.subject));
            self.record().await?;
        }
        let job = delivery.job(self.project, &self.source).map_err(Failure::Temporary)?;
        let mut selection = Selection { root, job, skipped: None };
        if let Some(rollback) = self.rollback.clone() {
            delivery.keep_rollback(self.project, &self.source, rollback, &mut selection).await?;
        }
        if let Some(skipped) = &selection.skipped {
            self.log.add(&format!(
                "Commit {:.7} was rolled back, so the variables apply to the commit that runs.",
                skipped.commit
            ));
        }
        let is_forced = selection.job.unchanged.is_none();
        let commit = commit_of(&selection.root).map(|it| (it.id, it.subject));
        selection.job.has_running_files = !is_forced
            && self
                .running
                .as_ref()
                .is_some_and(|it| it.commit == commit && it.file == self.next.file);

        if let Some(((_, reference), references)) = self.source.git.as_ref().zip(references)
            && selection.skipped.is_none()
        {
            self.next.tag = followed_tag(reference, references).map(|(name, _)| name.clone());
            selection.job.lower_tag =
                self.last.as_ref().and_then(|last| lower_tag(reference, references, last));
        }
        Ok(selection)
    }

    /// Names the variables that differ from those of the running version.
    fn changed_variables(&self) -> Option<String> {
        let names = self.next.changed_variables(self.running.as_ref()?);
        (!names.is_empty()).then(|| format!("Changed variables: {}", names.join(", ")))
    }

    async fn prepare(&mut self, references: Option<&References>) -> Result<SourceStage, Failure> {
        let result = match self.select(references).await {
            // The running commit has already taken the place of the newest one.
            Ok(selection) if selection.skipped.is_some() => return self.apply(selection).await,
            Ok(selection) => self.apply(selection).await,
            Err(failure) => Err(failure),
        };
        if self.is_outdated {
            return result;
        }
        let Err(mut failure) = result else { return result };
        let (Failure::Permanent(why) | Failure::Temporary(why)) = &mut failure;
        match self.apply_variables().await {
            Ok(Some(stage @ SourceStage::AwaitingApproval(..))) => {
                self.log.add(&format!("The newest commit has failed: {why}"));
                return Ok(stage);
            }
            Ok(_) => {}
            Err(second) => {
                why.push_str("\nThe changed variables have not reached the commit that runs: ");
                why.push_str(&second.into_text());
            }
        }
        Err(failure)
    }

    /// Deploys changed variables with the running commit, after the newest one has failed.
    async fn apply_variables(&mut self) -> Result<Option<SourceStage>, Failure> {
        let delivery = self.delivery;
        let Some((failed, _)) = &self.status.commit else { return Ok(None) };
        let view = delivery.node.view();
        let Some(source) = view.source(self.project).filter(Source::has_changed_variables) else {
            return Ok(None);
        };
        // A user may have rolled back during a long build.
        self.running = source.running();
        let job = delivery.job(self.project, &self.source).map_err(Failure::Temporary)?;
        let Some(selection) = delivery.select_running(self.project, failed, job).await? else {
            return Ok(None);
        };
        self.log.add(&format!(
            "Commit {failed:.7} can't be deployed, so the variables apply to the commit that runs."
        ));
        self.apply(selection).await.map(Some)
    }

    /// Loads the selected files, and deploys them if they change the project.
    async fn apply(&mut self, selection: Selection) -> Result<SourceStage, Failure> {
        let delivery = self.delivery;
        let Selection { root, mut job, skipped } = selection;
        let commit = commit_of(&root).map(|it| (it.id, it.subject));
        let has_own_files = |it: &&Provenance| it.commit == commit && it.file == self.next.file;
        if let Some(running) = self.running.as_ref().filter(has_own_files) {
            job.later_services.clone_from(&running.later_services);
            // The selected tag may be that of a newer commit, in whose place this one is deployed.
            if commit != self.status.commit {
                self.next.tag.clone_from(&running.tag);
            }
        }

        let unchanged = job.unchanged.clone();
        let changed_variables = self.changed_variables();
        if let Some(line) = &changed_variables {
            self.log.add(line);
        }
        let outcome = delivery.load(self.project, &root, job, &self.log).await;
        let outcome = outcome.map_err(|failure| match (failure, changed_variables) {
            (Failure::Permanent(why), Some(line)) => Failure::Permanent(format!("{why}\n{line}")),
            (failure, _) => failure,
        })?;
        match outcome {
            Outcome::Unchanged(sets) => {
                delivery.store_sets(&root, sets).await?;
                self.log.add(UNCHANGED);
            }
            Outcome::NeedsApproval { hash, changes } => {
                self.log.add(&format!(
                    "These changes wait for `fizz git approve {}`:\n{changes}",
                    self.project
                ));
                let hash = ContentHash(u128::from_str_radix(&hash, 16).unwrap_or_default());
                return Ok(SourceStage::AwaitingApproval(
                    hash,
                    changes.chars().take(DETAIL_CHARS_MAX).collect(),
                ));
            }
            Outcome::Ready { mut request, fingerprint, builds, mounted } => {
                if request.model.get("name").is_none_or(|name| name != self.project.as_str()) {
                    return Err(Failure::Permanent(
                        "the loader has returned another project".to_owned(),
                    ));
                }
                let _held = delivery.store_sets(&root, mounted.sets).await?;
                super::pins::choose(delivery, &mut request).await;
                let is_unchanged = unchanged.as_ref() == Some(&fingerprint);
                let view = delivery.node.view();
                let has_new_image =
                    select_new_images(&view, self.project, &mut request, is_unchanged, &self.log);
                if is_unchanged && !has_new_image {
                    self.log.add(UNCHANGED);
                    return Ok(SourceStage::Done);
                }
                delivery.provide_data(self.project, &self.log).await?;
                // The clocks of nodes differ, and this must count as the last deployment.
                let earlier =
                    self.status.deployed.map(|(time, _)| time + Millis(1)).unwrap_or_default();
                let time_ms = delivery.now().max(earlier).max(self.source.forced).0;
                let provenance = Provenance {
                    commit,
                    author: commit_of(&root).map(|it| it.author),
                    time_ms,
                    fingerprint,
                    builds,
                    skipped,
                    read_only_mounts: Some(mounted.frozen),
                    ..self.next.clone()
                };
                self.deploy(*request, provenance).await?;
            }
            Outcome::Variables(_)
            | Outcome::Fingerprint(_)
            | Outcome::Planned(_)
            | Outcome::Failed(_) => {
                return Err(Failure::Permanent("the loader has failed".to_owned()));
            }
        }
        Ok(SourceStage::Done)
    }

    async fn store_log(&self, time_ms: u64, log: SourceLog) {
        let view = self.delivery.node.view();
        let stored = self.delivery.stored_logs.add(view, self.project, time_ms, log);
        if let Err(error) = stored.await {
            warn!(project = %self.project, %error, "can't store the output of a deployment");
            self.log.add(&format!("warning: can't store this output: {error}"));
        }
    }

    /// Lets the running version keep the output that led to it, after it has got the source of this attempt.
    async fn keep_log(&self, time_ms: u64) {
        let Some(running) = &self.running else { return };
        let stored = self.delivery.stored_logs.read(self.project, running.time_ms, 0).await;
        // If another node has that output, the version shows the one of this attempt.
        if let Ok(Some(log)) = stored {
            self.store_log(time_ms, log).await;
        }
    }

    async fn deploy(&mut self, mut request: Deploy, provenance: Provenance) -> Result<(), Failure> {
        let project = self.project;
        let subject = provenance.subject(self.running.as_ref());
        provenance.add_to(&mut request.model);
        AutomaticRollout::mark(
            &self.delivery.node.view(),
            project,
            subject.clone(),
            &mut request.model,
        );
        // This precedes the deployment, as the attempt may be cancelled as soon as its version exists.
        self.store_log(provenance.time_ms, self.log.read(0)).await;
        let deployed = self
            .delivery
            .deployer
            .deploy(request, self.source.is_trusted, self.source.rights)
            .await;
        let deployed = deployed.map_err(|problem| {
            self.is_outdated = problem.kind == ProblemKind::VersionConflict;
            if problem.status >= 500 || self.is_outdated {
                Failure::Temporary(problem_text(&problem))
            } else {
                Failure::Permanent(problem_text(&problem))
            }
        })?;
        let version = deployed.version;
        if version == deployed.plan.version {
            // A forced attempt also starts and scales the services.
            let is_idle = deployed.plan.services.iter().all(|it| it.action == PlannedAction::Keep);
            self.log.add(&if is_idle {
                format!("{UNCHANGED} It stays at version {version}.")
            } else {
                format!("Deployed version {version} again.")
            });
            self.keep_log(provenance.time_ms).await;
        } else {
            info!(%project, subject, version, "deployed a source");
            self.log.add(&format!("Created version {version}."));
        }
        self.status.deployed = Some(provenance.stamp());
        Ok(())
    }
}

impl Delivery {
    /// Exports the commit that a source follows.
    pub(super) async fn export_head(
        &self,
        url: &GitUrl,
        reference: &GitRef,
        references: &References,
    ) -> Result<SharedRoot, Failure> {
        let (name, commit) = references
            .select(reference)
            .ok_or_else(|| Failure::Temporary(format!("{url} has no {reference}")))?;
        self.exports
            .of_commit(&self.git(url).map_err(Failure::Temporary)?, url, (name, commit))
            .await
    }

    /// Exports the pasted files of a project.
    pub(super) fn export_file(&self, project: &ProjectName) -> Result<SharedRoot, Failure> {
        let text = self.open(SourceSecret::File(project.clone())).map_err(Failure::Temporary)?;
        let text = text
            .ok_or_else(|| Failure::Temporary("this node has not received the file".to_owned()))?;
        self.exports.of_pasted(&PastedFiles::decode(&text).map_err(Failure::Permanent)?)
    }
}
