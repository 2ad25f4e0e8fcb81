//! `/v1/containers/{id}/forward`: connects the client to a TCP port of a container. After the upgrade, the connection
//! carries the bytes of both sides without frames.

use std::{
    net::{IpAddr, SocketAddr},
    num::NonZeroU16,
    time::Duration,
};

use axum::{extract::State, response::Response};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::{io::copy_bidirectional, net::TcpStream, time::timeout};
use tracing::debug;
use utoipa::IntoParams;

use super::sessions::{Upgrade, switching_protocols};
use crate::{
    access::rights::{RouteScope::Processes, deploy},
    app::App,
    extract::{PathParams, QueryParams},
    lookup,
    problem::{ApiError, ApiResult},
    table::Route,
};

/// How long a container may take to accept a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The row of this route in the table.
pub(super) fn route() -> Route {
    Route::post("/v1/containers/{id}/forward", deploy(Processes), forward)
        .on_containers_node()
        .summary("Connects to a TCP port of a container")
        .query::<ForwardQuery>()
        .empty_response(
            "101",
            "The connection is upgraded, and carries the bytes of the TCP connection",
        )
}

/// The port to connect to.
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
struct ForwardQuery {
    /// The container's port.
    #[param(value_type = u16, minimum = 1)]
    port: NonZeroU16,
}

async fn forward(
    State(app): State<App>,
    PathParams(id): PathParams<String>,
    QueryParams(ForwardQuery { port }): QueryParams<ForwardQuery>,
    upgrade: Upgrade,
) -> ApiResult<Response> {
    let (upgrade, after_response) = upgrade.require()?;
    let permit = app.stream_permit()?;
    let mut container = connect(&app, &id, port.get()).await?;
    let shutdown = app.shutdown.clone();
    after_response.set(Box::pin(async move {
        let _permit = permit;
        let copy = async {
            let mut client = TokioIo::new(upgrade.await.map_err(std::io::Error::other)?);
            copy_bidirectional(&mut client, &mut container).await
        };
        if let Some(Err(why)) = shutdown.run_until_cancelled(copy).await {
            debug!(%why, "a forwarded connection was interrupted");
        }
    }));
    Ok(switching_protocols())
}

async fn connect(app: &App, id: &str, port: u16) -> ApiResult<TcpStream> {
    let view = app.backend.view();
    let record = lookup::container(&view, id)?;
    let runtime_id = lookup::runtime_id(&view, &record)?;
    let refused = |why: &str| {
        ApiError::Conflict(format!("can't connect to port {port} of `{}`: {why}", record.name))
    };
    if !record.state.is_up() {
        return Err(refused(&format!("it is {}", record.state)));
    }
    let in_mesh = view.state.ip_allocations().find(|allocation| allocation.container == record.id);
    let address: Option<IpAddr> = match in_mesh {
        Some(allocation) => Some(allocation.address),
        None => app.backend.runtime.probe_address(&runtime_id).await?,
    };
    let address = address.ok_or_else(|| {
        refused(
            "it has no address of its own; if it shares the network of a service, forward to that",
        )
    })?;
    let connected =
        timeout(CONNECT_TIMEOUT, TcpStream::connect(SocketAddr::new(address, port))).await;
    let stream = connected.map_err(|_| refused("it does not respond"))?;
    let stream = stream.map_err(|error| refused(&error.to_string()))?;
    stream.set_nodelay(true).map_err(|error| refused(&error.to_string()))?;
    Ok(stream)
}
