//! `/v1/secrets`: the secrets that `fizz secret create` stores in the cluster. Values are sealed on arrival, and only
//! a generated one is ever returned. A secret's *scope* says who may mount it: all services, those of a project, or one.

use std::collections::BTreeSet;

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::state::{SealedSecret, SecretPath};
use fizz_compose::secret_variables::generated_in;
use fizz_model::{InvalidName, SecretName, SecretScope};
use fizz_node::{
    NodeView, Refusal, Request, Response as NodeResponse, RotateSecretRequest,
    deployments_for_rotation, external_secrets, services_using_secret,
};
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;

use super::secret_access::SecretAccess;
use crate::{
    access::rights::{ADMIN, RouteScope::Filtered, deploy},
    app::App,
    extract::{self, PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    render,
    table::Route,
};

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/secrets", deploy(Filtered), list)
            .summary("Lists the secrets stored in the cluster, without their values")
            .list_response::<wire::Secret>("Secrets"),
        Route::post("/v1/secrets", deploy(Filtered), create)
            .planned()
            .summary("Stores a secret in the cluster")
            .json_body::<wire::CreateSecret>()
            .response::<wire::Secret>("201", "The secret, without its value"),
        Route::get("/v1/secrets/{name}", deploy(Filtered), get_one)
            .summary("Shows a secret and what uses it")
            .query::<SecretQuery>()
            .response::<wire::Secret>("200", "The secret, without its value"),
        Route::delete("/v1/secrets/{name}", deploy(Filtered), remove)
            .planned()
            .summary("Removes an unused secret")
            .query::<SecretQuery>()
            .empty_response("204", "The secret is removed"),
        Route::post("/v1/secrets/{name}/rotate", deploy(Filtered), rotate)
            .summary("Changes a secret's value, and replaces the containers that use it")
            .json_body::<wire::RotateSecret>()
            .response::<wire::SecretRotated>("200", "The resulting changes"),
        Route::post("/v1/secrets/{name}/reveal", ADMIN, reveal)
            .summary("Returns the value of a generated secret")
            .query::<SecretQuery>()
            .response::<wire::RevealedSecret>("200", "The value"),
    ]
}

/// Which secret.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct SecretQuery {
    /// Its scope, if several secrets have this name.
    scope: Option<String>,
}

async fn list(State(app): State<App>, access: SecretAccess) -> Json<Vec<wire::Secret>> {
    let view = app.backend.view();
    let all = external_secrets(&view.state).filter(|(scope, _)| access.sees(scope));
    let mut all: Vec<wire::Secret> = all.map(|(scope, name)| to_wire(&view, scope, name)).collect();
    all.sort_by(|one, other| (&one.name, &one.scope).cmp(&(&other.name, &other.scope)));
    Json(all)
}

async fn get_one(
    State(app): State<App>,
    access: SecretAccess,
    PathParams(name): PathParams<String>,
    QueryParams(payload): QueryParams<SecretQuery>,
) -> ApiResult<Json<wire::Secret>> {
    let view = app.backend.view();
    let (scope, name) =
        lookup::secret(&view, &name, payload.scope.as_deref(), |it| access.sees(it))?;
    Ok(Json(to_wire(&view, &scope, &name)))
}

async fn create(
    State(app): State<App>,
    access: SecretAccess,
    extract::Json(payload): extract::Json<wire::CreateSecret>,
) -> ApiResult<(StatusCode, Json<wire::Secret>)> {
    let view = app.backend.view();
    let invalid = |key: &str, why: InvalidName| ApiError::Invalid(vec![format!("{key}: {why}")]);
    let name: SecretName = payload.name.parse().map_err(|why| invalid("name", why))?;
    let scope = payload.scope.as_deref().map(str::parse).transpose();
    let scope: SecretScope =
        scope.map_err(|why| invalid("scope", why))?.unwrap_or(SecretScope::Cluster);
    access.require_change(&view, &scope, &name)?;
    access.require_room(&view, &scope)?;
    let existing = external_secrets(&view.state)
        .find(|(other_scope, other_name)| **other_name == name && other_scope.overlaps(&scope));
    if let Some((taken, _)) = existing {
        let suffix = match taken {
            SecretScope::Cluster => String::new(),
            SecretScope::Project(_) | SecretScope::Service(_) => format!(" for {taken}"),
        };
        return Err(ApiError::Refused(Refusal::Conflict(format!(
            "secret `{name}` already exists{suffix}: change its value with `fizz secret rotate {name}`, or choose \
             another name"
        ))));
    }
    let path = SecretPath::External(scope.clone(), name.clone());
    let sealed = seal(&app, &path, &payload.value)?;
    app.send_change(Request::PutSecret(path, Some(sealed))).await?;
    Ok((StatusCode::CREATED, Json(to_wire(&app.backend.view(), &scope, &name))))
}

async fn rotate(
    State(app): State<App>,
    access: SecretAccess,
    PathParams(name): PathParams<String>,
    extract::Json(payload): extract::Json<wire::RotateSecret>,
) -> ApiResult<Json<wire::SecretRotated>> {
    let view = app.backend.view();
    let (scope, name) =
        lookup::secret(&view, &name, payload.scope.as_deref(), |it| access.sees(it))?;
    access.require_change(&view, &scope, &name)?;
    let secret = SecretPath::External(scope.clone(), name.clone());
    let sealed = seal(&app, &secret, &payload.value)?;
    let deployments = deployments_for_rotation(&view.state, &scope, &name, sealed.version())?;
    // Dropping a large parsed Compose model would stall the event loop. These references make this task drop the models
    // instead.
    let models: Vec<_> =
        deployments.iter().map(|deployment| deployment.parsed_compose.clone()).collect();
    let event = app.backend.events.last();
    let request = RotateSecretRequest { secret, sealed, deployments, dry_run: payload.dry_run };
    let rotated = app.send_request(Request::RotateSecret(Box::new(request))).await;
    drop(models);
    let NodeResponse::SecretRotated(plans) = rotated? else {
        return Err(ApiError::Internal("the node did not return its plans".into()));
    };
    let view = app.backend.view();
    let plans = plans.into_iter();
    let plans = plans.map(|(project, planned)| render::plan(&view, project.to_string(), planned));
    Ok(Json(wire::SecretRotated { plans: plans.collect(), event }))
}

/// A `POST`, so that the audit trail records who has read the value.
async fn reveal(
    State(app): State<App>,
    access: SecretAccess,
    PathParams(name): PathParams<String>,
    QueryParams(payload): QueryParams<SecretQuery>,
) -> ApiResult<Json<wire::RevealedSecret>> {
    let view = app.backend.view();
    let (scope, name) =
        lookup::secret(&view, &name, payload.scope.as_deref(), |it| access.sees(it))?;
    let deployment = scope.project().and_then(|project| view.state.deployments().get(project));
    let model = deployment.and_then(|it| it.model.parse().ok()).unwrap_or_default();
    if generated_in(&model).iter().all(|secret| secret.name != name) {
        return Err(ApiError::Hinted {
            detail: format!(
                "`{name}` is not a generated secret of a deployed project, so its value is not shown"
            ),
            hint: format!("give it a new value with `fizz secret rotate {name}`"),
        });
    }
    let opened = app.backend.cluster.open_secret(&SecretPath::External(scope, name.clone()));
    let opened = opened.map_err(|why| ApiError::Encryption { name: name.to_string(), why })?;
    let value =
        opened.ok_or_else(|| ApiError::NotFound { kind: "secret", name: name.to_string() })?;
    Ok(Json(wire::RevealedSecret { value: wire::SecretValue(value) }))
}

async fn remove(
    State(app): State<App>,
    access: SecretAccess,
    PathParams(name): PathParams<String>,
    QueryParams(payload): QueryParams<SecretQuery>,
) -> ApiResult<StatusCode> {
    let view = app.backend.view();
    let (scope, name) =
        lookup::secret(&view, &name, payload.scope.as_deref(), |it| access.sees(it))?;
    access.require_change(&view, &scope, &name)?;
    app.send_change(Request::PutSecret(SecretPath::External(scope, name), None)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn seal(app: &App, path: &SecretPath, value: &wire::SecretValue) -> ApiResult<SealedSecret> {
    if value.0.is_empty() {
        return Err(ApiError::Invalid(vec!["value: must not be empty".to_owned()]));
    }
    (app.backend.seal)(path, &value.0)
        .map_err(|why| ApiError::Encryption { name: "value".to_owned(), why })
}

fn to_wire(view: &NodeView, scope: &SecretScope, name: &SecretName) -> wire::Secret {
    let path = SecretPath::External(scope.clone(), name.clone());
    let users = services_using_secret(&view.state, scope, name).into_iter();
    let users = users.flat_map(|(project, services)| {
        services.into_iter().map(move |service| format!("{project}/{service}"))
    });
    let used_by: BTreeSet<String> = users.collect();
    wire::Secret {
        name: name.to_string(),
        scope: scope.to_string(),
        changed_ms: view.state.secrets().stamp(&path).map_or(0, |stamp| stamp.wall.0),
        used_by: used_by.into_iter().collect(),
    }
}
