//! Makes and removes the snapshots from before an update, and puts earlier copies back in place. A snapshot is made and
//! verified like a standby copy, but this node is also the receiver.

use std::collections::BTreeMap;

use fizz_cluster::state::DataKind;
use fizz_model::{ServiceKey, WallTime};
use fizz_node::{NodeView, VolumeRequest, VolumeTask, leftover_data_name, sources::DataWriter};
use fizz_runtime::labels;
use fizz_storage::LockedVolume;
use tokio_util::sync::CancellationToken;
use tracing::warn;

use super::{
    VolumeManager,
    transfer::{Destination, Transfer},
};

impl VolumeManager {
    /// Copies the volumes of a task to their names with this time, and returns the moment whose data the copies have.
    pub(super) async fn snapshot(
        &self,
        task: &VolumeTask,
        time: WallTime,
        services: &[ServiceKey],
        unlisted: &CancellationToken,
    ) -> Option<Result<WallTime, String>> {
        let result = self.make_snapshot(task, time, services, unlisted).await.transpose();
        for name in &task.volumes_with_files {
            let copy = self.volumes.lock(&leftover_data_name(name, time)).await;
            if let Err(why) = copy.discard_copies().await {
                warn!(volume = name, why, "can't remove the temporary files of a snapshot");
            }
        }
        result
    }

    async fn make_snapshot(
        &self,
        task: &VolumeTask,
        time: WallTime,
        services: &[ServiceKey],
        unlisted: &CancellationToken,
    ) -> Result<Option<WallTime>, String> {
        let me = self.node.view().me;
        let here = self.peers.prefix_with_node_name(me);
        let is_of_task = |name: &str, _: &_| task.group.iter().any(|volume| volume == name);
        self.data.verify(is_of_task).await?;
        for source in self.open_sources(&task.volumes_with_files).await? {
            let copy = self.volumes.lock(&leftover_data_name(&source.volume, time)).await;
            // An interrupted attempt may have put some copies in place, and all must be of one moment. They are kept,
            // as a restore in the same second would have left data of the same name.
            if copy.has_content().await.map_err(&here)? {
                copy.set_aside(&format!("{}-2", copy.name())).await.map_err(&here)?;
            }
            let facts = source.facts.for_earlier_copy();
            copy.seed_with_reflinks(source.tree.root(), &facts).await.map_err(&here)?;
        }
        let transfer = Transfer::new(&task.volumes_with_files, Destination::Snapshot(time));
        let writers = DataWriter::all_of(services);
        let Some(copied) = self.copy_consistently(transfer, &writers, unlisted).await else {
            return Ok(None);
        };
        let taken = copied?.taken;
        self.data.verify(is_of_task).await?;
        for name in &task.volumes_with_files {
            let copy = self.volumes.lock(&leftover_data_name(name, time)).await;
            copy.install(taken).await.map_err(&here)?;
        }
        Ok(Some(taken))
    }

    /// Removes the snapshots of this time.
    pub(super) async fn remove_snapshot(
        &self,
        task: &VolumeTask,
        time: WallTime,
    ) -> Option<Result<WallTime, String>> {
        let _permit = self.cleanup_permits.acquire().await;
        self.for_each_volume(task, |volume| async move {
            self.volumes.lock(&leftover_data_name(volume.name(), time)).await.remove().await
        })
        .await
    }

    /// Puts the copies with this suffix in place, and names the replaced data after `time`. It reports its own success,
    /// as what it leaves empty must stay until then.
    pub(super) async fn revert(
        &self,
        task: &VolumeTask,
        suffix: &str,
        time: WallTime,
    ) -> Option<Result<WallTime, String>> {
        let names = |name: &str| [format!("{name}{suffix}"), leftover_data_name(name, time)];
        let mut volumes = vec![];
        for name in &task.volumes_with_files {
            volumes.push(self.volumes.lock(name).await);
        }
        // A person may start the services between two attempts. Their containers then wait for the end of this one.
        let swap = self.data.begin_swap(&task.volumes_with_files).await;
        let view = self.node.view();
        if !view.volume_tasks.contains(task) {
            return None;
        }
        let swapped = swap_all(&view, &volumes, names).await;
        drop((swap, volumes));
        if let Err(why) = swapped {
            let kept = task.volumes_with_files.iter().map(|name| leftover_data_name(name, time));
            let kept: Vec<String> = kept.collect();
            // A failure lets a person start the services, so all current data must be known to be in its place.
            for name in &kept {
                if self.volumes.lock(name).await.has_content().await != Ok(false) {
                    warn!(why, kept = name, "a revert has failed halfway; trying again");
                    return None;
                }
            }
            // An empty one would be taken for the newest copy, and for a sign that the revert has begun.
            self.remove_empty(kept.into_iter()).await;
            return Some(Err(self.peers.prefix_with_node_name(view.me)(why)));
        }
        let finished = VolumeRequest::Finished(task.clone(), Ok(self.clock.now().wall));
        if let Err(why) = self.report(finished).await {
            // A failure would let a person start the services, in the belief that they have the current data.
            warn!(why, "can't record a revert");
            return None;
        }
        self.remove_empty(task.volumes_with_files.iter().flat_map(|name| names(name))).await;
        None
    }

    async fn remove_empty(&self, names: impl Iterator<Item = String> + Send) {
        for name in names {
            let leftover = self.volumes.lock(&name).await;
            if leftover.has_content().await == Ok(false)
                && let Err(why) = leftover.remove().await
            {
                warn!(name, why, "can't remove an empty copy");
            }
        }
    }
}

/// Reverts all volumes or none, as their services may start after a failure. `names` are those of the copy of a volume,
/// and of its replaced data.
async fn swap_all(
    view: &NodeView,
    volumes: &[LockedVolume<'_>],
    names: impl Fn(&str) -> [String; 2] + Send,
) -> Result<(), String> {
    for (index, volume) in volumes.iter().enumerate() {
        let [copy, kept] = names(volume.name());
        let labels = declared_labels(view, volume.name());
        let Err(mut why) = volume.revert(&copy, &kept, labels).await else { continue };
        for swapped in &volumes[..index] {
            let [copy, kept] = names(swapped.name());
            if let Err(failure) = swapped.undo_revert(&copy, &kept).await {
                why = format!("{why}; {failure}, so its current data is in {kept}");
            }
        }
        return Err(why);
    }
    Ok(())
}

/// The labels with which a deployment creates a volume.
fn declared_labels(view: &NodeView, name: &str) -> BTreeMap<String, String> {
    let declared = view.projects.values().find_map(|project| {
        let mut volumes = project.volumes.iter();
        let (key, _) = volumes.find(|(_, spec)| spec.has_name(name) && !spec.external)?;
        Some([
            (labels::NODE, view.me.to_string()),
            (labels::PROJECT, project.name.to_string()),
            (labels::RESOURCE, key.clone()),
        ])
    });
    let recorded = view.state.data_named(name).next().filter(|(_, it)| it.kind == DataKind::Volume);
    let recorded = recorded.map(|(_, data)| (labels::PROJECT, data.project.to_string()));
    let all = recorded.into_iter().chain(declared.into_iter().flatten());
    all.map(|(label, value)| (label.to_owned(), value)).collect()
}
