//! Sends the requests of the ACME client, each on a TLS connection of its own.

use std::{
    error::Error,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use fizz_io::{connect::send_to_url, lock, proxies::Proxies, tls};
use fizz_model::with_causes;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt, Limited};
use hyper::{Request, header::RETRY_AFTER, http::uri::Scheme};
use instant_acme::{BodyWrapper, BytesResponse};
use tokio::time::timeout;
use tokio_rustls::{
    TlsConnector,
    rustls::pki_types::{CertificateDer, pem::PemObject},
};

/// How long one request may take.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// The maximum size of a response. The largest are certificate chains of a few kilobytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A request that got no response.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unreachable(String);

/// An HTTPS client. Cheap to clone.
#[derive(Clone)]
pub(super) struct HttpClient {
    tls: TlsConnector,
    /// The `Retry-After` header of the last response, which `instant-acme` leaves out of its errors.
    retry_after: Arc<Mutex<Option<String>>>,
}

impl HttpClient {
    /// A client that trusts the authorities of this machine, or only those in `roots` (PEM).
    pub(super) fn new(roots: Option<&str>) -> Result<Self, String> {
        let tls = match roots {
            Some(pem) => tls::connector(
                CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect(),
                "the CA's root is not a PEM certificate",
            ),
            None => tls::connector(
                tls::system_roots(),
                "this node has no trusted root certificates; install ca-certificates",
            ),
        }?;
        Ok(Self { tls, retry_after: Arc::default() })
    }

    /// The `Retry-After` header of the last response.
    pub(super) fn retry_after(&self) -> Option<String> {
        lock(&self.retry_after).clone()
    }

    async fn send(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> Result<BytesResponse, Box<dyn Error + Send + Sync>> {
        if request.uri().scheme() != Some(&Scheme::HTTPS) {
            return Err("the ACME URL must start with `https://`".into());
        }
        let response = send_to_url(request, Some(&self.tls), &Proxies::from_env()).await?;
        let (parts, body) = response.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
        let retry_after = parts.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok());
        *lock(&self.retry_after) = retry_after.map(str::to_owned);
        Ok(BytesResponse { parts, body: Box::new(body) })
    }
}

impl instant_acme::HttpClient for HttpClient {
    fn request(
        &self,
        request: Request<BodyWrapper<Bytes>>,
    ) -> BoxFuture<'static, Result<BytesResponse, instant_acme::Error>> {
        let client = self.clone();
        Box::pin(async move {
            let uri = request.uri().to_string();
            let why = match timeout(REQUEST_TIMEOUT, client.send(request)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) => with_causes(&*error),
                Err(_) => format!("no response within {} s", REQUEST_TIMEOUT.as_secs()),
            };
            Err(instant_acme::Error::Other(Box::new(Unreachable(format!("{uri}: {why}")))))
        })
    }
}
