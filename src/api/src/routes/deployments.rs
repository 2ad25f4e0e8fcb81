//! `/v1/deployments`: plans, applies, lists and removes deployments (deployed Compose projects).

use axum::{
    Json,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use fizz_model::Millis;
use fizz_node::{DownRequest, RemovedImages, Request};
use fizz_wire as wire;

use crate::{
    access::confinement::Trust,
    app::App,
    deploy::{self, request::parse_services},
    extract::{self, PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
};

pub(super) async fn list(State(app): State<App>) -> Json<Vec<wire::Deployment>> {
    let view = app.backend.view();
    let all = view.state.deployments().iter().filter(|(name, _)| app.projects.includes(name));
    let now = (app.backend.clock)().wall;
    Json(all.map(|(name, entry)| render::deployment(&view, name, entry, now)).collect())
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(project): PathParams<String>,
) -> ApiResult<Json<wire::Deployment>> {
    let view = app.backend.view();
    let name = lookup::parse_project(&project)?;
    let Some(record) = view.state.deployments().get(&name) else {
        return Err(ApiError::NotFound { kind: "deployment", name: project });
    };

    let now = (app.backend.clock)().wall;
    let mut deployment = render::deployment(&view, &name, record, now);
    let mut doubts = fizz_alerts::doubts(&view, &name, now);
    for service in &mut deployment.services {
        service.doubt = doubts.remove(&service.name);
    }
    Ok(Json(deployment))
}

pub(super) async fn deploy(
    State(app): State<App>,
    trust: Trust,
    extract::Json(deploy): extract::Json<wire::Deploy>,
) -> ApiResult<Response> {
    let dry_run = deploy.dry_run;
    if !dry_run && !deploy.force {
        app.backend.view().refuse_in_minority().map_err(ApiError::Refused)?;
    }
    let deployed = deploy::deploy(&app, trust, deploy).await?;
    Ok(if dry_run {
        Json(deployed.plan).into_response()
    } else {
        (StatusCode::ACCEPTED, Json(deployed)).into_response()
    })
}

pub(super) async fn remove(
    State(app): State<App>,
    trust: Trust,
    PathParams(project): PathParams<String>,
    QueryParams(query): QueryParams<wire::RemoveDeployment>,
) -> ApiResult<Response> {
    if query.images == Some(wire::RemovedImages::All) {
        trust.require_trusted("removing images that other projects may use")?;
    }
    let event = app.send_change(Request::Down(down_request(&project, query)?)).await?;
    Ok((StatusCode::ACCEPTED, Json(wire::Accepted { event })).into_response())
}

fn down_request(project: &str, query: wire::RemoveDeployment) -> ApiResult<DownRequest> {
    let mut problems = Vec::new();
    let list: Vec<String> =
        query.services.split(',').filter(|name| !name.is_empty()).map(str::to_owned).collect();
    let services = parse_services("services", &list, &mut problems);
    let images = match &query.images {
        None => None,
        Some(wire::RemovedImages::Local) => Some(RemovedImages::Local),
        Some(wire::RemovedImages::All) => Some(RemovedImages::All),
        Some(wire::RemovedImages::Other(other)) => {
            problems.push(format!("images: unknown value `{other}`; use `local` or `all`"));
            None
        }
    };
    if query.remove_orphans && !services.is_empty() {
        problems.push(
            "remove_orphans: applies only to a whole deployment; omit it or `services`".to_owned(),
        );
    }
    if !problems.is_empty() {
        return Err(ApiError::Invalid(problems));
    }
    Ok(DownRequest {
        project: lookup::parse_project(project)?,
        services,
        volumes: query.volumes,
        images,
        grace: query.timeout_ms.map(Millis),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partial_removal_has_no_orphans() {
        let query = wire::RemoveDeployment {
            services: "web,db".into(),
            remove_orphans: true,
            images: Some("some".into()),
            ..wire::RemoveDeployment::default()
        };
        let Err(ApiError::Invalid(problems)) = down_request("shop", query) else {
            panic!("not refused")
        };
        assert_eq!(problems.len(), 2);
    }
}
