//! Restores a backup into all members of a group.
//!
//! The node of each member first downloads the snapshot beside the data, as an earlier copy. Nothing has changed until
//! all have it. Then the group reverts to these copies, which completes even if this daemon stops.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use fizz_api::{
    BackupOptions, Cluster, RESTORE_PATH, plan_interruption, post_to_member, request_member,
};
use fizz_cluster::state::{Change, DataKey, RevertRecord, RevertStage};
use fizz_model::spec::{BackupCredential, BackupRepository};
use fizz_node::{BackupSource, NodeView, Request, Response, VolumeRequest, leftover_data_name};
use fizz_storage::restic::{Credentials, Snapshot};
use fizz_wire::{ActionPlan, ContainerAction, SecretValue, VolumeBackupRequest, VolumeRestored};
use futures_util::future::join_all;
use tokio::{sync::Mutex, time::timeout};
use tracing::warn;

use super::{
    context::{Context, render},
    error::BackupError,
    history::History,
    member_restore::{newer_siblings, running_members},
    restore::{self, Order},
    selection,
    swap::{REVERT_TIMEOUT, refused},
};

/// How long a node may take to remove the download of a restore that has failed.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(60);

/// A restore of a group that has passed all checks.
pub(super) struct GroupRestore<'a> {
    context: &'a Context,
    order: Order<'a>,
    requested: Option<(BackupRepository, Credentials)>,
    snapshot: Snapshot,
    warnings: Vec<String>,
    /// `.before-TIME`.
    suffix: String,
    /// The reverts that the node would write.
    reverts: Vec<Arc<RevertRecord>>,
}

impl<'a> GroupRestore<'a> {
    /// Chooses the snapshot and the node of each member. It changes nothing.
    pub(super) async fn prepare(
        context: &'a Context,
        requested: Option<(BackupRepository, Credentials)>,
        order: Order<'a>,
    ) -> Result<Self, BackupError> {
        let suffix = leftover_data_name("", context.clock.now().wall);
        let rehearsal = Request::Rehearse(Box::new(revert(order.target, &suffix, None)));
        let mut reverts = vec![];
        if let Response::Rehearsed(changes) =
            context.node.request(rehearsal).await.map_err(refused)?
        {
            for change in changes {
                if let Change::Revert(_, Some(revert)) = change {
                    reverts.push(revert);
                }
            }
        }
        let view = context.node.view();
        let volume = view.group_volume(order.target.as_str());
        let running = volume.map(|volume| running_members(&view, &volume)).unwrap_or_default();
        if !running.is_empty() && !order.may_stop_services {
            return Err(BackupError::Other(format!(
                "it is in use by {}; add `--stop` to stop all members once the backup is downloaded",
                running.join(", ")
            )));
        }
        let sibling_warning = volume.and_then(|volume| newer_siblings(&volume));
        if let Some(why) = &sibling_warning
            && !running.is_empty()
        {
            return Err(BackupError::Other(why.clone()));
        }
        let (restic, _) = context.open(order.from, requested.clone())?;
        let (snapshot, unexpected) =
            selection::choose(context, &restic, order.from, order.snapshot).await?;
        let warnings = unexpected.into_iter().chain(sibling_warning).collect();
        Ok(Self { context, order, requested, snapshot, warnings, suffix, reverts })
    }

    /// What the restore would do.
    pub(super) fn plan(self) -> ActionPlan {
        let view = self.context.node.view();
        let mut plan = ActionPlan::default();
        let time = self.snapshot.time.utc().strftime("%Y-%m-%d %H:%M UTC").to_string();
        for DataKey { name, node } in self.copies() {
            plan.steps.push(format!(
                "node {} downloads the backup {:.8} of {time} for {name}",
                view.name_of(node),
                self.snapshot.id
            ));
        }
        plan.steps.push(
            "all members then stop and get that data. Their current data is kept as an earlier copy, to which you can \
             revert"
                .to_owned(),
        );
        for revert in self.reverts.iter().filter(|revert| revert.suffix.is_none()) {
            let names = revert.group.join(", ");
            plan.steps.push(format!("Fizz sets {names} aside, so that it starts empty"));
        }
        plan.warnings = self.warnings;
        plan.warnings.push(format!("`{}` loses all writes since that backup", self.order.target));
        if let Some(revert) = self.reverts.first() {
            plan_interruption(&view, &revert.services, &ContainerAction::Restart, &mut plan);
        }
        plan
    }

    /// Carries the restore out. `history` is locked only for this node's download, as other nodes may wait for it.
    pub(super) async fn run(
        mut self,
        history: &Mutex<History>,
    ) -> Result<VolumeRestored, BackupError> {
        let copies = self.copies();
        let downloads = join_all(copies.iter().map(|copy| self.download(copy, history))).await;
        let view = self.context.node.view();
        let volume = view.group_volume(self.order.target.as_str());
        let replaced = volume.map(|volume| volume.intact_data()).unwrap_or_default();
        let started = async {
            let warnings: Vec<Vec<String>> = downloads.into_iter().collect::<Result<_, _>>()?;
            let request = revert(self.order.target, &self.suffix, Some(copies.clone()));
            self.context.node.request(request).await.map_err(refused)?;
            Ok(warnings.into_iter().flatten().collect::<BTreeSet<String>>())
        };
        let warnings = match started.await {
            Ok(warnings) => warnings,
            Err(error) => {
                join_all(copies.iter().map(|copy| self.remove_download(copy))).await;
                return Err(error);
            }
        };
        let done = self.wait_for_revert(&copies).await?;
        self.warnings.retain(|warning| !warnings.contains(warning));
        self.warnings.extend(warnings);
        let kept: Vec<String> =
            replaced.iter().map(|key| leftover_data_name(&key.name, done.time)).collect();
        let nodes: BTreeSet<String> = copies.iter().map(|copy| view.name_of(copy.node)).collect();
        Ok(VolumeRestored {
            snapshot: render(&self.snapshot),
            node_name: Vec::from_iter(nodes).join(", "),
            previous: (!kept.is_empty()).then(|| kept.join(", ")),
            warnings: self.warnings,
        })
    }

    /// The volumes that get the backup.
    fn copies(&self) -> BTreeSet<DataKey> {
        let filled = self.reverts.iter().filter(|revert| revert.suffix.is_some());
        let keys = filled.flat_map(|revert| {
            revert.group.iter().map(|name| DataKey { name: name.clone(), node: revert.node })
        });
        keys.collect()
    }

    /// Has a node restore the snapshot beside a member's volume. Returns its warnings.
    async fn download(
        &self,
        copy: &DataKey,
        history: &Mutex<History>,
    ) -> Result<Vec<String>, BackupError> {
        let context = self.context;
        let target = BackupSource::Volume(format!("{}{}", copy.name, self.suffix));
        if copy.node == context.me {
            let _history = history.lock().await;
            let (restic, _) = context.open(self.order.from, self.requested.clone())?;
            let snapshot = Some(self.snapshot.id.as_str());
            let order = Order::new(&target, self.order.from, snapshot, BackupOptions::default());
            return Ok(restore::restore(context, &restic, order).await?.warnings);
        }
        let request = VolumeBackupRequest {
            volume: target.to_string(),
            node: Some(copy.node.to_string()),
            from: Some(self.order.from.to_string()),
            snapshot: Some(self.snapshot.id.clone()),
            ..self.requested.as_ref().map(repository_fields).unwrap_or_default()
        };
        let response = async {
            let stream = context.admin.dial(copy.node).await?;
            post_to_member::<VolumeRestored>(stream, RESTORE_PATH, &request).await
        };
        let mut views = context.node.views.clone();
        let died = async { drop(views.wait_for(|view| view.is_dead(copy.node)).await) };
        let restored = tokio::select! {
            restored = response => restored,
            () = died => Err("the node is dead".to_owned()),
        };
        restored.map(|restored| restored.warnings).map_err(|why| {
            let node = context.node.view().name_of(copy.node);
            BackupError::Failed(format!(
                "no data was changed, because the download on {node} failed: {why}"
            ))
        })
    }

    /// Removes a copy, which would be taken for data that the member once had.
    async fn remove_download(&self, copy: &DataKey) {
        let context = self.context;
        let name = format!("{}{}", copy.name, self.suffix);
        let removal = async {
            if copy.node == context.me {
                return context.volumes.lock(&name).await.remove().await;
            }
            let path = format!("/v1/volumes/{name}?node={}", copy.node);
            request_member(context.admin.dial(copy.node).await?, "DELETE", &path).await
        };
        let removed = timeout(CLEANUP_TIMEOUT, removal).await;
        if let Err(why) = removed.unwrap_or_else(|_| Err("timed out".to_owned())) {
            warn!(copy = name, why, "can't remove the download of a restore");
        }
    }

    /// Waits until all members have their data. Returns the revert of one of them.
    async fn wait_for_revert(
        &self,
        copies: &BTreeSet<DataKey>,
    ) -> Result<Arc<RevertRecord>, BackupError> {
        let mut views = self.context.node.views.clone();
        let ended = async {
            let view = views.wait_for(|view| self.outcome(view, copies).is_some()).await.ok()?;
            self.outcome(&view, copies)
        };
        let outcome = timeout(REVERT_TIMEOUT, ended).await.ok().flatten().unwrap_or_else(|| {
            Err("its members have not stopped yet. The restore continues when they have".to_owned())
        });
        outcome.map_err(|why| BackupError::Failed(format!("{why}; see `fizz ps`")))
    }

    /// `None` while the reverts are under way.
    fn outcome(
        &self,
        view: &NodeView,
        copies: &BTreeSet<DataKey>,
    ) -> Option<Result<Arc<RevertRecord>, String>> {
        let reverts = view.state.reverts();
        let first = reverts.get(&copies.first()?.name)?;
        if first.suffix.as_ref() != Some(&self.suffix) {
            return None;
        }
        let mut is_done = true;
        for (_, revert) in reverts.iter().filter(|(_, revert)| revert.is_simultaneous_with(first)) {
            let why = match &revert.stage {
                RevertStage::Done => continue,
                RevertStage::Pending if !view.is_dead(revert.node) => {
                    is_done = false;
                    continue;
                }
                RevertStage::Pending => format!(
                    "node {} is dead. The members stay stopped until it is back",
                    view.name_of(revert.node)
                ),
                RevertStage::Failing(why) => {
                    format!("{why}. The members stay stopped while Fizz tries again")
                }
                RevertStage::Abandoned => {
                    "its members were started with the current data".to_owned()
                }
            };
            return Some(Err(why));
        }
        is_done.then(|| Ok(Arc::clone(first)))
    }
}

fn revert(volume: &BackupSource, suffix: &str, copies: Option<BTreeSet<DataKey>>) -> Request {
    let volume = volume.to_string();
    let suffix = suffix.to_owned();
    Request::Volume(Box::new(VolumeRequest::RevertGroup { volume, suffix, copies }))
}

/// A request that names a repository, with its credentials.
fn repository_fields(
    (repository, credentials): &(BackupRepository, Credentials),
) -> VolumeBackupRequest {
    let secrets = BackupCredential::ALL.into_iter().filter_map(|(name, credential)| {
        Some((name.to_owned(), SecretValue(credentials.get(&credential)?.clone())))
    });
    VolumeBackupRequest {
        repository: Some(repository.as_str().to_owned()),
        secrets: secrets.collect(),
        s3_region: repository.s3_options().region.clone(),
        s3_bucket_lookup: repository.s3_options().bucket_lookup.clone(),
        ..VolumeBackupRequest::default()
    }
}
