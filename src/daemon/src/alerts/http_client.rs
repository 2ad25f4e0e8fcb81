//! Sends a notification's request, on a connection of its own.

use std::{error::Error, time::Duration};

use bytes::Bytes;
use fizz_io::{connect::connect, http_client, tls};
use fizz_model::with_causes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Request, Response, header::HOST};
use hyper_util::client::proxy::matcher::Matcher;
use tokio::time::timeout;
use tokio_rustls::rustls::pki_types::ServerName;

/// It is shorter than a node's turn, so that a slow receiver does not get a message from two nodes.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) const NO_ROOTS: &str =
    "this node has no trusted root certificates; install ca-certificates";

const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The error does not contain the request's path. A response with a 2xx status has a body only with `reads_successes`.
pub(super) async fn send(
    request: Request<Vec<u8>>,
    reads_successes: bool,
) -> Result<Response<Vec<u8>>, String> {
    match timeout(REQUEST_TIMEOUT, exchange(request, reads_successes)).await {
        Ok(result) => result.map_err(|error| with_causes(&*error)),
        Err(_) => Err(format!("no response within {} s", REQUEST_TIMEOUT.as_secs())),
    }
}

async fn exchange(
    request: Request<Vec<u8>>,
    reads_successes: bool,
) -> Result<Response<Vec<u8>>, Box<dyn Error + Send + Sync>> {
    let (uri, mut request) =
        (request.uri().clone(), request.map(|body| Full::new(Bytes::from(body))));
    let authority = uri.authority().ok_or("the URL has no host")?;
    request.headers_mut().insert(HOST, authority.as_str().parse()?);
    *request.uri_mut() = uri.path_and_query().map_or("/", |path| path.as_str()).parse()?;
    let is_https = uri.scheme_str() == Some("https");
    // Proxies tunnel only HTTPS. A receiver without it is in the local network.
    let proxies = if is_https { Matcher::from_env() } else { Matcher::builder().build() };
    let stream = connect(&uri, &proxies).await?;
    let response = if is_https {
        let name = ServerName::try_from(authority.host().trim_matches(['[', ']']).to_owned())?;
        let connector = tls::connector(crate::tasks::blocking(tls::system_roots).await?, NO_ROOTS)?;
        http_client::send(connector.connect(name, stream).await?, request).await?
    } else {
        http_client::send(stream, request).await?
    };
    let (parts, body) = response.into_parts();
    if parts.status.is_success() && !reads_successes {
        return Ok(Response::from_parts(parts, vec![]));
    }
    let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await;
    Ok(Response::from_parts(parts, body.map(|body| body.to_bytes().to_vec()).unwrap_or_default()))
}
