//! One attempt at a backup, step by step: opens the repository, examines it, makes the snapshot and verifies it. The
//! result of each step goes into the volume's history.

use fizz_api::BackupOptions;
use fizz_cluster::state::BackupNotice;
use fizz_model::{WallTime, spec::BackupRepository};
use fizz_node::BackupSource;
use fizz_storage::restic::{Credentials, Description, ResticError, Snapshot, Trigger};
use fizz_wire::{VolumeBackedUp, VolumeBackupChecked};

use super::{
    context::Context,
    create::{self, Order},
    damage::{self, Examination, Health, REMOVE_BAD_FILES, REPAIR_BY_HAND},
    data::Data,
    error::BackupError,
    history::{Entry, Step, shorten},
    notices, removal,
    repositories::{Expectation, Target},
    verify::verify,
};

/// An attempt at a backup.
pub(super) struct Attempt<'a> {
    pub(super) context: &'a Context,
    pub(super) source: &'a BackupSource,
    /// The repository of `--repo`.
    pub(super) requested: Option<(BackupRepository, Credentials)>,
    pub(super) options: BackupOptions,
    pub(super) name: Option<String>,
    pub(super) is_scheduled: bool,
    /// The history of the source's backups to this repository.
    pub(super) entry: &'a mut Entry,
}

/// A repository as a backup has found it.
struct Examined {
    target: Target,
    /// The source's earlier snapshots.
    snapshots: Vec<Snapshot>,
    health: Health,
    needs_verification: bool,
}

impl Attempt<'_> {
    /// Tries the repository without making a backup, and creates it if it is new.
    pub(super) async fn check(mut self) -> Result<VolumeBackupChecked, BackupError> {
        let node_name = self.context.node_name.clone();
        let checked = async {
            let data = Data::find(&*self.context.runtime, self.source).await?;
            let target = self.open(data.as_ref()).await?;
            if !target.is_new {
                target.restic.check_writable().await?;
            }
            Ok(VolumeBackupChecked {
                node_name,
                repository: target.repository.to_string(),
                is_new_repository: target.is_new,
                repository_warning: target.warning,
            })
        };
        let result = checked.await;
        self.record(Step::Check, result)
    }

    /// Makes a backup, and verifies it if that is requested or due. A marked snapshot is not a backup, so it is not
    /// verified and does not count as a success.
    pub(super) async fn back_up(mut self) -> Result<VolumeBackedUp, BackupError> {
        let (examined, mut backup) = match self.make_snapshot().await {
            Ok(made) => made,
            // A mistake in the request says nothing about the state of the backups.
            Err(error @ BackupError::NameTaken { .. }) => return Err(error),
            Err(error) => return self.record(Step::Backup, Err(error)),
        };
        match &backup.mark {
            Some(mark) => {
                if !self.is_used() {
                    self.entry.record_empty();
                }
                backup.warnings.push(format!(
                    "the data is {mark}, so snapshot {:.8} does not count as a backup: it is not verified, and is \
                     restored only if you specify it",
                    backup.snapshot
                ));
            }
            None => {
                self.entry.had_files = true;
                self.record(Step::Backup, Ok(()))?;
            }
        }
        if let Health::Unrepaired(lost_packs) = &examined.health {
            let error = self.explain_loss(&examined.target, lost_packs, &backup.snapshot).await;
            self.recount(&examined.target).await;
            return self.record(Step::Verification, Err(error));
        }
        if examined.needs_verification && backup.mark.is_none() {
            self.verify(&examined.target, &mut backup).await?;
        }
        if let Health::Unknown(error) = &examined.health {
            backup.warnings.push(format!("the repository was not checked for lost files: {error}"));
        }
        if matches!(examined.health, Health::Repaired) {
            self.report_repair(&examined.target, &mut backup).await;
        }
        // Old backups expire only once the new one has passed all checks.
        let expired = removal::expire(self.context, self.source, examined.target, &mut backup);
        if let Err(why) = expired.await {
            backup.warnings.push(format!("the removal of old snapshots failed: {why}"));
        }
        Ok(backup)
    }

    async fn verify(
        &mut self,
        target: &Target,
        backup: &mut VolumeBackedUp,
    ) -> Result<(), BackupError> {
        let id = &backup.snapshot;
        let why = match verify(self.context, &target.restic, id, backup.bytes).await {
            Ok(warning) => {
                backup.warnings.extend(warning);
                backup.is_verified = true;
                damage::unmark_healed(self.context, &target.restic).await;
                notices::verified(self.context, self.source, &target.id).await;
                return self.record(Step::Verification, Ok(()));
            }
            Err(BackupError::Restic(ResticError::Damaged(why))) => {
                damage::mark_unreadable(self.context, &target.restic, id).await;
                self.recount(target).await;
                format!("the repository is damaged. {REMOVE_BAD_FILES} (restic: {why})")
            }
            // A full disk or a timeout says nothing about the snapshot.
            Err(error) => error.to_string(),
        };
        let error = format!("snapshot {id:.8} was created, but can't be restored: {why}");
        self.record(Step::Verification, Err(BackupError::Other(error)))
    }

    /// Marks the backups that need the lost packs. Returns the error of a backup into such a repository.
    async fn explain_loss(&self, target: &Target, lost_packs: &[String], id: &str) -> BackupError {
        let is_new = |snapshot: &Snapshot| snapshot.id.starts_with(id);
        let outcome = match damage::survey(self.context, &target.restic, lost_packs).await {
            Ok(survey) if survey.intact.iter().any(is_new) => "is complete, but",
            Ok(survey) if survey.damaged.iter().any(is_new) => {
                "was created, but can't be restored:"
            }
            Ok(_) | Err(_) => "was created, but may be incomplete:",
        };
        BackupError::Other(format!(
            "snapshot {id:.8} {outcome} the repository has lost {} of its files, {REPAIR_BY_HAND}",
            lost_packs.len()
        ))
    }

    /// Tells of a repair. That takes a notice if it has cost backups, or if nobody sees the result of this backup.
    async fn report_repair(&self, target: &Target, backup: &mut VolumeBackedUp) {
        let survey = damage::survey(self.context, &target.restic, &[]).await;
        let is_healed = survey.as_ref().is_ok_and(|it| it.damaged.is_empty() && it.unexamined == 0);
        let outcome = damage::describe_repair(self.source, &survey);
        backup.warnings.push(outcome.clone());
        if self.is_scheduled || !is_healed {
            let outcome = shorten(&outcome);
            notices::raise(self.context, self.source, BackupNotice::Repaired { outcome }).await;
        }
    }

    /// Makes the newest backup that is not damaged count as the last one.
    async fn recount(&mut self, target: &Target) {
        if let Ok(snapshots) = target.restic.snapshots(self.source.as_str()).await {
            let is_only_holder = self.source.holders(&self.context.node.view()).len() == 1;
            let newest = snapshots.iter().rfind(|it| {
                it.description.mark.is_none()
                    && (is_only_holder || it.hostname == self.context.node_name)
            });
            self.entry.set_last_backup(newest.map(|snapshot| snapshot.time));
        }
    }

    async fn examine(&mut self, target: Target) -> Result<Examined, BackupError> {
        let snapshots = target.restic.snapshots(self.source.as_str()).await?;
        let now = self.context.clock.now().wall;
        let is_thorough = self.options.verify
            || self.entry.needs_verification(self.is_scheduled, now)
            || snapshots.iter().rfind(|it| it.is_backup()).is_some_and(Snapshot::is_damaged)
            || notices::is_damaged(&self.context.node.view(), &target.id);
        let may_repair = !self.is_scheduled || self.entry.is_repair_due(now);
        let examination = Examination { is_thorough, may_repair };
        let health =
            match damage::examine(self.context, &target.restic, &snapshots, examination).await {
                // The examination of a large repository needs more time and memory than the backup.
                Err(BackupError::Restic(
                    error @ (ResticError::TimedOut(_) | ResticError::Failed(_)),
                )) => Health::Unknown(error),
                result => result?,
            };
        if may_repair {
            self.entry.failed_repair_ms = matches!(health, Health::Unrepaired(_)).then_some(now.0);
        }
        let needs_verification = is_thorough || !matches!(health, Health::Sound);
        Ok(Examined { target, snapshots, health, needs_verification })
    }

    async fn make_snapshot(&mut self) -> Result<(Examined, VolumeBackedUp), BackupError> {
        let view = self.context.node.view();
        if self.is_scheduled && self.source.lost_on(&view).contains(&view.me) {
            return Err(BackupError::Lost);
        }
        let data = Data::require(&*self.context.runtime, self.source).await?;
        let target = self.open(Some(&data)).await?;
        let examined = self.examine(target).await?;
        let trigger = if self.is_scheduled { Trigger::Schedule } else { Trigger::Manual };
        let order = Order {
            description: Description {
                trigger: Some(trigger),
                name: self.name.take(),
                ..Description::default()
            },
            requires_data: self.is_scheduled && self.is_used(),
            reads_all_files: matches!(examined.health, Health::Repaired | Health::Unrepaired(_)),
        };
        let Examined { target, snapshots, .. } = &examined;
        let backup =
            create::create(self.context, self.source, &data, target, snapshots, order).await?;
        Ok((examined, backup))
    }

    /// Whether the data should have content.
    fn is_used(&self) -> bool {
        let view = self.context.node.view();
        let record = self.source.record(&view, view.me);
        // The record may be absent or late. `fizz volume reset` renews its time.
        record.is_some_and(|record| record.is_needed())
            || self.entry.had_files_after(record.map_or(WallTime(0), |record| record.since))
    }

    async fn open(&mut self, data: Option<&Data>) -> Result<Target, BackupError> {
        let opened = self.context.open(self.source, self.requested.take())?;
        let expectation = if self.options.new_repository {
            Expectation::Any
        } else {
            self.entry.expectation(opened.1.as_str())
        };
        let path = data.map(|data| data.path.as_path());
        let Context { repositories, peers, .. } = self.context;
        let target = repositories.open(peers, opened, self.source, path, expectation).await?;
        self.entry.set_repository(target.repository.as_str(), &target.id);
        Ok(target)
    }

    fn record<T>(&mut self, step: Step, result: Result<T, BackupError>) -> Result<T, BackupError> {
        let reason = result.as_ref().err().map(ToString::to_string);
        self.entry.record(step, reason.as_deref(), self.context.clock.now().wall);
        result
    }
}
