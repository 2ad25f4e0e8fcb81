//! No answer means no: a request that would delete data, leave it behind or put it at risk is refused, unless its caller has
//! said yes with [`wire::header::YES`].
//!
//! [`App::send_request`] passes every request to the node through [`App::check_consent`]. The other functions are for the work that
//! the daemon does itself. None of them is stricter than the question that the command line asks in a terminal.

use std::{collections::BTreeSet, time::Duration};

use fizz_cluster::state::{Availability, DataCondition, DataKey, DataKind, DataRecord};
use fizz_model::{NodeId, ServiceKey, spec::ProjectSpec};
use fizz_node::{
    DownRequest, NodeView, Request, Response, RollbackRequest, ServiceVerb, VolumeRequest,
};
use fizz_scheduler::mounted_data;
use fizz_wire::{self as wire, DataChange, DataEffect};
use tokio::time::timeout;

use crate::{
    app::App,
    problem::{ApiError, ApiResult},
    render,
};

/// How long it may take until this node knows of the first write to new data. Its node looks once a second.
const FIRST_WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// Refuses changes that need a yes, unless the caller has given it.
pub(crate) fn check(app: &App, changes: impl IntoIterator<Item = DataChange>) -> ApiResult<()> {
    let mut changes = Vec::from_iter(changes);
    changes.retain(DataChange::needs_confirmation);
    if changes.is_empty() || !app.lacks_consent() {
        return Ok(());
    }

    let lines = changes.iter().map(|it| format!("{}: {}", it.subject, it.message));
    Err(ApiError::Unconfirmed(lines.collect()))
}

impl App {
    /// Checks a request to the node. A deployment is checked earlier, before its networks are created.
    #[expect(clippy::wildcard_enum_match_arm, reason = "most requests do nothing to data")]
    pub(crate) async fn check_consent(&self, request: &Request) -> ApiResult<()> {
        if !self.lacks_consent() {
            return Ok(());
        }

        let dry_run = |request: &RollbackRequest| {
            Box::new(RollbackRequest { dry_run: true, ..request.clone() })
        };
        match request {
            Request::Rollback(request) if !request.dry_run => {
                check_plan(self, Request::Rollback(dry_run(request))).await
            }
            Request::RollbackWithData(request) if !request.dry_run => {
                check_plan(self, Request::RollbackWithData(dry_run(request))).await
            }
            Request::Services(project, _, ServiceVerb::Scale(counts)) => {
                for (service, replicas) in counts {
                    let key = ServiceKey { project: project.clone(), service: service.clone() };
                    check_plan(self, Request::PlanScale(key, *replicas)).await?;
                }
                Ok(())
            }
            Request::Down(down) => check(self, left_by_down(&self.backend.view(), down)),
            Request::SetAvailability(Availability::Draining) => {
                let view = self.backend.view();
                let all = render::all_data(&view);
                let me = view.me.to_string();
                let left = all.iter().filter(|data| data.is_left_by_drain(&me, &all));
                check(self, left.map(left_behind))
            }
            Request::Volume(volume) => {
                let Some(change) = change_of_volume(volume) else { return Ok(()) };
                // Nobody should be asked to agree to what the node refuses anyway.
                self.exchange(Request::Rehearse(Box::new(request.clone()))).await?;
                check(self, [change])
            }
            _ => Ok(()),
        }
    }
}

/// Checks the plan with which the node answers a request.
async fn check_plan(app: &App, request: Request) -> ApiResult<()> {
    let Response::Planned(plan) = app.exchange(request).await? else {
        return Err(ApiError::Internal("the node did not return a plan".into()));
    };
    check(app, plan.data.into_iter().map(render::data_change))
}

/// Checks that a node may leave the cluster, or be removed from it, with its data.
pub(crate) fn check_departure(app: &App, node: NodeId) -> ApiResult<()> {
    let all = render::all_data(&app.backend.view());
    let node = node.to_string();
    check(app, all.iter().filter(|data| data.node == node && data.is_intact()).map(left_behind))
}

/// Checks that a volume may be deleted.
pub(crate) fn check_deletion(app: &App, volume: &wire::Volume) -> ApiResult<()> {
    if !volume.may_hold_data() {
        return Ok(());
    }
    let message = format!("will be deleted from {}", volume.node_name);
    check(app, [change(DataEffect::Deleted, format!("volume {}", volume.name), message)])
}

/// Checks that a backup may be deleted.
pub(crate) fn check_backup_deletion(app: &App, data: &str, backup: &str) -> ApiResult<()> {
    let subject = format!("backup {backup} of {data}");
    check(app, [change(DataEffect::Deleted, subject, "will be deleted".to_owned())])
}

/// Whether the deployment of a project can do anything to data. If not, it needs no second plan.
pub(crate) fn concerns_data(view: &NodeView, project: &ProjectSpec) -> bool {
    project.services.values().any(|spec| !spec.container.mounts.is_empty())
        || view.state.all_data().any(|(_, record)| record.project == project.name)
}

/// Waits until it is known whether the data that a deployment no longer mounts is empty. A script may have written to it a
/// moment ago.
pub(crate) async fn await_first_writes(app: &App, project: &ProjectSpec) {
    let services = project.services.values();
    let mounted = services.flat_map(|spec| mounted_data(&spec.container, &spec.x_fizz, project));
    let mounted: BTreeSet<String> = mounted.map(|data| data.name).collect();
    let is_in_doubt = |(key, record): (&DataKey, &DataRecord)| {
        record.project == project.name
            && !record.is_used
            && record.condition == DataCondition::Present
            && matches!(record.kind, DataKind::Volume | DataKind::ExternalVolume | DataKind::Path)
            && !mounted.contains(&key.name)
            && project.volume_named(&key.name).is_none_or(|it| !it.is_per_replica())
    };
    let has_doubts = |view: &NodeView| {
        let mut doubtful = view.state.all_data().filter(|(key, it)| is_in_doubt((key, it)));
        // Only a deployed service can have written to it.
        doubtful.any(|(key, _)| view.mounted_data().contains(&key.name))
    };

    let mut views = app.backend.views.subscribe();
    // After the timeout, the data is known to be empty.
    drop(timeout(FIRST_WRITE_TIMEOUT, views.wait_for(|view| !has_doubts(view))).await);
}

/// The anonymous volumes that a removal leaves behind. A removal with `volumes` is a yes for those that it deletes.
fn left_by_down(view: &NodeView, down: &DownRequest) -> Vec<DataChange> {
    if down.volumes {
        return vec![];
    }

    let deployed = view.state.services_of(&down.project).map(|(key, _)| &key.service);
    let removed = deployed.filter(|name| down.services.is_empty() || down.services.contains(name));
    let removed: BTreeSet<&str> = removed.map(|name| name.as_str()).collect();

    let mut all = render::all_data(view);
    all.retain(|data| {
        data.project == down.project.as_str()
            && data.kind == wire::DataKind::AnonymousVolume
            && data.is_intact()
            && data.services.iter().any(|name| removed.contains(name.as_str()))
    });
    all.iter().map(left_behind).collect()
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the others discard no data")]
fn change_of_volume(request: &VolumeRequest) -> Option<DataChange> {
    let (volume, effect, message) = match request {
        VolumeRequest::Revert { volume, .. } | VolumeRequest::RevertGroup { volume, .. } => {
            (volume, DataEffect::Reverted, "loses all writes since that copy")
        }
        VolumeRequest::Reset { volume, .. } => {
            (volume, DataEffect::StartsEmpty, "its services will start without the lost data")
        }
        VolumeRequest::Bootstrap(volume) => {
            (volume, DataEffect::StartsEmpty, "the empty members of its group will start")
        }
        _ => return None,
    };
    Some(change(effect, volume.clone(), message.to_owned()))
}

fn left_behind(data: &wire::Data) -> DataChange {
    let message = format!("is left behind on {}", data.node_name);
    change(DataEffect::LeftBehind, data.description.clone(), message)
}

fn change(effect: DataEffect, subject: String, message: String) -> DataChange {
    DataChange { effect, subject, message, last_backup_ms: None }
}
