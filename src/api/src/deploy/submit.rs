//! Sends deployments to the node. `tests/tidy.rs` checks that no other file does.

use fizz_node::{DeployRequest, DeploymentPlan, Request, Response};

use super::admission::Admitted;
use crate::{
    app::App,
    problem::{ApiError, ApiResult},
};

/// Has the node plan a deployment and, unless it is a dry run, apply it.
pub(super) async fn submit(app: &App, admitted: &Admitted) -> ApiResult<DeploymentPlan> {
    // The caller keeps the original, so that the event loop does not have to drop a large model.
    send(app, admitted.request().clone()).await
}

/// Has the node only plan a deployment, even if the request is no dry run.
pub(super) async fn plan(app: &App, request: DeployRequest) -> ApiResult<DeploymentPlan> {
    send(app, DeployRequest { dry_run: true, ..request }).await
}

async fn send(app: &App, request: DeployRequest) -> ApiResult<DeploymentPlan> {
    let response = app.send_request(Request::Deploy(Box::new(request))).await?;
    let Response::Planned(planned) = response else {
        return Err(ApiError::Internal("the node did not return a plan".into()));
    };
    Ok(*planned)
}
