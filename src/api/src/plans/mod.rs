//! `/v1/plans/...`: what a request to the route without `/plans` would do.
//!
//! That route's own handler runs, and the node [rehearses](fizz_node::Request::Rehearse) its changes, so a plan is
//! refused as the request would be. The plan describes the writes of the rehearsal. A plan has a path of its own and not
//! a flag, because an older node would ignore a flag, and carry the request out.

mod data;
mod nodes;
mod records;
mod removed_data;
mod services;
pub(crate) mod rehearsal;

use std::collections::BTreeMap;

use axum::{
    Json,
    response::{IntoResponse, Response},
};
use fizz_cluster::state::Change;
use fizz_wire::ActionPlan;

use crate::app::App;
use rehearsal::{Rehearsal, Rehearsed};
pub use removed_data::is_deleted_with_project;
pub use services::plan_interruption;
pub(crate) use services::planned_container;

/// Runs a handler for a plan. Its own response counts only if nothing was rehearsed: it is then a refusal, or a plan
/// from another member or from the daemon's backups.
pub(crate) async fn respond<F: Future<Output = Response>>(
    app: App,
    handler: impl FnOnce(App) -> F,
) -> Response {
    let rehearsal = Rehearsal::default();
    let response = handler(app.clone().rehearsing(rehearsal.clone())).await;
    match rehearsal.take() {
        Some(rehearsed) => Json(describe(&app, rehearsed).await).into_response(),
        None => response,
    }
}

async fn describe(app: &App, rehearsed: Rehearsed) -> ActionPlan {
    let Rehearsed { writes, mut announced } = rehearsed;
    let last_writes: BTreeMap<_, _> = writes.into_iter().map(|it| (it.key(), it)).collect();
    let changes: Vec<Change> = last_writes.into_values().collect();
    let view = app.backend.view();
    let mut plan = ActionPlan::default();
    services::describe(&view, &changes, &mut plan);
    records::describe(app, &view, &changes, &mut plan);
    nodes::describe(&view, &changes, &mut plan);
    data::describe(&view, &changes, &mut plan);
    removed_data::describe(app, &view, &changes, &mut plan).await;
    plan.steps.append(&mut announced.steps);
    plan.containers.append(&mut announced.containers);
    plan.data.append(&mut announced.data);
    plan.warnings.append(&mut announced.warnings);
    plan.containers.sort_by(|a, b| a.name.cmp(&b.name));
    plan.containers.dedup_by(|a, b| (&a.name, &a.node_name) == (&b.name, &b.node_name));
    plan
}
