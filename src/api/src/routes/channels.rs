//! `/v1/channels`: the destinations of notifications.

use axum::{Json, extract::State, http::StatusCode};
use fizz_alerts::Destination;
use fizz_cluster::state::{ChannelRecord, SecretPath};
use fizz_model::ChannelName;
use fizz_node::{ChannelAction, ChannelRequest, Refusal, Request};
use fizz_wire as wire;
use zeroize::Zeroizing;

use crate::{
    access::rights::ADMIN,
    app::{App, fill_random},
    extract::{self, PathParams},
    problem::{ApiError, ApiResult},
    table::Route,
};

/// The rows of these routes in the table.
pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/v1/channels", ADMIN, list)
            .summary("Lists notification channels, without their URLs")
            .list_response::<wire::Channel>("Channels"),
        Route::post("/v1/channels", ADMIN, add)
            .summary("Adds a notification channel")
            .json_body::<wire::AddChannel>()
            .response::<wire::NewChannel>("201", "The channel is added"),
        Route::post("/v1/channels/{name}/test", ADMIN, test)
            .summary("Sends a test message to a channel, from this node")
            .empty_response("204", "The receiver has accepted the message"),
        Route::delete("/v1/channels/{name}", ADMIN, remove)
            .summary("Removes a notification channel")
            .empty_response("204", "The channel is removed"),
    ]
}

async fn list(State(app): State<App>) -> Json<Vec<wire::Channel>> {
    let view = app.backend.view();
    let channels = view.state.channels().iter().map(|(name, record)| wire::Channel {
        name: name.to_string(),
        kind: record.kind.as_str().into(),
        host: record.host.clone(),
        created_ms: record.created.0,
        last_delivery_ms: record.last_delivery.map(|time| time.0),
        failure: record.failure.as_ref().map(|failure| failure.reason.clone()),
    });
    Json(channels.collect())
}

async fn add(
    State(app): State<App>,
    extract::Json(payload): extract::Json<wire::AddChannel>,
) -> ApiResult<(StatusCode, Json<wire::NewChannel>)> {
    let name = parse_name(&payload.name)?;
    let mut key = Zeroizing::new([0; 32]);
    fill_random(&mut *key)?;
    let destination = Destination::new(payload.kind.clone(), &payload.url.0, &*key)
        .map_err(|why| ApiError::Invalid(vec![why]))?;
    let sealed =
        (app.backend.seal)(&SecretPath::Channel(name.clone()), destination.to_secret().as_bytes());
    let sealed = sealed.map_err(|why| ApiError::Encryption { name: name.to_string(), why })?;
    let record = ChannelRecord {
        kind: payload.kind.to_string(),
        host: destination.host().to_owned(),
        created: (app.backend.clock)().wall,
        last_delivery: None,
        failure: None,
    };
    send(
        &app,
        Request::Channel(Box::new(ChannelRequest {
            name,
            action: ChannelAction::Add(record, sealed),
        })),
    )
    .await?;
    Ok((
        StatusCode::CREATED,
        Json(wire::NewChannel { signing_secret: destination.signing_secret() }),
    ))
}

async fn test(
    State(app): State<App>,
    PathParams(text): PathParams<String>,
) -> ApiResult<StatusCode> {
    let name = parse_name(&text)?;
    app.backend
        .view()
        .state
        .channels()
        .get(&name)
        .ok_or(ApiError::NotFound { kind: "channel", name: text })?;
    let result = app.backend.alerts.test(&name).await;
    result
        .map_err(|why| ApiError::Notification(format!("the message was not delivered: {why}")))?;
    Ok(StatusCode::NO_CONTENT)
}

async fn remove(
    State(app): State<App>,
    PathParams(name): PathParams<String>,
) -> ApiResult<StatusCode> {
    let request = ChannelRequest { name: parse_name(&name)?, action: ChannelAction::Remove };
    send(&app, Request::Channel(Box::new(request))).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// The error does not quote the text, which may be a URL in the wrong place.
fn parse_name(text: &str) -> ApiResult<ChannelName> {
    let rule = "a channel's name has 1 to 128 letters, digits, `.`, `-` and `_`, and begins with a letter or a digit";
    text.parse().map_err(|_| ApiError::Invalid(vec![rule.to_owned()]))
}

/// Asks the node for a change of channels or silences.
pub(super) async fn send(app: &App, request: Request) -> ApiResult<()> {
    match app.send_change(request).await {
        Err(ApiError::Refused(Refusal::Conflict(why))) => Err(ApiError::Notification(why)),
        result => result.map(drop),
    }
}
