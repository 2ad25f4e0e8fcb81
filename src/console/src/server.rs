//! Accepts browsers, and routes their requests. Connections need no tasks, so they all end when [`serve`] is dropped.

use std::{convert::Infallible, net::IpAddr, sync::Mutex, time::Duration};

use fizz_io::lock;
use fizz_wire::header::{WARNING, YES};
use futures_util::{StreamExt, stream::FuturesUnordered};
use http_body_util::{BodyExt, Limited};
use hyper::{
    Method, Request, StatusCode,
    body::Incoming,
    header::{AUTHORIZATION, CONTENT_TYPE},
    server::conn::http1,
    service::service_fn,
    upgrade::OnUpgrade,
};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{
    net::{TcpListener, TcpStream},
    time::{sleep, timeout},
};
use tracing::debug;

use crate::{
    assets,
    gateway::{Api, Call, Gateway},
    response::{Refusal, Response, document, protected},
    site::Site,
    stream,
};

/// Further connections wait.
const CONNECTIONS_MAX: usize = 512;

/// Enough for a pasted project of 512 KiB, with the escapes of JSON and its variables.
const BODY_BYTES_MAX: usize = 1 << 20;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after a connection could not be accepted, as when the process has no free file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The WebSocket that a connection becomes after its last response, and the address of its browser.
type Upgrade = Mutex<Option<(OnUpgrade, IpAddr)>>;

/// Serves the console until the future is dropped.
pub async fn serve(listener: &TcpListener, site: &Site, api: &dyn Api) -> Infallible {
    let mut connections = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(()) = connections.next() => {}
            accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => match accepted {
                Ok((socket, peer)) => connections.push(serve_connection(Gateway { site, api }, socket, peer.ip())),
                Err(_) => sleep(ACCEPT_PAUSE).await,
            },
        }
    }
}

async fn serve_connection(gateway: Gateway<'_>, socket: TcpStream, peer: IpAddr) {
    // Without it, keystrokes are only slower.
    drop(socket.set_nodelay(true));
    let upgrade = &Upgrade::default();
    let service = service_fn(move |request| async move {
        let response = respond(gateway, request, peer, upgrade).await;
        Ok::<_, Infallible>(protected(response.unwrap_or_else(|refusal| refusal.response())))
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .serve_connection(TokioIo::new(socket), service);
    if let Err(why) = connection.with_upgrades().await {
        return debug!(%why, "a connection to the console ended early");
    }
    let upgrade = lock(upgrade).take();
    if let Some((upgrade, browser)) = upgrade
        && let Ok(upgraded) = upgrade.await
    {
        stream::run(gateway, TokioIo::new(upgraded), browser).await;
    }
}

async fn respond(
    gateway: Gateway<'_>,
    mut request: Request<Incoming>,
    peer: IpAddr,
    upgrade: &Upgrade,
) -> Result<Response, Refusal> {
    if !gateway.site.accepts(request.headers()) {
        return Err(Refusal::ForeignSite);
    }
    let browser = gateway.site.browser(request.headers(), peer);
    match (request.method(), request.uri().path(), gateway.site) {
        (_, path, _) if path.starts_with("/v1/") => call_api(gateway, request, browser).await,
        (&Method::GET, "/console/stream", _) => {
            let response = stream::accept(request.headers())?;
            *lock(upgrade) = Some((hyper::upgrade::on(&mut request), browser));
            Ok(response)
        }
        (&Method::POST, "/console/session", Site::Loopback(links)) => {
            let secret = links.redeem(credential(request.headers())).ok_or(Refusal::InvalidLink)?;
            Ok(document(StatusCode::OK, "application/json", format!("\"{secret}\"")))
        }
        (&Method::GET | &Method::HEAD, path, _) => assets::get(path),
        (_, _, _) => Err(Refusal::NoRoute),
    }
}

fn credential(headers: &hyper::HeaderMap) -> &str {
    let header = headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok());
    header.and_then(|text| text.strip_prefix("Bearer ")).unwrap_or_default()
}

async fn call_api(
    gateway: Gateway<'_>,
    request: Request<Incoming>,
    browser: IpAddr,
) -> Result<Response, Refusal> {
    let (head, body) = request.into_parts();
    let body = timeout(BODY_TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await;
    let Ok(Ok(body)) = body else { return Err(Refusal::Malformed) };
    let call = Call {
        credential: credential(&head.headers),
        method: head.method.clone(),
        path: head.uri.path_and_query().map_or("", |path| path.as_str()),
        body: body.to_bytes(),
        is_session: false,
        has_consent: head.headers.get(YES).is_some_and(|value| value == "true"),
    };
    let (head, body) = gateway.call(call, browser).await?.into_parts();
    let mut response = Response::new(body.boxed_unsync());
    *response.status_mut() = head.status;
    for (name, value) in
        head.headers.iter().filter(|(name, _)| *name == CONTENT_TYPE || *name == WARNING)
    {
        response.headers_mut().append(name, value.clone());
    }
    Ok(response)
}
