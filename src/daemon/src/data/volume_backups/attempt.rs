//! One attempt at a backup, step by step: opens the repository, makes the snapshot and verifies it. The result of each
//! step goes into the volume's history.

use fizz_api::BackupOptions;
use fizz_model::{WallTime, spec::BackupRepository};
use fizz_node::BackupSource;
use fizz_storage::restic::{Credentials, Description, Trigger};
use fizz_wire::{VolumeBackedUp, VolumeBackupChecked};

use super::{
    context::Context,
    create::{self, Order},
    data::Data,
    error::BackupError,
    history::{Entry, Step},
    removal,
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
        let (target, mut backup) = match self.make_snapshot().await {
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
                self.verify_if_due(&target, &mut backup).await?;
            }
        }
        // Old backups expire only once the new one has passed all checks.
        if let Err(why) = removal::expire(self.context, self.source, &target, &mut backup).await {
            backup.warnings.push(format!("the removal of old snapshots failed: {why}"));
        }
        Ok(backup)
    }

    async fn verify_if_due(
        &mut self,
        target: &Target,
        backup: &mut VolumeBackedUp,
    ) -> Result<(), BackupError> {
        let now = self.context.clock.now().wall;
        if self.options.verify || self.entry.needs_verification(self.is_scheduled, now) {
            let result = verify(self.context, &target.restic, &backup.snapshot, backup.bytes).await;
            let result = result.map_err(|error| {
                let id = &backup.snapshot;
                BackupError::Other(format!(
                    "snapshot {id:.8} was created, but can't be restored: {error}"
                ))
            });
            backup.warnings.extend(self.record(Step::Verification, result)?);
            backup.is_verified = true;
        }
        Ok(())
    }

    async fn make_snapshot(&mut self) -> Result<(Target, VolumeBackedUp), BackupError> {
        let view = self.context.node.view();
        if self.is_scheduled && self.source.lost_on(&view).contains(&view.me) {
            return Err(BackupError::Lost);
        }
        let data = Data::require(&*self.context.runtime, self.source).await?;
        let target = self.open(Some(&data)).await?;
        let trigger = if self.is_scheduled { Trigger::Schedule } else { Trigger::Manual };
        let order = Order {
            description: Description {
                trigger: Some(trigger),
                name: self.name.take(),
                ..Description::default()
            },
            requires_data: self.is_scheduled && self.is_used(),
        };
        let backup = create::create(self.context, self.source, &data, &target, order).await?;
        Ok((target, backup))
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
        let expectation = match self.options.new_repository {
            true => Expectation::Any,
            false => self.entry.expectation(opened.1.as_str()),
        };
        let path = data.map(|data| data.path.as_path());
        let target = self.context.repositories.open(opened, self.source, path, expectation).await?;
        self.entry.set_repository(target.repository.as_str(), &target.id);
        Ok(target)
    }

    fn record<T>(&mut self, step: Step, result: Result<T, BackupError>) -> Result<T, BackupError> {
        let reason = result.as_ref().err().map(ToString::to_string);
        self.entry.record(step, reason.as_deref(), self.context.clock.now().wall);
        result
    }
}
