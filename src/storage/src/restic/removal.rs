//! Removes snapshots from a repository, and checks that they are gone: restic 0.17 and 0.18 exit with 0 if the server
//! refuses, as an append-only one does.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{
    INCOMPLETE_TAG, REJECTED_TAG, REJECTS_TAG, Restic, ResticError, Snapshot, VOLUME_TAG,
    parse_last_line, tag_option,
};

/// The file in the snapshot that marks another one as rejected.
const MARKER_FILE: &str = "rejected";

/// The snapshots of one host in the output of `restic forget --json`.
#[derive(Deserialize)]
struct ForgetGroup {
    remove: Option<Vec<Snapshot>>,
}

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
        let (host, marker) = (format!("--host={host}"), tag_option(REJECTED_TAG, volume));
        let rejects = tag_option(REJECTS_TAG, id);
        self.run_locking(&["backup", "--quiet", &host, &marker, &rejects, MARKER_FILE]).await?;
        Ok(())
    }

    /// Removes a host's snapshots of a volume that are not backups: those of first passes, also of backups that were
    /// interrupted, and rejected ones.
    pub async fn forget_first_passes(&self, volume: &str, host: &str) -> Result<(), ResticError> {
        let filters = [INCOMPLETE_TAG, REJECTED_TAG].map(|name| tag_option(name, volume));
        let mut own = self.list(&filters).await?;
        own.retain(|snapshot| snapshot.hostname == host);
        // A marker must outlive the snapshot that it rejects.
        let rejected: Vec<&str> = own.iter().filter_map(|own| own.label(REJECTS_TAG)).collect();
        self.forget_all(&self.remaining(&rejected).await?).await?;
        self.forget_all(&own.iter().map(|own| own.id.as_str()).collect::<Vec<_>>()).await
    }

    /// Removes a host's backups of a volume that no rule keeps, and frees their space. Without rules, all are kept.
    pub async fn apply_retention(
        &self,
        volume: &str,
        host: &str,
        keep: &BTreeMap<&str, u32>,
    ) -> Result<(), ResticError> {
        if keep.is_empty() {
            return Ok(());
        }
        let mut options = vec![tag_option(VOLUME_TAG, volume), format!("--host={host}")];
        options.extend(keep.iter().map(|(rule, count)| format!("--keep-{rule}={count}")));
        // `--prune` would also remove the data of snapshots that restic has failed to remove.
        let mut arguments = vec!["forget", "--json", "--group-by=host"];
        arguments.extend(options.iter().map(String::as_str));
        let groups: Vec<ForgetGroup> = parse_last_line(&self.run_locking(&arguments).await?)?;
        let expired = groups.iter().filter_map(|group| group.remove.as_ref()).flatten();
        let ids: Vec<&str> = expired.map(|snapshot| snapshot.id.as_str()).collect();
        if !ids.is_empty() {
            self.check_removed(&ids).await?;
            self.run_locking(&["prune", "--quiet"]).await?;
        }
        Ok(())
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
        let exists = |id: &&str| all.iter().any(|snapshot| snapshot.id.starts_with(id));
        Ok(ids.iter().copied().filter(exists).collect())
    }
}
