//! `/v1/console/provider` and `/v1/console/mappings`: whom the published console asks who its visitors are, and what they
//! may do.

use axum::{Json, extract::State, http::StatusCode};
use fizz_cluster::state::{Edition, IdentityProviderRecord, SINGLE_SIGN_ON};
use fizz_model::Principal;
use fizz_node::{RecordRequest, Request};
use fizz_oidc::Provider;
use fizz_wire as wire;

use crate::{
    access::rights::ADMIN,
    app::{App, random_bytes},
    extract::{self, PathParams},
    problem::{ApiError, ApiResult},
    render::single_sign_on as render,
    table::Route,
};

const PROVIDER_PATH: &str = "/v1/console/provider";
const MAPPING_PATH: &str = "/v1/console/mappings/{name}";

const CLIENT_SECRET_BYTES_MAX: usize = 4096;

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get(PROVIDER_PATH, ADMIN, show_provider)
            .summary("Shows the console's identity provider, without its client secret")
            .response::<wire::IdentityProvider>("200", "The provider"),
        Route::put(PROVIDER_PATH, ADMIN, set_provider)
            .summary("Sets the identity provider if it responds, and ends the logins through the previous one")
            .json_body::<wire::SetIdentityProvider>()
            .response::<wire::IdentityProvider>("200", "The provider"),
        Route::delete(PROVIDER_PATH, ADMIN, remove_provider)
            .summary("Removes the identity provider, and ends the logins through it")
            .empty_response("204", "The provider is removed"),
        Route::get("/v1/console/mappings", ADMIN, list_mappings)
            .summary("Lists the addresses and groups that may sign in, with their roles")
            .list_response::<wire::Mapping>("Mappings"),
        Route::put(MAPPING_PATH, ADMIN, set_mapping)
            .summary("Gives an address or `group:NAME` a role; a change ends the mapping's logins")
            .json_body::<wire::SetMapping>()
            .response::<wire::Mapping>("200", "The mapping"),
        Route::delete(MAPPING_PATH, ADMIN, remove_mapping)
            .summary("Removes a mapping, and ends its logins")
            .empty_response("204", "The mapping is removed"),
    ]
}

async fn show_provider(State(app): State<App>) -> ApiResult<Json<wire::IdentityProvider>> {
    let view = app.backend.view();
    let provider = view.state.identity_provider().ok_or(ApiError::NoIdentityProvider)?;
    Ok(Json(render::provider(provider, view.state.console().map(AsRef::as_ref))))
}

async fn set_provider(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::SetIdentityProvider>,
) -> ApiResult<Json<wire::IdentityProvider>> {
    let mut record = render::parse_provider(&payload, new_edition()?).map_err(invalid)?;
    let secret = parse_client_secret(&payload.client_secret)?;
    let supported = app.backend.view().state.supports(SINGLE_SIGN_ON);
    supported.map_err(|why| ApiError::hinted(why.to_string(), "run `fizz cluster upgrade`"))?;
    let sealed = (app.backend.seal)(&IdentityProviderRecord::SECRET_PATH, secret.as_bytes());
    let sealed =
        sealed.map_err(|why| ApiError::Encryption { name: "client_secret".into(), why })?;
    let provider = Provider::discover(&record.issuer, record.roots.as_deref()).await;
    let provider = provider.map_err(|why| {
        ApiError::hinted(why.to_string(), &format!("nothing was stored; {}", why.hint()))
    })?;
    provider.issuer().clone_into(&mut record.issuer);
    if payload.scopes.is_none() {
        record.scopes = provider.default_scopes();
    }
    let shown = render::provider(&record, app.backend.view().state.console().map(AsRef::as_ref));
    app.send_change(Request::SetIdentityProvider(Some(Box::new((record, sealed))))).await?;
    Ok(Json(shown))
}

/// A file usually ends with a line break, which is no part of the secret.
fn parse_client_secret(value: &wire::SecretValue) -> ApiResult<&str> {
    let text = str::from_utf8(&value.0).unwrap_or_default().trim();
    if (1..=CLIENT_SECRET_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control) {
        return Ok(text);
    }
    Err(invalid(format!("client_secret: use one line of 1 to {CLIENT_SECRET_BYTES_MAX} bytes")))
}

async fn remove_provider(State(app): State<App>) -> ApiResult<StatusCode> {
    app.backend.view().state.identity_provider().ok_or(ApiError::NoIdentityProvider)?;
    app.send_change(Request::SetIdentityProvider(None)).await?;
    Ok(StatusCode::NO_CONTENT)
}

async fn list_mappings(State(app): State<App>) -> Json<Vec<wire::Mapping>> {
    let view = app.backend.view();
    Json(view.state.mappings().iter().map(|(whom, it)| render::mapping(whom, it)).collect())
}

async fn set_mapping(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
    extract::Json(payload): extract::Json<wire::SetMapping>,
) -> ApiResult<Json<wire::Mapping>> {
    let whom = parse_principal(&name)?;
    let mut mapping = render::parse_mapping(&payload, new_edition()?).map_err(invalid)?;
    // A script that sets all mappings again must not sign everybody out.
    if let Some(current) = app.backend.view().state.mappings().get(&whom)
        && (current.role, &current.projects) == (mapping.role, &mapping.projects)
    {
        mapping.edition = current.edition;
    }
    let shown = render::mapping(&whom, &mapping);
    app.send_change(Request::Record(Box::new(RecordRequest::mapping(whom, Some(mapping))))).await?;
    Ok(Json(shown))
}

async fn remove_mapping(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> ApiResult<StatusCode> {
    let request = RecordRequest::mapping(parse_principal(&name)?, None);
    app.send_change(Request::Record(Box::new(request))).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn parse_principal(name: &str) -> ApiResult<Principal> {
    name.parse().map_err(|why| invalid(format!("name: {why}")))
}

fn new_edition() -> ApiResult<Edition> {
    Ok(Edition(u64::from_be_bytes(random_bytes()?)))
}

fn invalid(problem: String) -> ApiError {
    ApiError::Invalid(vec![problem])
}
