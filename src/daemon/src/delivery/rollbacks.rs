//! Chooses the commit to which changed variables apply. It is the one that runs if the newest one can't be deployed, or if
//! no commit has changed the project since a rollback.

use fizz_cluster::state::SourceRecord;
use fizz_model::{ProjectName, git::GitUrl};
use fizz_node::sources::{Rollback, SkippedCommit};

use super::{
    Delivery,
    export::{SharedRoot, commit_of},
    failure::Failure,
    job::{Goal, Job, Outcome, UndoneRollback, hash_text},
    log::Log,
};

/// What is to be loaded.
pub(super) struct Selection {
    pub(super) root: SharedRoot,
    pub(super) job: Job,
    /// Set if the root has the running commit in place of the newest one.
    pub(super) skipped: Option<SkippedCommit>,
}

impl Delivery {
    /// Changes the selection of the newest commit, so that it does not undo a rollback.
    pub(super) async fn keep_rollback(
        &self,
        project: &ProjectName,
        source: &SourceRecord,
        rollback: Rollback,
        selection: &mut Selection,
    ) -> Result<(), Failure> {
        let newest = commit_of(&selection.root).map(|commit| commit.id);
        if newest.is_some() && newest == rollback.running {
            return Ok(());
        }
        if let (Some((url, _)), Some(skipped)) = (&source.git, rollback.skipped) {
            let fingerprint = self.fingerprint(project, &selection.root, &selection.job).await?;
            if newest.as_ref() != Some(&skipped) {
                let root = self.export_earlier(project, url, &skipped).await?;
                let skipped_fingerprint = self.fingerprint(project, &root, &selection.job).await?;
                if fingerprint.is_none() || fingerprint != skipped_fingerprint {
                    return Ok(());
                }
            }
            if let Some(running) = &rollback.running {
                selection.root = self.export_earlier(project, url, running).await?;
                selection.job.unchanged = rollback.unchanged.map(hash_text);
                let has_failed = rollback.has_failed;
                selection.skipped =
                    Some(SkippedCommit { commit: skipped, fingerprint, has_failed });
                return Ok(());
            }
        }
        // The files that run can't be loaded again. After a failed rollout, the variables may be its fix.
        if !rollback.has_failed {
            selection.job.undone_rollback = Some(if rollback.is_kept {
                UndoneRollback::ChangedVariables
            } else {
                UndoneRollback::ForgottenVersion
            });
        }
        Ok(())
    }

    /// Selects the running commit in place of one that has failed. `None` if it is that commit, or can't take its place.
    pub(super) async fn select_running(
        &self,
        project: &ProjectName,
        failed: &str,
        mut job: Job,
    ) -> Result<Option<Selection>, Failure> {
        let view = self.node.view();
        let Some(source) = view.source(project) else { return Ok(None) };
        let Some((url, _)) = &source.record.git else { return Ok(None) };
        let Some(running) = source.commit_for_variables().filter(|id| id != failed) else {
            return Ok(None);
        };
        let mut skipped = None;
        if let Some(rollback) = source.rollback() {
            let Some(commit) = rollback.skipped else { return Ok(None) };
            let root = self.export_earlier(project, url, &commit).await?;
            let fingerprint = self.fingerprint(project, &root, &job).await?;
            skipped = Some(SkippedCommit { commit, fingerprint, has_failed: rollback.has_failed });
            job.unchanged = rollback.unchanged.map(hash_text);
        }
        // Neither `--force` nor a new image is a reason to deploy it.
        job.unchanged = job.unchanged.or(job.running_fingerprint.take());
        job.has_running_files = true;
        let root = self.export_earlier(project, url, &running).await?;
        Ok(Some(Selection { root, job, skipped }))
    }

    /// The fingerprint of an export with the job's variables. `None` if its files are invalid.
    async fn fingerprint(
        &self,
        project: &ProjectName,
        root: &SharedRoot,
        job: &Job,
    ) -> Result<Option<String>, Failure> {
        let job = Job { goal: Goal::Fingerprint, ..job.clone() };
        match self.load(project, root, job, &Log::default()).await {
            Ok(Outcome::Fingerprint(fingerprint)) => Ok(Some(fingerprint)),
            Ok(_) | Err(Failure::Permanent(_)) => Ok(None),
            Err(failure @ Failure::Temporary(_)) => Err(failure),
        }
    }

    async fn export_earlier(
        &self,
        project: &ProjectName,
        url: &GitUrl,
        id: &str,
    ) -> Result<SharedRoot, Failure> {
        let git = self.git(url).map_err(Failure::Temporary)?;
        self.exports.of_commit(&git, url, (id, id)).await.map_err(|failure| {
            Failure::Temporary(format!(
                "the changed variables need commit {id:.7}: {}; to deploy the newest commit \
                 instead, run `fizz git sync {project} --force`",
                failure.into_text()
            ))
        })
    }
}
