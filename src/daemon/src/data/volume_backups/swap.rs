//! Puts a downloaded backup in the place of data whose services may be running.
//!
//! The backup waits beside the data as an earlier copy, and the node reverts to it. The record of a revert stops the
//! services on all nodes, and lets them start only once the copy is in place, even if the daemon restarts meanwhile.

use std::{path::Path, sync::Arc, time::Duration};

use fizz_cluster::state::{Change, RevertStage};
use fizz_model::{ServiceKey, is_path};
use fizz_node::{
    BackupSource, NodeView, Refusal, Request, Response, VolumeRequest, leftover_data_name,
};
use tokio::time::timeout;
use tracing::warn;

use super::{context::Context, data::Data, error::BackupError};

/// How long the client waits for the services to stop. The revert continues afterwards.
pub(super) const REVERT_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// A revert that the node would accept.
pub(super) struct Swap {
    /// The name of the data in the cluster's records.
    name: String,
    /// The services that it stops.
    pub(super) services: Vec<ServiceKey>,
}

impl Swap {
    /// `None` if no service needs to stop, or the data is not an intact directory that a revert can replace.
    pub(super) async fn plan(
        context: &Context,
        target: &BackupSource,
        data: &Data,
    ) -> Result<Option<Self>, BackupError> {
        let view = context.node.view();
        let name = target.record_name(&view);
        let is_at_name = if is_path(&name) {
            data.path == Path::new(&name)
        } else {
            data.volume.as_ref().is_some_and(|volume| volume.options.is_empty())
        };
        if !is_at_name || !data.path.is_dir() || target.lost_on(&view).contains(&view.me) {
            return Ok(None);
        }
        let revert = revert(&name, &leftover_data_name("", context.clock.now().wall));
        let response = context.node.request(Request::Rehearse(Box::new(revert))).await;
        let Response::Rehearsed(changes) = response.map_err(refused)? else { return Ok(None) };
        let Some(Change::Revert(_, Some(record))) = changes.first() else { return Ok(None) };
        let services = record.services.clone();
        Ok((!services.is_empty()).then_some(Self { name, services }))
    }

    /// Reverts to the copy with this suffix. Returns the name of the previous data, unless that was empty.
    pub(super) async fn run(
        &self,
        context: &Context,
        suffix: &str,
    ) -> Result<Option<String>, BackupError> {
        let name = &self.name;
        if let Err(refusal) = context.node.request(revert(name, suffix)).await {
            // It would be taken for data that the services once had.
            let copy = format!("{name}{suffix}");
            if let Err(why) = context.volumes.lock(&copy).await.remove().await {
                warn!(copy, why, "can't remove the download of a restore");
            }
            return Err(refused(refusal));
        }
        let outcome = |view: &Arc<NodeView>| {
            let revert = view.state.reverts().get(name)?;
            (revert.suffix.as_deref() == Some(suffix) && revert.stage != RevertStage::Pending)
                .then(|| Arc::clone(revert))
        };
        let mut views = context.node.views.clone();
        let ended = async { outcome(&*views.wait_for(|view| outcome(view).is_some()).await.ok()?) };
        let ended = timeout(REVERT_TIMEOUT, ended).await.ok().flatten();
        let why = match ended.as_deref().map(|revert| (&revert.stage, revert.time)) {
            Some((RevertStage::Done, time)) => {
                let kept = leftover_data_name(name, time);
                let is_empty = context.volumes.lock(&kept).await.has_content().await == Ok(false);
                return Ok((!is_empty).then_some(kept));
            }
            Some((RevertStage::Failing(why), _)) => format!(
                "{why}. Its services stay stopped while Fizz tries again; to continue with the current data, run \
                 `fizz start`"
            ),
            Some((RevertStage::Abandoned, _)) => {
                "its services were started with the current data".to_owned()
            }
            Some((RevertStage::Pending, _)) | None => {
                "its services have not stopped yet. The restore continues when they have; see `fizz ps`".to_owned()
            }
        };
        Err(BackupError::Other(why))
    }
}

fn revert(name: &str, suffix: &str) -> Request {
    Request::Volume(Box::new(VolumeRequest::Revert {
        volume: name.to_owned(),
        suffix: suffix.to_owned(),
        available: [name.to_owned()].into(),
    }))
}

pub(super) fn refused(refusal: Refusal) -> BackupError {
    BackupError::Other(refusal.to_string())
}
