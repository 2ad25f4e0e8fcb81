//! What backups and restores of volumes share: the daemon's components, and how a restic repository is opened.

use std::{path::PathBuf, sync::Arc};

use fizz_api::EventLog;
use fizz_model::{
    NodeId,
    spec::{BackupRepository, SecretSpec},
};
use fizz_node::{BackupSource, ConfiguredBackup, NodeView, secret_of_container};
use fizz_runtime::Runtime;
use fizz_storage::{
    VolumeStore,
    restic::{Credentials, Restic, Snapshot, Trigger},
};
use fizz_wire as wire;
use tokio_util::task::TaskTracker;
use zeroize::Zeroizing;

use super::{error::BackupError, repositories::KnownRepositories};
use crate::{
    clock::Clock,
    containers::pauses::Pauses,
    data::data_watcher::DataWatcher,
    members::{ClusterAdmin, Peers},
    node_handle::NodeHandle,
    shared_vault::SharedVault,
};

pub(super) struct Context {
    pub(super) me: NodeId,
    pub(super) node_name: String,
    pub(super) runtime: Arc<dyn Runtime>,
    pub(super) node: NodeHandle,
    pub(super) peers: Peers,
    pub(super) admin: Arc<ClusterAdmin>,
    pub(super) volumes: Arc<VolumeStore>,
    pub(super) data: Arc<DataWatcher>,
    pub(super) vault: Arc<SharedVault>,
    pub(super) clock: Clock,
    pub(super) log: Arc<EventLog>,
    pub(super) pauses: Pauses,
    pub(super) repositories: KnownRepositories,
    /// The requests that wait for their turn or have it. A node makes one backup or restore at a time.
    pub(super) requests: TaskTracker,
    /// For the files of a backup that is verified.
    pub(super) verification_dir: PathBuf,
    /// For restic's cache.
    pub(super) cache_dir: PathBuf,
    /// For files with credentials.
    pub(super) run_dir: PathBuf,
}

impl Context {
    /// Fails if what is at the source now is not the recorded data. The view may show a loss only seconds later.
    pub(super) async fn verify_data(&self, source: &BackupSource) -> Result<(), BackupError> {
        let recorded = source.record_name(&self.node.view());
        self.data.verify(|name, _| name == recorded).await.map_err(BackupError::Other)
    }

    /// Opens the requested repository, or else the one in the source's `x-fizz.backup`.
    pub(super) fn open(
        &self,
        source: &BackupSource,
        requested: Option<(BackupRepository, Credentials)>,
    ) -> Result<(Restic, BackupRepository), BackupError> {
        let view = self.node.view();
        let (repository, credentials) = match (requested, find_configured(&view, source)) {
            (Some(requested), _) => requested,
            (None, Some(backup)) => {
                (backup.spec.repository.clone(), self.open_secrets(&view, &backup)?)
            }
            (None, None) => {
                return Err(BackupError::Other(format!(
                    "no deployment has `x-fizz.backup` for `{source}`; specify a repository with `--repo`"
                )));
            }
        };
        Ok((Restic::new(&repository, &credentials, &self.cache_dir, &self.run_dir)?, repository))
    }

    /// Opens a backup's secrets with the rights of the services that mount its data.
    fn open_secrets(
        &self,
        view: &NodeView,
        backup: &ConfiguredBackup<'_>,
    ) -> Result<Credentials, BackupError> {
        let opened = backup.spec.secrets.iter().map(|(name, key)| {
            let value = self.open_secret(view, backup, key).map_err(BackupError::Other)?;
            Ok((*name, value))
        });
        opened.collect()
    }

    fn open_secret(
        &self,
        view: &NodeView,
        backup: &ConfiguredBackup<'_>,
        key: &str,
    ) -> Result<Zeroizing<Vec<u8>>, String> {
        let secret = backup.project.secrets.get(key);
        let secret = secret.ok_or_else(|| format!("the project has no secret `{key}`"))?;
        // Rotating a secret redeploys only the projects that mount a secret, so the version in the deployed Compose
        // model may be outdated.
        let version = if secret.external { None } else { secret.version };
        let secret = SecretSpec { version, ..secret.clone() };
        let services = backup.source.services(backup.project);
        let found =
            services.map(|service| secret_of_container(&view.state, &service, key, &secret));
        let found = found.reduce(Result::or);
        let (path, sealed) = found.ok_or("no service of the project mounts it")??;
        let opened = view.unwrap_secret(sealed).and_then(|sealed| self.vault.open(&path, &sealed));
        opened.map_err(|error| format!("can't decrypt the secret `{key}`: {error}"))
    }
}

pub(super) fn find_configured<'a>(
    view: &'a NodeView,
    source: &BackupSource,
) -> Option<ConfiguredBackup<'a>> {
    let own = ConfiguredBackup::all(view).find(|backup| backup.source == *source);
    own.or_else(|| ConfiguredBackup::of_group(view, source.as_str()))
}

pub(super) fn render(snapshot: &Snapshot) -> wire::VolumeSnapshot {
    let description = &snapshot.description;
    wire::VolumeSnapshot {
        id: snapshot.id.clone(),
        created_ms: snapshot.time.0,
        node_name: snapshot.hostname.clone(),
        path: snapshot.paths.first().cloned().unwrap_or_default(),
        bytes: description.bytes,
        name: description.name.clone(),
        is_scheduled: description.trigger.map(|trigger| trigger == Trigger::Schedule),
        mark: description.mark.map(|mark| mark.as_str().into()),
    }
}
