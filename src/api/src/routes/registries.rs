//! What the nodes do with registries by themselves: their logins, and the search for newer images.

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::state::SecretPath;
use fizz_model::registry::canonical_domain;
use fizz_node::Request;
use fizz_wire as wire;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::{
    access::rights::{ADMIN, RouteScope::Filtered, deploy},
    app::App,
    deploy::request::seal_credentials,
    extract::{self, PathParams, QueryParams},
    lookup::deployed_project,
    problem::{ApiError, ApiResult},
    table::Route,
};

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/image-updates", deploy(Filtered), check)
            .summary("Asks the registries for newer images of the services")
            .query::<CheckQuery>()
            .list_response::<wire::ImageStatus>("The images of the services"),
        Route::post("/v1/registry-logins", ADMIN, log_in)
            .summary("Stores the login with which all nodes pull from a registry")
            .json_body::<wire::RegistryCredentials>()
            .empty_response("204", "The login is stored"),
        Route::delete("/v1/registry-logins/{registry}", ADMIN, log_out)
            .summary("Removes the stored login of a registry")
            .empty_response("204", "The login is removed"),
    ]
}

/// The images that the client wants.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct CheckQuery {
    /// Only those of this project.
    project: Option<String>,
}

async fn check(
    State(app): State<App>,
    QueryParams(query): QueryParams<CheckQuery>,
) -> ApiResult<Json<Vec<wire::ImageStatus>>> {
    let projects = match query.project {
        Some(name) => {
            deployed_project(&app.backend.view(), &name)?;
            name.parse().into_iter().collect()
        }
        None => app.projects.clone(),
    };
    Ok(Json(app.delivery()?.check_images(projects).await))
}

async fn log_in(
    State(app): State<App>,
    extract::Json(login): extract::Json<wire::RegistryCredentials>,
) -> ApiResult<StatusCode> {
    let host = canonical_domain(&login.registry);
    if fizz_model::registry::Reference::parse(&format!("{host}/a/b"))
        .is_ok_and(|it| it.registry == host)
    {
        let (host, sealed) = seal_credentials(&app.backend.seal, &login)?;
        app.send_change(Request::PutSecret(SecretPath::Registry(host), Some(sealed))).await?;
        return Ok(StatusCode::NO_CONTENT);
    }
    Err(ApiError::Invalid(vec!["registry: give its host, such as `docker.io`".to_owned()]))
}

async fn log_out(
    State(app): State<App>,
    PathParams(registry): PathParams<String>,
) -> ApiResult<StatusCode> {
    let path = SecretPath::Registry(canonical_domain(&registry).to_owned());
    if app.backend.view().state.secrets().get(&path).is_none() {
        return Err(ApiError::NotFound { kind: "registry login", name: registry });
    }
    app.send_change(Request::PutSecret(path, None)).await?;
    Ok(StatusCode::NO_CONTENT)
}
