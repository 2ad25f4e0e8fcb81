//! Removes snapshots from a repository, and checks that they are gone: restic 0.17 and 0.18 exit with 0 if the server
//! refuses, as an append-only one does.

use std::{collections::BTreeMap, time::Duration};

use fizz_model::WallTime;

use super::{
    INCOMPLETE_TAG, REJECTED_TAG, REJECTS_TAG, Restic, ResticError, Snapshot, reports, retention,
    tag_option,
};

/// The file in the snapshot that marks another one as rejected.
const MARKER_FILE: &str = "rejected";

/// The most snapshots that expire at once. Each is an argument of restic, and an event.
const EXPIRED_MAX: usize = 500;

/// How long snapshots are inspected before others expire. The remaining ones are kept until a later backup.
const INSPECTION_TIMEOUT: Duration = Duration::from_secs(60);

impl Restic {
    /// Removes a snapshot.
    pub async fn forget(&self, id: &str) -> Result<(), ResticError> {
        self.forget_all(&[id]).await
    }

    /// Makes sure that a snapshot of a volume is never listed or restored. If it can't be removed, a further snapshot
    /// marks it as rejected.
    pub async fn reject(&self, volume: &str, host: &str, id: &str) -> Result<(), ResticError> {
        if self.forget(id).await.is_ok() {
            return Ok(());
        }
        let text =
            format!("The snapshot {id} of {volume} is not a valid backup. Do not restore it.");
        self.0.write_file(MARKER_FILE, text.as_bytes())?;
        let host = format!("--host={host}");
        let marker = tag_option(REJECTED_TAG, volume);
        let rejects = tag_option(REJECTS_TAG, id);
        self.run_locking(&["backup", "--quiet", &host, &marker, &rejects, MARKER_FILE]).await?;
        Ok(())
    }

    /// Removes a host's snapshots of a volume that are not backups: those of first passes, also of backups that were
    /// interrupted, and rejected ones. Also removes the reports about snapshots that are gone.
    pub async fn forget_first_passes(&self, volume: &str, host: &str) -> Result<(), ResticError> {
        let filters = [INCOMPLETE_TAG, REJECTED_TAG].map(|name| tag_option(name, volume));
        let all = self.list(&[&filters[..], &reports::filters()].concat()).await?;
        let (reports, mut own): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|it| reports::subjects(it).next().is_some());
        let subjects: Vec<&str> = reports.iter().flat_map(reports::subjects).collect();
        let existing = self.remaining(&subjects).await?;
        let obsolete =
            reports.iter().filter(|it| reports::subjects(it).all(|id| !existing.contains(&id)));
        own.extend(obsolete.cloned());
        own.retain(|snapshot| snapshot.hostname == host);
        // A marker must outlive the snapshot that it rejects.
        let rejected: Vec<&str> = own.iter().filter_map(|own| own.label(REJECTS_TAG)).collect();
        self.forget_all(&self.remaining(&rejected).await?).await?;
        self.forget_all(&own.iter().map(|own| own.id.as_str()).collect::<Vec<_>>()).await
    }

    /// Removes the backups that have [expired](Self::expired), and frees their space.
    pub async fn apply_retention(
        &self,
        volume: &str,
        host: &str,
        keep: &BTreeMap<&str, u32>,
    ) -> Result<(), ResticError> {
        self.remove(&self.expired(volume, host, keep).await?, |_| {}).await
    }

    /// A host's backups of a volume that have expired under the rules of `keep`. Without rules, none has.
    pub async fn expired(
        &self,
        volume: &str,
        host: &str,
        keep: &BTreeMap<&str, u32>,
    ) -> Result<Vec<Snapshot>, ResticError> {
        // This is the clock that restic takes the times of snapshots from.
        let now = WallTime(u64::try_from(jiff::Timestamp::now().as_millisecond()).unwrap_or(0));
        self.expired_at(volume, host, keep, now).await
    }

    /// The backups that have [expired](Self::expired) at a time.
    #[doc(hidden)]
    pub async fn expired_at(
        &self,
        volume: &str,
        host: &str,
        keep: &BTreeMap<&str, u32>,
        now: WallTime,
    ) -> Result<Vec<Snapshot>, ResticError> {
        if keep.is_empty() {
            return Ok(Vec::new());
        }
        let mut own = self.snapshots(volume).await?;
        own.retain(|snapshot| snapshot.hostname == host);
        self.inspect(&mut own, INSPECTION_TIMEOUT).await;
        Ok(retention::expired(&own, keep, now).into_iter().take(EXPIRED_MAX).cloned().collect())
    }

    /// Removes snapshots, and frees their space. It reports each one that is gone before that, as it can take hours.
    pub async fn remove(
        &self,
        snapshots: &[Snapshot],
        mut report: impl FnMut(&Snapshot) + Send,
    ) -> Result<(), ResticError> {
        if snapshots.is_empty() {
            return Ok(());
        }
        let ids: Vec<&str> = snapshots.iter().map(|snapshot| snapshot.id.as_str()).collect();
        // `--prune` would also remove the data of snapshots that restic has failed to remove.
        let forgotten = self.run_locking(&[&["forget", "--quiet"], &ids[..]].concat()).await;
        let remaining = self.remaining(&ids).await.map_err(|error| {
            let ids: Vec<String> = ids.iter().map(|id| format!("{id:.8}")).collect();
            ResticError::Failed(format!(
                "can't tell whether it removed {}: {error}",
                ids.join(", ")
            ))
        })?;
        snapshots.iter().filter(|it| !remaining.contains(&it.id.as_str())).for_each(&mut report);
        forgotten?;
        if !remaining.is_empty() {
            return Err(ResticError::NotRemoved);
        }
        self.run_locking(&["prune", "--quiet"]).await.map(drop)
    }

    async fn forget_all(&self, ids: &[&str]) -> Result<(), ResticError> {
        if !ids.is_empty() {
            self.run_locking(&[&["forget", "--quiet"], ids].concat()).await?;
        }
        self.check_removed(ids).await
    }

    async fn check_removed(&self, ids: &[&str]) -> Result<(), ResticError> {
        match self.remaining(ids).await?.len() {
            0 => Ok(()),
            _ => Err(ResticError::NotRemoved),
        }
    }

    /// Those of these ids, or first digits of ids, whose snapshots are in the repository.
    async fn remaining<'a>(&self, ids: &[&'a str]) -> Result<Vec<&'a str>, ResticError> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let all = self.list(&[]).await?;
        let mut remaining = ids.to_vec();
        remaining.retain(|id| all.iter().any(|snapshot| snapshot.id.starts_with(id)));
        Ok(remaining)
    }
}
