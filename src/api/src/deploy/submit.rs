//! Sends deployments to the node. `tests/tidy.rs` checks that no other file does.

use fizz_node::{DeployRequest, DeploymentPlan, Request, Response};

use super::admission::Admitted;
use crate::{
    app::App,
    consent,
    problem::{ApiError, ApiResult},
    render,
};

/// Refuses a deployment that changes data, unless its caller agrees to that.
pub(super) async fn check_consent(app: &App, admitted: &Admitted) -> ApiResult<()> {
    let request = admitted.request();
    let Some(project) = admitted.spec() else { return Ok(()) };
    if request.dry_run
        || !app.lacks_consent()
        || !consent::concerns_data(&app.backend.view(), project)
    {
        return Ok(());
    }

    consent::await_first_writes(app, project).await;
    let planned = plan(app, request.clone()).await?;
    consent::check(app, planned.data.into_iter().map(render::data_change))
}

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
