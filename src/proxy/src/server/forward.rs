//! Rewrites a request for a backend, and its response for the client.

use std::{net::SocketAddr, sync::Arc};

use fizz_model::spec::{BackendProtocol, ForwardAuth};
use hyper::{
    HeaderMap, Request, Response, StatusCode, Uri, Version,
    body::{Body, Incoming},
    header::{CONNECTION, HOST, HeaderValue, TE, TRANSFER_ENCODING, UPGRADE},
    http::request::Parts,
    upgrade::OnUpgrade,
};
use hyper_util::rt::TokioIo;
use tokio::io::copy_bidirectional;

use super::{
    balancer::backend_id,
    connect::Usage,
    dispatch::{Answer, Dispatch, Target},
    downstream::Downstream,
    error::Error,
    forward_auth,
    headers::{self, Origin, X_FORWARDED_PREFIX},
    host::Host,
    path::with_path,
    response::Content,
    route::Route,
    state::Server,
    sticky,
    upload::Upload,
};
use crate::{limits::SMALL_BODY_BYTES_MAX, sync::spawn};

/// A request that has passed the checks of its route, except for forward authentication.
pub(super) struct Forward<'a> {
    pub(super) server: &'a Server,
    pub(super) downstream: &'a Arc<Downstream>,
    pub(super) route: &'a Route,
    pub(super) origin: Origin,
    pub(super) host: &'a Host,
    /// The normalized path.
    pub(super) path: &'a str,
    /// The backend that has answered, or was tried last.
    pub(super) backend: &'a mut Option<SocketAddr>,
}

impl Forward<'_> {
    pub(super) async fn run(
        mut self,
        mut head: Parts,
        body: Incoming,
    ) -> Result<Response<Content>, Error> {
        let filters = &self.route.filters;
        let mut identity = None;
        if let Some(auth) = &filters.forward_auth {
            let answer = Box::pin(self.ask(auth, &head)).await?;
            if !answer.status().is_success() {
                return Ok(answer);
            }
            identity = Some(Box::new(answer.into_parts().0.headers));
        }
        let preferred = filters
            .sticky
            .as_ref()
            .and_then(|cookie| sticky::requested_backend(cookie, &head.headers));
        let upgrade = self.take_upgrade(&mut head);
        let body = Upload::new(body, filters.body_bytes_max.unwrap_or(u64::MAX), self.downstream);
        let length = body.size_hint().exact();
        let protocol = upgrade.as_ref().map(|(protocol, _)| protocol);
        self.rewrite_head(&mut head, identity.as_deref(), protocol, length)?;
        let usage = if self.route.protocol == BackendProtocol::H2c {
            Usage::Multiplexed
        } else if upgrade.is_none() && length.is_some_and(|bytes| bytes <= SMALL_BODY_BYTES_MAX) {
            Usage::SmallRequests
        } else {
            Usage::Bulk
        };
        let dispatch = self.dispatch(Target::Service { preferred });
        let Answer { mut response, selected } =
            dispatch.send(Request::from_parts(head, body), usage).await?;

        let is_switching = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        let protocol = is_switching.then(|| response.headers().get(UPGRADE).cloned());
        *response.version_mut() = Version::HTTP_11;
        headers::remove_hop_by_hop(response.headers_mut(), |_| false);
        if let Some(protocol) = protocol {
            let (protocol, (_, client)) = protocol.zip(upgrade).ok_or(Error::UnexpectedUpgrade)?;
            response.headers_mut().insert(CONNECTION, HeaderValue::from_static("upgrade"));
            response.headers_mut().insert(UPGRADE, protocol);
            spawn(tunnel(client, hyper::upgrade::on(&mut response), Arc::clone(self.downstream)));
        }
        if let Some((auth, answer)) = filters.forward_auth.as_ref().zip(identity.as_deref()) {
            forward_auth::copy_cookies(auth, answer, response.headers_mut());
        }
        self.route.response_headers.apply(response.headers_mut());
        if let Some(cookie) = &filters.sticky
            && preferred != Some(backend_id(selected))
        {
            sticky::set_cookie(cookie, selected, self.origin.scheme, response.headers_mut());
        }
        Ok(response)
    }

    /// The answer of the service for forward authentication.
    async fn ask(&mut self, auth: &ForwardAuth, head: &Parts) -> Result<Response<Content>, Error> {
        let question = forward_auth::question(
            auth,
            head,
            (self.downstream, self.origin),
            (self.host, self.path),
        )?;
        let answer = self.dispatch(Target::Auth).send(question, Usage::SmallRequests).await;
        let mut answer = answer.map_err(|error| Error::AuthService(Box::new(error)))?.response;
        if answer.status().is_informational() {
            return Err(Error::AuthService(Box::new(Error::UnexpectedUpgrade)));
        }
        *answer.version_mut() = Version::HTTP_11;
        headers::remove_hop_by_hop(answer.headers_mut(), |_| false);
        Ok(answer)
    }

    fn dispatch(&mut self, target: Target) -> Dispatch<'_> {
        *self.backend = None;
        let Self { server, downstream, route, origin, .. } = *self;
        Dispatch { server, downstream, route, client: origin.client, target, backend: self.backend }
    }

    /// The protocol that the client wants to switch to, and its connection after the switch.
    fn take_upgrade(&self, head: &mut Parts) -> Option<(HeaderValue, OnUpgrade)> {
        let client = head.extensions.remove::<OnUpgrade>()?;
        let protocol = head.headers.get(UPGRADE)?.clone();
        // Through a tunnel of HTTP/2 the client could send requests that no route has checked.
        let is_possible = headers::has_element(&head.headers, &CONNECTION, "upgrade")
            && !headers::has_element(&head.headers, &UPGRADE, "h2c")
            && self.route.protocol != BackendProtocol::H2c;
        is_possible.then_some((protocol, client))
    }

    fn rewrite_head(
        &self,
        head: &mut Parts,
        identity: Option<&HeaderMap>,
        upgrade: Option<&HeaderValue>,
        body_length: Option<u64>,
    ) -> Result<(), Error> {
        let headers = &mut head.headers;
        let accepts_trailers = headers::has_element(headers, &TE, "trailers");
        // hyper answers `Expect` itself. CGI would turn `Proxy` into the variable `HTTP_PROXY` (httpoxy).
        headers::remove_hop_by_hop(headers, |name| {
            matches!(name, "expect" | "proxy")
                || !self.origin.is_from_trusted_proxy && headers::is_forwarding(name)
        });
        headers.reserve(8);
        headers.insert(HOST, self.host_header()?);
        self.origin.add_headers(headers, self.downstream, self.host);
        if let Some((auth, answer)) = self.route.filters.forward_auth.as_ref().zip(identity) {
            forward_auth::copy_identity(auth, answer, headers);
        }
        let (stripped, path) = self.route.backend_path(self.path, head.uri.path())?;
        if let Some(prefix) = stripped {
            headers.insert(&X_FORWARDED_PREFIX, prefix.try_into().map_err(|_| Error::InvalidPath)?);
        }
        self.route.request_headers.apply(headers);
        if accepts_trailers {
            headers.insert(TE, HeaderValue::from_static("trailers"));
        }

        let target = with_path(&head.uri, &path)?;
        if self.route.protocol == BackendProtocol::H2c {
            let host = headers.remove(HOST).ok_or(Error::InvalidHost)?;
            let uri =
                Uri::builder().scheme("http").authority(host.as_bytes()).path_and_query(target);
            head.uri = uri.build().map_err(|_| Error::InvalidHost)?;
            head.version = Version::HTTP_2;
            return Ok(());
        }
        if head.version == Version::HTTP_2 {
            headers::join_cookies(headers);
        }
        if let Some(protocol) = upgrade {
            headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
            headers.insert(UPGRADE, protocol.clone());
        }
        if body_length.is_none() {
            // Without this, hyper drops the body of a GET.
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        head.uri = target.into();
        head.version = Version::HTTP_11;
        Ok(())
    }

    /// A client of HTTP/1.0 may name no host, but the backend needs one.
    fn host_header(&self) -> Result<HeaderValue, Error> {
        if self.host.authority.is_empty() {
            return self.downstream.local.to_string().try_into().map_err(|_| Error::InvalidHost);
        }
        Ok(self.host.authority.clone())
    }
}

/// Copies bytes in both directions after a switch of protocols. The client's connection counts until that ends.
async fn tunnel(client: OnUpgrade, backend: OnUpgrade, _downstream: Arc<Downstream>) {
    if let (Ok(client), Ok(backend)) = (client.await, backend.await) {
        let _ = copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(backend)).await;
    }
}
