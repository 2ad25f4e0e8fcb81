//! What the HTTP providers share: requests on connections of their own, bounds, and the wording of failures.

use std::{error::Error, net::IpAddr, sync::Mutex, time::Duration};

use bytes::Bytes;
use fizz_io::{connect::send_to_url, lock, proxies::Proxies, tls};
use fizz_model::with_causes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Method, Request, Response, Uri,
    header::{AUTHORIZATION, CONTENT_TYPE, HOST, RETRY_AFTER, USER_AGENT},
    http::request::Builder,
};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::{sync::OnceCell, task::spawn_blocking, time::timeout};
use tokio_rustls::TlsConnector;
use zeroize::Zeroizing;

use crate::{DnsError, DnsErrorKind};

/// The most pages of one listing. The smallest pages have 100 entries.
pub(crate) const PAGES_MAX: usize = 250;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A page of 1,000 records has about 0.5 MB, and more with long TXT records.
const RESPONSE_BYTES_MAX: usize = 8 << 20;

/// How much of a provider's own message an error repeats.
const WORDS_CHARS_MAX: usize = 300;

/// Bounds a nonsensical `Retry-After`. No provider counts requests over a longer time.
const RETRY_AFTER_SECS_MAX: u64 = 3600;

type AnyError = Box<dyn Error + Send + Sync>;

/// A provider's address, and its advice for users.
pub(crate) struct Provider {
    pub(crate) name: &'static str,
    pub(crate) url: &'static str,
    pub(crate) if_denied: &'static str,
    pub(crate) if_no_zone: &'static str,
}

/// A provider's API.
pub(crate) struct Api {
    provider: &'static Provider,
    url: Uri,
    /// The credential that requests carry, which the provider could repeat in an error.
    token: Option<Zeroizing<String>>,
    tls: OnceCell<TlsConnector>,
}

impl Api {
    pub(crate) fn new(
        provider: &'static Provider,
        server: Option<&str>,
        token: Option<&str>,
    ) -> Result<Self, DnsError> {
        let name = provider.name;
        if token.is_some_and(|token| !is_token(token)) {
            return Err(DnsError::invalid(format!("expected only an API token for {name}")));
        }
        let url = server.unwrap_or(provider.url).parse().ok().filter(is_safe).ok_or_else(|| {
            DnsError::invalid(format!(
                "the server must be a URL such as {}; http:// works only with a loopback address",
                provider.url
            ))
        })?;
        let token = token.map(|token| Zeroizing::new(token.to_owned()));
        Ok(Self { provider, url, token, tls: OnceCell::new() })
    }

    /// Begins a request for a path below the API's URL.
    pub(crate) fn request(&self, method: Method, path: &str) -> Builder {
        Request::builder()
            .method(method)
            .uri(format!("{}{path}", self.url.to_string().trim_end_matches('/')))
            .header(HOST, self.url.authority().map_or("", |authority| authority.as_str()))
            .header(USER_AGENT, concat!("fizz/", env!("CARGO_PKG_VERSION")))
    }

    /// Sends a request with the token as its bearer token.
    pub(crate) async fn send_json(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> Result<Response<String>, DnsError> {
        let token = self.token.as_ref().map_or("", |token| token.as_str());
        let request = self
            .request(method, path)
            .header(AUTHORIZATION, format!("Bearer {token}"))
            .header(CONTENT_TYPE, "application/json");
        self.send(request, body.map(|body| body.to_string()).unwrap_or_default()).await
    }

    /// Returns the response, whatever its status.
    pub(crate) async fn send(
        &self,
        request: Builder,
        body: String,
    ) -> Result<Response<String>, DnsError> {
        let why = match timeout(REQUEST_TIMEOUT, self.exchange(request, body)).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(error)) => with_causes(&*error),
            Err(_) => format!("no response within {} s", REQUEST_TIMEOUT.as_secs()),
        };
        let message = format!("the request to {} failed: {why}", host(&self.url));
        Err(DnsError::new(DnsErrorKind::Unavailable, message))
    }

    async fn exchange(&self, request: Builder, body: String) -> Result<Response<String>, AnyError> {
        let request = request.body(Full::new(Bytes::from(body)))?;
        let tls = if self.url.scheme_str() == Some("https") {
            Some(self.tls.get_or_try_init(tls_connector).await?)
        } else {
            None
        };
        let (parts, body) = send_to_url(request, tls, &Proxies::from_env()).await?.into_parts();
        let body = Limited::new(body, RESPONSE_BYTES_MAX).collect().await?.to_bytes();
        Ok(Response::from_parts(parts, String::from_utf8_lossy(&body).into_owned()))
    }

    pub(crate) fn parse<T: DeserializeOwned>(&self, body: &str) -> Result<T, DnsError> {
        serde_json::from_str(body).map_err(|_| self.unexpected())
    }

    /// The error for a failed response. `kind` is what the provider's error code means, if it is a known one.
    pub(crate) fn failure(
        &self,
        response: &Response<String>,
        kind: Option<DnsErrorKind>,
        words: &str,
    ) -> DnsError {
        let delay = response.headers().get(RETRY_AFTER).and_then(|value| {
            let secs: u64 = value.to_str().ok()?.parse().ok()?;
            Some(Duration::from_secs(secs.min(RETRY_AFTER_SECS_MAX)))
        });
        let kind = match (response.status().as_u16(), kind) {
            (429, _) => DnsErrorKind::RateLimited(delay),
            (_, Some(kind)) => kind,
            (401 | 403, None) => DnsErrorKind::Denied,
            (408 | 500.., None) => DnsErrorKind::Unavailable,
            (_, None) => DnsErrorKind::Other,
        };
        let status = response.status().as_u16();
        self.error(
            kind,
            format!("answered with status {status}: {words}").trim_end_matches([':', ' ']),
        )
    }

    /// An error that names the provider, continues with `words`, and ends with advice.
    pub(crate) fn error(&self, kind: DnsErrorKind, words: &str) -> DnsError {
        let words = match &self.token {
            Some(token) => words.replace(token.as_str(), "(token)"),
            None => words.to_owned(),
        };
        let words: String = words.chars().take(WORDS_CHARS_MAX).collect();
        let message = format!("{} {}", self.provider.name, words.trim_end_matches('.'));
        let advice = match kind {
            DnsErrorKind::Denied => self.provider.if_denied,
            DnsErrorKind::NoZone => self.provider.if_no_zone,
            DnsErrorKind::Invalid
            | DnsErrorKind::RateLimited(_)
            | DnsErrorKind::Conflict
            | DnsErrorKind::Unavailable
            | DnsErrorKind::Other => return DnsError::new(kind, message),
        };
        DnsError::new(kind, format!("{message}; {advice}"))
    }

    pub(crate) fn unexpected(&self) -> DnsError {
        self.error(DnsErrorKind::Other, "sent a response that does not match its API")
    }

    /// Numbered pages skip or repeat entries when the zone changes between them.
    pub(crate) fn shifted_pages(&self) -> DnsError {
        self.error(DnsErrorKind::Conflict, "changed the zone between two pages")
    }
}

/// A provider's ID of the zone, which is looked up once.
#[derive(Default)]
pub(crate) struct ZoneId(Mutex<Option<String>>);

impl ZoneId {
    /// Runs `action` with the ID. Forgets an ID that stops working, since a zone that is created again has a new one.
    pub(crate) async fn with<T, F: Future<Output = Result<T, DnsError>>>(
        &self,
        look_up: impl Future<Output = Result<String, DnsError>>,
        action: impl FnOnce(String) -> F,
    ) -> Result<T, DnsError> {
        let remembered = || lock(&self.0);
        let known = remembered().clone();
        let id = match known {
            Some(id) => id,
            None => look_up.await?,
        };
        let result = action(id.clone()).await;
        let kind = result.as_ref().err().map(|error| error.kind);
        let is_stale = matches!(kind, Some(DnsErrorKind::NoZone | DnsErrorKind::Denied));
        *remembered() = (!is_stale).then_some(id);
        result
    }
}

/// Whether text has only the characters of a bearer token (RFC 6750), which include those of AWS's keys.
pub(crate) fn is_token(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._~+/=".contains(c))
}

/// Whether a URL is a plain one, to which credentials may be sent.
fn is_safe(url: &Uri) -> bool {
    let is_loopback = host(url).parse().is_ok_and(|address: IpAddr| address.is_loopback());
    let is_private =
        url.scheme_str() == Some("https") || url.scheme_str() == Some("http") && is_loopback;
    is_private && url.query().is_none() && has_plain_authority(url)
}

/// Whether a URL has a host, no user, and no port that is out of range, which `Uri` would ignore.
pub(crate) fn has_plain_authority(url: &Uri) -> bool {
    let port = url.port_u16().map(|port| format!(":{port}")).unwrap_or_default();
    url.authority().is_some_and(|it| !it.host().is_empty() && *it == format!("{}{port}", it.host()))
}

fn host(url: &Uri) -> &str {
    url.host().unwrap_or_default().trim_matches(['[', ']'])
}

async fn tls_connector() -> Result<TlsConnector, AnyError> {
    let no_roots = "this node has no trusted root certificates; install ca-certificates";
    Ok(tls::connector(spawn_blocking(tls::system_roots).await?, no_roots)?)
}
