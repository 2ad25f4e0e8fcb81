//! Sends the requests to a provider, each on a TLS connection of its own. It follows no redirects.

use std::time::Duration;

use bytes::Bytes;
use fizz_io::{connect::send_to_url, proxies::Proxies, tls};
use fizz_model::with_causes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Request, StatusCode,
    header::{ACCEPT, AUTHORIZATION, HeaderValue, USER_AGENT},
    http::uri::Scheme,
};
use openidconnect::{AccessToken, AsyncHttpClient, HttpRequest, HttpResponse};
use serde::de::DeserializeOwned;
use tokio::{task::spawn_blocking, time::timeout};
use tokio_rustls::{
    TlsConnector,
    rustls::pki_types::{CertificateDer, pem::PemObject},
};

use crate::error::{Error, quote};

/// How long one request may take. A person waits for up to four of them.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Enough for the claims of a person with thousands of groups.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// Firewalls in front of providers refuse requests without one.
const AGENT: &str = concat!("fizz/", env!("CARGO_PKG_VERSION"));

pub(crate) struct HttpClient {
    tls: TlsConnector,
}

impl HttpClient {
    /// A client that trusts the authorities of this machine, or only those in `roots` (PEM).
    pub(crate) async fn new(roots: Option<&str>) -> Result<Self, Error> {
        let tls = match roots {
            Some(pem) => tls::connector(
                CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect(),
                "the provider's root is not a PEM certificate",
            ),
            None => tls::connector(
                spawn_blocking(tls::system_roots).await.unwrap_or_default(),
                "this node has no trusted root certificates; install ca-certificates",
            ),
        };
        Ok(Self { tls: tls.map_err(Error::Settings)? })
    }

    /// Reads a JSON document.
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        url: &str,
        token: Option<&AccessToken>,
    ) -> Result<T, Error> {
        let invalid = |why: String| Error::InvalidResponse(quote(format!("{url}: {why}")));
        let mut request = Request::get(url).header(ACCEPT, "application/json");
        if let Some(token) = token {
            request = request.header(AUTHORIZATION, format!("Bearer {}", token.secret()));
        }
        let request = request.body(vec![]).map_err(|why| invalid(why.to_string()))?;
        let response = self.send(request).await?;
        if response.status() != StatusCode::OK {
            return Err(invalid(format!("it has the status {}", response.status())));
        }
        serde_json::from_slice(response.body()).map_err(|why| invalid(why.to_string()))
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, Error> {
        let url = request.uri().to_string();
        let url = quote(url.split('?').next().unwrap_or_default());
        if request.uri().scheme() != Some(&Scheme::HTTPS) {
            return Err(Error::InvalidResponse(format!("its endpoint {url} does not use HTTPS")));
        }
        let why = match timeout(REQUEST_TIMEOUT, self.exchange(request)).await {
            Ok(Ok(response)) if !response.status().is_server_error() => return Ok(response),
            Ok(Ok(response)) => format!("it has responded with the status {}", response.status()),
            Ok(Err(error)) => with_causes(&*error),
            Err(_) => format!("no response within {} s", REQUEST_TIMEOUT.as_secs()),
        };
        Err(Error::Unreachable { url, why })
    }

    async fn exchange(
        &self,
        request: HttpRequest,
    ) -> Result<HttpResponse, Box<dyn std::error::Error + Send + Sync>> {
        let mut request = request.map(|body| Full::new(Bytes::from(body)));
        request.headers_mut().insert(USER_AGENT, HeaderValue::from_static(AGENT));
        let response = send_to_url(request, Some(&self.tls), &Proxies::from_env()).await?;
        let (parts, body) = response.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
        Ok(HttpResponse::from_parts(parts, body.to_vec()))
    }
}

impl<'c> AsyncHttpClient<'c> for HttpClient {
    type Error = Error;
    type Future = BoxFuture<'c, Result<HttpResponse, Error>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}
