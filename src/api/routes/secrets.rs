//! `/v1/secrets`: the secrets that `fizz secret create` stores in the cluster. No route returns a value.

use std::collections::BTreeSet;

use axum::{Json, extract::State, http::StatusCode};
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    api::{
        app::App,
        extract::{self, PathParams, QueryParams},
        lookup,
        problem::{ApiError, ApiResult},
        render, wire,
    },
    model::{InvalidName, SecretName, SecretScope},
    node::{
        Refusal, Request, Response as NodeResponse, RotateSecretRequest, View,
        deployments_for_rotation, named_secrets, services_using_secret,
    },
    state::{SealedSecret, SecretPath},
};

/// Which secret.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
pub(super) struct SecretQuery {
    /// Its scope, where several have its name.
    scope: Option<String>,
}

pub(super) async fn list(State(app): State<App>) -> Json<Vec<wire::Secret>> {
    let view = app.backend.view();
    let all = named_secrets(&view.state);
    let mut all: Vec<wire::Secret> =
        all.map(|(scope, name)| rendered(&view, scope, name)).collect();
    all.sort_by(|one, other| (&one.name, &one.scope).cmp(&(&other.name, &other.scope)));
    Json(all)
}

pub(super) async fn get_one(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    QueryParams(asked): QueryParams<SecretQuery>,
) -> ApiResult<Json<wire::Secret>> {
    let view = app.backend.view();
    let (scope, name) = lookup::secret(&view, &name, asked.scope.as_deref())?;
    Ok(Json(rendered(&view, &scope, &name)))
}

pub(super) async fn create(
    State(app): State<App>,
    extract::Json(asked): extract::Json<wire::CreateSecret>,
) -> ApiResult<(StatusCode, Json<wire::Secret>)> {
    let view = app.backend.view();
    let invalid = |key: &str, why: InvalidName| ApiError::Invalid(vec![format!("{key}: {why}")]);
    let name: SecretName = asked.name.parse().map_err(|why| invalid("name", why))?;
    let scope = asked.scope.as_deref().map(str::parse).transpose();
    let scope: SecretScope =
        scope.map_err(|why| invalid("scope", why))?.unwrap_or(SecretScope::Cluster);
    let taken =
        named_secrets(&view.state).find(|(own, known)| **known == name && own.overlaps(&scope));
    if let Some((taken, _)) = taken {
        let whose = match taken {
            SecretScope::Cluster => String::new(),
            SecretScope::Project(_) | SecretScope::Service(_) => format!(" for {taken}"),
        };
        return Err(ApiError::Refused(Refusal::Conflict(format!(
            "there is a secret `{name}`{whose} already: give it another value with `fizz secret rotate {name}`, or \
             choose another name"
        ))));
    }
    let path = SecretPath::Named(scope.clone(), name.clone());
    let sealed = seal(&app, &path, &asked.value)?;
    app.execute(Request::PutSecret(path, Some(sealed))).await?;
    Ok((StatusCode::CREATED, Json(rendered(&app.backend.view(), &scope, &name))))
}

pub(super) async fn rotate(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    extract::Json(asked): extract::Json<wire::RotateSecret>,
) -> ApiResult<Json<wire::SecretRotated>> {
    let view = app.backend.view();
    let (scope, name) = lookup::secret(&view, &name, asked.scope.as_deref())?;
    let secret = SecretPath::Named(scope.clone(), name.clone());
    let sealed = seal(&app, &secret, &asked.value)?;
    let deployments = deployments_for_rotation(&view.state, &scope, &name, sealed.version())?;
    // Dropping a large model would stall the event loop. These references make this task drop the models instead.
    let models: Vec<_> =
        deployments.iter().map(|deployment| deployment.parsed_model.clone()).collect();
    let event = app.backend.events.last();
    let request = RotateSecretRequest { secret, sealed, deployments, dry_run: asked.dry_run };
    let rotated = app.send_request(Request::RotateSecret(Box::new(request))).await;
    drop(models);
    let NodeResponse::SecretRotated(plans) = rotated? else {
        return Err(ApiError::Internal("the node did not tell its plans".into()));
    };
    let view = app.backend.view();
    let plans = plans.into_iter();
    let plans = plans.map(|(project, planned)| render::plan(&view, project.to_string(), planned));
    Ok(Json(wire::SecretRotated { plans: plans.collect(), event }))
}

pub(super) async fn remove(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    QueryParams(asked): QueryParams<SecretQuery>,
) -> ApiResult<StatusCode> {
    let (scope, name) = lookup::secret(&app.backend.view(), &name, asked.scope.as_deref())?;
    app.execute(Request::PutSecret(SecretPath::Named(scope, name), None)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn seal(app: &App, path: &SecretPath, value: &wire::SecretValue) -> ApiResult<SealedSecret> {
    if value.0.is_empty() {
        return Err(ApiError::Invalid(vec!["value: it is empty".to_owned()]));
    }
    (app.backend.seal)(path, &value.0)
        .map_err(|why| ApiError::Seal { name: "value".to_owned(), why })
}

fn rendered(view: &View, scope: &SecretScope, name: &SecretName) -> wire::Secret {
    let path = SecretPath::Named(scope.clone(), name.clone());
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
