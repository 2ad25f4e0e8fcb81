//! Makes this node's parts of the copies on which previews start (`docs/protocol/previews.md`).
//!
//! The data is copied and verified like a snapshot, but into [staging](super::staging). The origin's masks run on it there, and
//! only then does it get the preview's names. Whatever remains in staging is deleted, so a copy whose mask has failed is gone.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

use fizz_cluster::state::PreviewCopyStage;
use fizz_model::{Millis, ProjectName, WallTime, git::default_folder, is_path, spec::MountKind};
use fizz_node::{
    NodeView, Request, RuntimeStatus,
    sources::{CopyPart, CopyWork, MaskRun, SourceRequest},
};
use fizz_runtime::labels;
use fizz_storage::confined_mounts::register;
use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::{
    VolumeManager,
    staging::Staging,
    standby::ConsistentCopy,
    transfer::{Destination, Transfer},
};
use crate::{
    containers::executor::Executor, duty::Duty, host::file_systems::spare_bytes, members::Source,
    tasks,
};

const RETRY_DELAY: Duration = Duration::from_secs(30);

/// How often a standby copy is read, if its owner replaces it meanwhile.
const STANDBY_ATTEMPTS_MAX: u32 = 5;

/// The duty to copy data for previews.
pub(crate) struct PreviewCopies {
    pub(crate) manager: Arc<VolumeManager>,
    pub(crate) executor: Executor,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Item {
    /// What an earlier daemon has left, or a run during which the runtime has stopped.
    Leftovers,
    /// The copy for a preview, by the time of its request.
    Copy(WallTime, ProjectName),
}

impl Duty for PreviewCopies {
    type Item = Item;

    // Each pass and each mask has a limit of its own.
    const RUN_TIME_MAX: Option<Duration> = None;

    fn list(&self, view: &NodeView) -> Option<Vec<Item>> {
        if view.runtime != RuntimeStatus::Up {
            return Some(vec![]);
        }
        let copies = view.own_copies().into_iter().map(|(time, preview)| Item::Copy(time, preview));
        Some([Item::Leftovers].into_iter().chain(copies).collect())
    }

    fn may_start(_: &Item, running: &[Item]) -> bool {
        running.is_empty()
    }

    async fn run(&self, item: &Item, unlisted: &CancellationToken) -> Option<Duration> {
        if let Item::Copy(requested, preview) = item {
            self.make(preview, *requested, unlisted).await;
            return Some(RETRY_DELAY);
        }
        self.discard().await.err().map(|_| RETRY_DELAY)
    }
}

impl PreviewCopies {
    async fn make(&self, preview: &ProjectName, requested: WallTime, unlisted: &CancellationToken) {
        let mut installed = vec![];
        let result = self.copy_and_mask(preview, &mut installed, unlisted).await;
        drop(self.discard().await);
        let stage = match result {
            Ok(None) => return,
            Ok(Some(ConsistentCopy { taken, paused })) => {
                info!(%preview, %paused, "copied data for a preview");
                PreviewCopyStage::Done { taken, paused }
            }
            Err(why) => {
                warn!(%preview, why, "can't copy data for a preview");
                self.remove(&std::mem::take(&mut installed)).await;
                PreviewCopyStage::Failed(why)
            }
        };
        let report = Box::new(SourceRequest::Copied(requested, stage));
        if let Err(refusal) =
            self.manager.node.request(Request::Source(preview.clone(), report)).await
        {
            // The preview may have ended, and this node may have cleaned up after it already.
            info!(%preview, %refusal, "a copy for a preview is not recorded");
            self.remove(&installed).await;
        }
    }

    /// `installed` gets the names of the preview that have been given files. `None` if `unlisted` is cancelled.
    async fn copy_and_mask(
        &self,
        preview: &ProjectName,
        installed: &mut Vec<String>,
        unlisted: &CancellationToken,
    ) -> Result<Option<ConsistentCopy>, String> {
        self.discard().await?;
        let work = self.manager.node.view().copy_work(preview)?;
        let sources: Vec<String> = work.parts.iter().map(|part| part.source.clone()).collect();
        let staging = Staging::new(&sources).await?;
        let copy = self.copy(preview, &work, &staging, unlisted).await;
        // The errors of work that is no longer wanted say nothing about the next request.
        let Some(copy) = copy.filter(|_| !unlisted.is_cancelled()) else { return Ok(None) };
        let copy = copy?;

        // One view has both what may be copied, and the masks for which it may.
        let view = self.manager.node.view();
        view.copy_work(preview)?;
        for mask in view.mask_runs(&work.origin, &staging.names)? {
            let Some(result) = unlisted.run_until_cancelled(self.mask(&mask)).await else {
                return Ok(None);
            };
            let service = &mask.launch.service;
            result.map_err(|why| format!("the mask of {service} has failed: {why}"))?;
        }
        self.executor.remove_masks().await?;

        self.manager.node.view().copy_work(preview)?;
        for part in &work.parts {
            installed.push(part.target.clone());
            self.install(preview, part, staging.name_of(&part.source)?).await?;
        }
        Ok(Some(copy))
    }

    /// Copies all parts into staging. `None` if `unlisted` is cancelled.
    async fn copy(
        &self,
        preview: &ProjectName,
        work: &CopyWork,
        staging: &Staging,
        unlisted: &CancellationToken,
    ) -> Option<Result<ConsistentCopy, String>> {
        let own = work.parts.iter().filter(|part| part.standby_copy.is_none());
        let own: Vec<String> = own.map(|part| part.source.clone()).collect();
        let prepared = async {
            let standby_time = self.copy_standby_copies(preview, staging).await?;
            self.verify(&own).await?;
            self.prepare(&self.manager.open_sources(&own).await?, staging).await?;
            Ok(standby_time)
        };
        let standby_time = match unlisted.run_until_cancelled(prepared).await? {
            Ok(Some(taken)) if own.is_empty() => {
                return Some(Ok(ConsistentCopy { taken, paused: Millis(0) }));
            }
            Ok(time) => time,
            Err(why) => return Some(Err(why)),
        };
        let transfer = Transfer::new(&own, Destination::Staging(staging));
        let copied = self.manager.copy_consistently(transfer, &work.writers, unlisted).await?;
        let completed = async {
            let ConsistentCopy { taken, paused } = copied?;
            self.verify(&own).await?;
            self.complete(&own, staging, taken).await?;
            Ok(ConsistentCopy { taken: standby_time.unwrap_or(taken).min(taken), paused })
        };
        Some(completed.await)
    }

    /// Copies the parts of which this node has standby copies. Returns the time of the oldest, if there are any.
    async fn copy_standby_copies(
        &self,
        preview: &ProjectName,
        staging: &Staging,
    ) -> Result<Option<WallTime>, String> {
        for attempt in 0..STANDBY_ATTEMPTS_MAX {
            let parts = self.manager.node.view().copy_work(preview)?.parts;
            let times: BTreeMap<String, WallTime> =
                parts.into_iter().filter_map(|it| Some((it.source, it.standby_copy?))).collect();
            if times.is_empty() {
                return Ok(None);
            }
            let volumes: Vec<String> = times.keys().cloned().collect();
            let sources = self.open_standby_copies(&times).await?;
            if attempt == 0 {
                self.prepare(&sources, staging).await?;
            }
            let transfer = Transfer::new(&volumes, Destination::Staging(staging));
            let sent = self.manager.last_pass_over(transfer, &sources, &AtomicU64::new(0)).await;
            // Otherwise the owner has begun to overwrite them with a later copy. The next pass sends only the changes.
            if self.open_standby_copies(&times).await.is_ok() {
                self.complete(&volumes, staging, sent?).await?;
                return Ok(times.into_values().min());
            }
        }
        Err(format!(
            "the standby copy was replaced during each of {STANDBY_ATTEMPTS_MAX} attempts to read it; raise `every`"
        ))
    }

    async fn open_standby_copies(
        &self,
        times: &BTreeMap<String, WallTime>,
    ) -> Result<Vec<Source>, String> {
        let volumes = &self.manager.volumes;
        let mut sources = vec![];
        for (volume, time) in times {
            let (path, facts) = volumes.open_complete_copy(volume, *time).await?;
            let tree = volumes.source_tree(&fizz_model::copies_name(volume), path);
            sources.push(Source { volume: volume.clone(), tree, facts });
        }
        Ok(sources)
    }

    /// Fails unless this node's data of these names is what its records say.
    async fn verify(&self, names: &[String]) -> Result<(), String> {
        self.manager.data.verify(|name, _| names.iter().any(|it| it == name)).await
    }

    /// Checks that the copies leave room for real projects, and begins them with reflinks where the file system has those.
    async fn prepare(&self, sources: &[Source], staging: &Staging) -> Result<(), String> {
        // They may all be on one file system.
        let mut total_bytes = 0_u64;
        for source in sources {
            let copy = self.manager.volumes.lock(staging.name_of(&source.volume)?).await;
            total_bytes = total_bytes.saturating_add(copy.measure(source.tree.root()).await?);
            let directory = copy.begin_pass(&Staging::facts(&source.facts), None).await?;
            require_room(directory, total_bytes).await?;
        }
        for source in sources {
            let copy = self.manager.volumes.lock(staging.name_of(&source.volume)?).await;
            copy.seed_with_reflinks(source.tree.root(), &Staging::facts(&source.facts)).await?;
        }
        Ok(())
    }

    /// Gives the verified copies of this time their names in staging.
    async fn complete(
        &self,
        sources: &[String],
        staging: &Staging,
        time: WallTime,
    ) -> Result<(), String> {
        for source in sources {
            let copy = self.manager.volumes.lock(staging.name_of(source)?).await;
            copy.install(time).await?;
            copy.discard_copies().await?;
        }
        Ok(())
    }

    async fn mask(&self, mask: &MaskRun) -> Result<(), String> {
        for mount in &mask.launch.spec.mounts {
            if let MountKind::Bind(bind) = &mount.kind {
                Staging::refuse_links(&bind.source).await?;
            }
        }
        self.executor.run_mask(mask).await
    }

    /// Gives a masked copy its name in the preview, in place of an earlier one.
    async fn install(
        &self,
        preview: &ProjectName,
        part: &CopyPart,
        copy: &str,
    ) -> Result<(), String> {
        if is_path(&part.target) {
            let folder = default_folder(preview.as_str());
            let path = part.target.clone();
            let registered =
                tasks::blocking(move || register(Path::new(&folder), Path::new(&path)));
            let registered = registered.await.map_err(|error| error.to_string())?;
            registered.map_err(|error| error.to_string())?;
        }
        let own = [
            (labels::NODE, Some(self.manager.node.view().me.to_string())),
            (labels::PROJECT, Some(preview.to_string())),
            (labels::RESOURCE, part.key.clone()),
        ];
        let own = own.into_iter().filter_map(|(label, value)| Some((label.to_owned(), value?)));
        let target = self.manager.volumes.lock(&part.target).await;
        target.remove().await?;
        target.take_files_of(copy, own.collect()).await
    }

    async fn remove(&self, names: &[String]) {
        for name in names {
            if let Err(why) = self.manager.volumes.lock(name).await.remove().await {
                warn!(name, why, "can't remove a copy that no preview gets");
            }
        }
    }

    /// Removes the containers of masks, and all that is in staging.
    async fn discard(&self) -> Result<(), String> {
        let removal = async {
            self.executor.remove_masks().await?;
            Staging::remove_all(&*self.manager.runtime).await
        };
        removal.await.inspect_err(|why| warn!(why, "can't remove an unmasked copy of data"))
    }
}

async fn require_room(directory: PathBuf, bytes: u64) -> Result<(), String> {
    let spare = tasks::blocking(move || spare_bytes(&directory)).await;
    let spare = spare.map_err(|error| error.to_string())?.map_err(|error| error.to_string())?;
    if bytes <= spare {
        return Ok(());
    }
    Err(format!(
        "the copy needs {} MB, but only {} MB can be used, as a tenth of the disk must stay free; remove other previews, or free space",
        bytes.div_ceil(1_000_000),
        spare / 1_000_000
    ))
}
