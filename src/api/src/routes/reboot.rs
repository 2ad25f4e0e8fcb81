//! `/v1/cluster/reboot`: reboots nodes, one after the other.

use std::{collections::BTreeMap, ops::RangeInclusive};

use axum::{Json, extract::State};
use fizz_alerts::SubjectPrefix;
use fizz_cluster::state::{DataKey, RebootRecord, RebootStage};
use fizz_model::{Millis, NodeId, ServiceKey, WallTime};
use fizz_node::{
    NodeView, Refusal, Request, Response,
    reboot::{RebootRequest, RebootState},
};
use fizz_wire::{self as wire, AlertKind, AlertSeverity};

use crate::{
    access::rights::{ADMIN, RouteScope::Cluster, read},
    app::App,
    extract, lookup,
    plans::rehearsal::Rehearsal,
    problem::{ApiError, ApiResult},
    table::Route,
};

const TIMEOUT_DEFAULT: Millis = Millis::from_secs(15 * 60);
const TIMEOUTS: RangeInclusive<Millis> = Millis::from_secs(60)..=Millis::from_secs(24 * 3_600);

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/cluster/reboot", read(Cluster), show)
            .summary("Shows the last rolling reboot")
            .response::<wire::Reboot>("200", "The reboot"),
        Route::post("/v1/cluster/reboot", ADMIN, start)
            .summary("Drains and reboots nodes, one at a time")
            .json_body::<wire::StartReboot>()
            .response::<wire::Reboot>("200", "The reboot, or with `dry_run` the planned one"),
        Route::delete("/v1/cluster/reboot", ADMIN, abort)
            .planned()
            .summary("Ends the rolling reboot before the next machine goes down")
            .response::<wire::Reboot>("200", "The reboot"),
    ]
}

async fn show(State(app): State<App>) -> Json<wire::Reboot> {
    let view = app.backend.view();
    Json(match view.state.reboot() {
        Some(reboot) => render(&view, reboot, (app.backend.clock)().wall),
        None => wire::Reboot { state: wire::RebootState::None, ..wire::Reboot::default() },
    })
}

async fn abort(State(app): State<App>) -> ApiResult<Json<wire::Reboot>> {
    send(&app, RebootRequest::Abort).await?;
    Ok(show(State(app)).await)
}

async fn start(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::StartReboot>,
) -> ApiResult<Json<wire::Reboot>> {
    let view = app.backend.view();
    let now = (app.backend.clock)().wall;
    let timeout = payload.timeout_ms.map_or(TIMEOUT_DEFAULT, Millis);
    if !TIMEOUTS.contains(&timeout) {
        return Err(ApiError::Invalid(vec![
            "the timeout must be between one minute and one day".to_owned(),
        ]));
    }
    let nodes = nodes_in_order(&view, &payload)?;
    let mut problems = app.backend.alerts.current();
    problems.retain(|it| it.kind != AlertKind::RebootFailed);
    // A node that is in serious trouble is always waited for.
    let known = problems.iter().filter(|it| {
        SubjectPrefix::Node.name_in(&it.subject).is_none() || it.severity != AlertSeverity::Critical
    });
    let known_alerts = known.clone().map(fizz_alerts::id_with_kind).collect();
    let reboot = RebootRecord { started: now, nodes, timeout, known_alerts, is_aborted: false };
    let start = RebootRequest::Start(reboot.clone());
    if !payload.dry_run {
        send(&app, start).await?;
        return Ok(show(State(app)).await);
    }
    send(&app.clone().rehearsing(Rehearsal::default()), start).await?;
    let mut planned = render(&view, &reboot, now);
    planned.state = wire::RebootState::Planned;
    planned.problems = known.map(|it| it.title.clone()).collect();
    for (node, planned) in reboot.nodes.iter().zip(&mut planned.nodes) {
        planned.interrupted = interrupted_services(&app, &view, *node).await?;
    }
    Ok(Json(planned))
}

fn nodes_in_order(view: &NodeView, payload: &wire::StartReboot) -> ApiResult<Vec<NodeId>> {
    let invalid = |why: String| Err(ApiError::Invalid(vec![why]));
    if payload.all != payload.nodes.is_empty() {
        return invalid("give either `nodes` or `all`".to_owned());
    }
    let mut members: Vec<_> = view.state.members().collect();
    members.sort_by_key(|(id, node)| (*id == view.me, &node.name));
    if payload.all {
        return Ok(members.iter().map(|(id, _)| *id).collect());
    }
    let mut nodes = Vec::new();
    for text in &payload.nodes {
        let (node, record) = lookup::node(view, text)?;
        if !members.iter().any(|(id, _)| *id == node) {
            return invalid(format!("node {} is not a member of the cluster", record.name));
        }
        if nodes.contains(&node) {
            return invalid(format!("node {} is named twice", record.name));
        }
        nodes.push(node);
    }
    Ok(nodes)
}

/// The services whose working replicas all run on a node, and that neither another node nor a standby copy can take.
async fn interrupted_services(app: &App, view: &NodeView, node: NodeId) -> ApiResult<Vec<String>> {
    let mut is_only_here: BTreeMap<&ServiceKey, bool> = BTreeMap::new();
    let replicas = view.state.containers().filter(|it| it.state.is_up() && it.one_off.is_none());
    for container in replicas.filter(|it| it.node == node || it.is_serving()) {
        *is_only_here.entry(&container.service).or_insert(true) &= container.node == node;
    }
    let mut interrupted = vec![];
    for (key, _) in is_only_here.into_iter().filter(|(_, is_only_here)| *is_only_here) {
        let Response::Explained(explained) =
            app.send_request(Request::Explain(key.clone())).await?
        else {
            continue;
        };
        let can_move = explained
            .nodes
            .iter()
            .any(|(other, objections)| *other != node && objections.is_empty());
        let mut data = view.state.all_data().filter(|(data, it)| {
            it.project == key.project && data.node == node && has_standby(view, data)
        });
        let moves_with_data = data.any(|(_, it)| {
            explained
                .colocated_with
                .iter()
                .chain([&key.service])
                .any(|service| it.services.contains(service))
        });
        if !can_move && !moves_with_data {
            interrupted.push(key.to_string());
        }
    }
    Ok(interrupted)
}

fn has_standby(view: &NodeView, key: &DataKey) -> bool {
    view.state.volume(&key.name).is_some_and(|it| !it.standby.is_empty())
}

fn render(view: &NodeView, reboot: &RebootRecord, now: WallTime) -> wire::Reboot {
    let state = view.reboot_state(reboot, now);
    let mut nodes = Vec::new();
    for id in &reboot.nodes {
        let (stage, detail) = match (&state, view.reboot_progress(reboot, *id)) {
            (RebootState::Failed(node, why), _) if node == id => {
                (wire::RebootStage::Failed, why.clone())
            }
            (_, Some(progress)) => (stage(progress.stage), progress.detail.clone()),
            (_, None) => (wire::RebootStage::Waiting, String::new()),
        };
        nodes.push(wire::NodeReboot {
            name: view.name_of(*id),
            stage,
            detail,
            interrupted: vec![],
        });
    }
    wire::Reboot {
        state: match state {
            RebootState::Turn(..) => wire::RebootState::Running,
            RebootState::Failed(..) => wire::RebootState::Failed,
            RebootState::Aborted => wire::RebootState::Aborted,
            RebootState::Finished => wire::RebootState::Done,
        },
        started_ms: reboot.started.0,
        timeout_ms: reboot.timeout.0,
        nodes,
        problems: vec![],
    }
}

fn stage(stage: RebootStage) -> wire::RebootStage {
    match stage {
        RebootStage::Checking => wire::RebootStage::Checking,
        RebootStage::Draining => wire::RebootStage::Draining,
        RebootStage::Stopping => wire::RebootStage::Stopping,
        RebootStage::Rebooting => wire::RebootStage::Rebooting,
        RebootStage::Recovering => wire::RebootStage::Recovering,
        RebootStage::Done => wire::RebootStage::Done,
        RebootStage::Failed => wire::RebootStage::Failed,
    }
}

async fn send(app: &App, request: RebootRequest) -> ApiResult<()> {
    match app.send_change(Request::Reboot(Box::new(request))).await {
        Err(ApiError::Refused(Refusal::Conflict(detail))) => {
            let hint =
                "`fizz node reboot --status` shows the last reboot, and `fizz status` the cluster"
                    .to_owned();
            Err(ApiError::Hinted { detail, hint })
        }
        result => result.map(drop),
    }
}
