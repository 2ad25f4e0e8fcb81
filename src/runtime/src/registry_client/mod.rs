//! A client for image registries: the part of the OCI distribution specification 1.1 that is needed to pull images, and
//! to find newer ones.
//!
//! It looks up tags and digests for every engine, and downloads images for containerd, which cannot pull them itself in
//! version 1.6. TLS is required except for registries on this machine, as by Docker. Requests are repeated after temporary errors.

mod challenge;
mod download;
mod error;
mod lookup;
#[cfg(test)]
mod lookup_tests;
mod repository;
mod retry;
#[cfg(test)]
mod tests;
mod http_client;

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use fizz_model::{
    registry::{
        Digest, Reference, is_loopback,
        manifest::tolerant::DOCUMENT_BYTES_MAX,
        oci::{INDEX_TYPES, MANIFEST_TYPES},
    },
    url::percent_encode_path,
};
use hyper::{
    HeaderMap, Method, StatusCode, Uri,
    header::{
        ACCEPT, AUTHORIZATION, CONTENT_RANGE, CONTENT_TYPE, HeaderName, HeaderValue, RANGE,
        WWW_AUTHENTICATE,
    },
};
use serde::Deserialize;
use tokio::sync::Mutex;

use self::{
    challenge::Challenge,
    http_client::{HttpClient, HttpRequest, HttpResponse},
    retry::{INITIAL_DELAY, Retries, retry_after},
};
use crate::Credentials;
pub(super) use error::RegistryError;
pub use lookup::{LookupError, newest_image};
pub use repository::{DigestCache, Repository};

/// The header with the digest of a manifest.
const DIGEST_HEADER: &str = "docker-content-digest";

/// The longest token or error document that is read, in bytes.
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A manifest or an index, as the registry sent it.
pub(super) struct RawDocument {
    pub(super) media_type: String,
    pub(super) digest: String,
    pub(super) bytes: Bytes,
}

/// A client for one repository of a registry.
pub(super) struct RegistryClient {
    reference: Reference,
    credentials: Option<Credentials>,
    http: HttpClient,
    /// Whether requests use TLS. For a registry on this machine they do once it has refused plain HTTP.
    uses_tls: AtomicBool,
    /// The `Authorization` header for the next request, from the registry's last challenge.
    authorization: Mutex<Option<HeaderValue>>,
    /// The delay before the second attempt of a request.
    initial_delay: Duration,
}

impl RegistryClient {
    pub(super) fn new(reference: Reference, credentials: Option<Credentials>) -> Self {
        let http = HttpClient::new(&reference.registry);
        let authorization = Mutex::new(None);
        let uses_tls = AtomicBool::new(!reference.is_on_loopback());
        Self { reference, credentials, http, uses_tls, authorization, initial_delay: INITIAL_DELAY }
    }

    /// The current digest of a tag, if the registry reports it. This is a HEAD request, which does not count
    /// against Docker Hub's rate limit.
    pub(super) async fn digest(&self, version: &str) -> Result<Option<String>, RegistryError> {
        let mut retries = self.retries();
        let path = format!("manifests/{version}");
        let accept = manifest_types();
        loop {
            match self.send(Method::HEAD, &path, &[(ACCEPT, accept.as_str())]).await {
                // This response has no error document. The request for the manifest will return one.
                Ok(response) if !response.status.is_success() => return Ok(None),
                Ok(response) => {
                    let digest =
                        response.headers.get(DIGEST_HEADER).and_then(|value| value.to_str().ok());
                    let is_digest = |text: &str| text.parse::<Digest>().is_ok();
                    return Ok(digest
                        .filter(|text| is_digest(text) && (!is_digest(version) || *text == version))
                        .map(str::to_owned));
                }
                Err(error) => retries.wait_after(error).await?,
            }
        }
    }

    /// Downloads a manifest or an index, by tag or digest.
    pub(super) async fn manifest(&self, version: &str) -> Result<RawDocument, RegistryError> {
        let mut retries = self.retries();
        loop {
            match self.request_manifest(version).await {
                Ok(manifest) => return Ok(manifest),
                Err(error) => retries.wait_after(error).await?,
            }
        }
    }

    async fn request_manifest(&self, version: &str) -> Result<RawDocument, RegistryError> {
        let path = format!("manifests/{version}");
        let accept = manifest_types();
        let response =
            check_status(self.send(Method::GET, &path, &[(ACCEPT, accept.as_str())]).await?)
                .await?;
        let media_type = response.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
        let media_type =
            media_type.unwrap_or_default().split(';').next().unwrap_or_default().trim().to_owned();
        let bytes = response.read_body(DOCUMENT_BYTES_MAX).await?;
        let digest = Digest::of(&bytes).to_string();
        if version.starts_with("sha256:") && version != digest {
            return Err(RegistryError::Failed(format!("received {digest} for {version}")));
        }
        Ok(RawDocument { media_type, digest, bytes })
    }

    /// Requests a blob from an offset on. Returns the response and the offset at which it begins, which is 0 if the
    /// registry does not support ranges.
    async fn blob_from(
        &self,
        digest: &str,
        offset_bytes: u64,
    ) -> Result<(HttpResponse, u64), RegistryError> {
        let range = format!("bytes={offset_bytes}-");
        let headers = [(ACCEPT, "*/*"), (RANGE, range.as_str())];
        let headers = if offset_bytes == 0 { &headers[..1] } else { &headers[..] };
        let path = format!("blobs/{digest}");
        let response = check_status(self.send(Method::GET, &path, headers).await?).await?;
        if response.status != StatusCode::PARTIAL_CONTENT {
            return Ok((response, 0));
        }
        match range_start(&response.headers).filter(|start| *start <= offset_bytes) {
            Some(start) => Ok((response, start)),
            None => Err(RegistryError::Failed(format!(
                "the registry returned the wrong part of {digest} for {range}"
            ))),
        }
    }

    fn retries(&self) -> Retries {
        Retries::new(self.initial_delay)
    }

    /// Sends a request, with the credentials that the registry asks for. The response may have any status.
    async fn send(
        &self,
        method: Method,
        path: &str,
        extra_headers: &[(HeaderName, &str)],
    ) -> Result<HttpResponse, RegistryError> {
        let mut headers = HeaderMap::new();
        for (name, value) in extra_headers {
            let value = HeaderValue::from_str(value);
            headers.insert(name, value.map_err(|error| RegistryError::Failed(error.to_string()))?);
        }
        let mut has_authorized = false;
        loop {
            if let Some(authorization) = self.authorization.lock().await.clone() {
                headers.insert(AUTHORIZATION, authorization);
            }
            let uses_tls = self.uses_tls.load(Relaxed);
            let request = HttpRequest {
                method: method.clone(),
                uri: self.uri(uses_tls, path)?,
                headers: headers.clone(),
                body: Bytes::new(),
            };
            let response = self.http.send(request).await?;
            if !uses_tls && expects_tls(&response) {
                self.uses_tls.store(true, Relaxed);
                continue;
            }
            // The token may have expired.
            if response.status == StatusCode::UNAUTHORIZED && !has_authorized {
                let authorization = self.authorize(&response.headers).await?;
                *self.authorization.lock().await = Some(authorization);
                has_authorized = true;
                continue;
            }
            return Ok(response);
        }
    }

    fn uri(&self, uses_tls: bool, path: &str) -> Result<Uri, RegistryError> {
        let scheme = if uses_tls { "https" } else { "http" };
        let host = self.reference.host();
        let repository = &self.reference.repository;
        let uri = format!("{scheme}://{host}/v2/{repository}/{path}");
        uri.parse().map_err(|error| RegistryError::Failed(format!("{uri}: {error}")))
    }

    /// The `Authorization` header for the registry's challenge.
    async fn authorize(&self, headers: &HeaderMap) -> Result<HeaderValue, RegistryError> {
        let challenges =
            headers.get_all(WWW_AUTHENTICATE).iter().filter_map(|value| value.to_str().ok());
        let challenge = challenges.filter_map(challenge::parse).next();
        match challenge {
            None => Err(RegistryError::Unauthorized(
                "the registry requires credentials, but offers no authentication scheme that Fizz supports"
                    .to_owned(),
            )),
            Some(Challenge::Basic) => self.basic_authorization().ok_or_else(|| {
                RegistryError::Unauthorized("the registry requires a username and password".to_owned())
            }),
            Some(Challenge::Bearer { realm, parameters }) => {
                self.request_token(&realm, parameters.into_iter().collect()).await
            }
        }
    }

    /// The `Authorization` header with a user name and a password, if there are any.
    fn basic_authorization(&self) -> Option<HeaderValue> {
        let credentials =
            self.credentials.as_ref().filter(|credentials| !credentials.username.is_empty())?;
        let pair = format!("{}:{}", credentials.username, credentials.password);
        sensitive_header(&format!("Basic {}", STANDARD.encode(pair)))
    }

    /// Requests a token from the token server of the registry.
    async fn request_token(
        &self,
        realm: &str,
        mut parameters: Vec<(String, String)>,
    ) -> Result<HeaderValue, RegistryError> {
        if !parameters.iter().any(|(name, _)| name == "scope") {
            let scope = format!("repository:{}:pull", self.reference.repository);
            parameters.push(("scope".to_owned(), scope));
        }
        let host = realm.parse::<Uri>().ok().and_then(|uri| uri.host().map(str::to_owned));
        let is_encrypted_or_local = realm.starts_with("https://")
            || (self.reference.is_on_loopback() && host.is_some_and(|host| is_loopback(&host)));
        if !is_encrypted_or_local {
            return Err(RegistryError::Failed(format!(
                "the registry requires a token from insecure URL {realm}"
            )));
        }
        let identity =
            self.credentials.as_ref().map(|credentials| credentials.identity_token.clone());
        let request = token_request(realm, parameters, identity, self.basic_authorization())?;
        let response = check_status(self.http.send(request).await?).await;
        let response = response.map_err(|error| match error {
            RegistryError::NotFound => RegistryError::Failed(format!("{realm} issues no tokens")),
            RegistryError::Unauthorized(_)
            | RegistryError::Temporary { .. }
            | RegistryError::Failed(_) => error,
        })?;
        let bytes = response.read_body(RESPONSE_BYTES_MAX).await?;
        let token: TokenResponse = serde_json::from_slice(&bytes)
            .map_err(|error| RegistryError::Failed(format!("{realm} sent no token: {error}")))?;
        let token = token
            .token
            .or(token.access_token)
            .and_then(|text| sensitive_header(&format!("Bearer {text}")));
        token.ok_or_else(|| RegistryError::Failed(format!("{realm} sent no token")))
    }
}

/// The response of a token server.
#[derive(Deserialize)]
struct TokenResponse {
    token: Option<String>,
    access_token: Option<String>,
}

/// The request for a token: by OAuth 2 with an identity token, or else with a user name and a password, or without
/// credentials.
fn token_request(
    realm: &str,
    parameters: Vec<(String, String)>,
    identity: Option<String>,
    basic: Option<HeaderValue>,
) -> Result<HttpRequest, RegistryError> {
    let encode_form = |parameters: &[(String, String)]| {
        let pairs =
            parameters.iter().map(|(name, value)| format!("{name}={}", percent_encode_path(value)));
        pairs.collect::<Vec<_>>().join("&")
    };
    let uri = |text: &str| {
        text.parse::<Uri>().map_err(|error| RegistryError::Failed(format!("{text}: {error}")))
    };
    let mut headers = HeaderMap::new();
    if let Some(identity) = identity.filter(|text| !text.is_empty()) {
        let oauth_parameters =
            [("grant_type", "refresh_token"), ("client_id", "fizz"), ("refresh_token", &identity)];
        let oauth_parameters =
            oauth_parameters.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let form = HeaderValue::from_static("application/x-www-form-urlencoded");
        headers.insert(CONTENT_TYPE, form);
        let body =
            encode_form(&oauth_parameters.into_iter().chain(parameters).collect::<Vec<_>>()).into();
        return Ok(HttpRequest { method: Method::POST, uri: uri(realm)?, headers, body });
    }
    if let Some(basic) = basic {
        headers.insert(AUTHORIZATION, basic);
    }
    let separator = if realm.contains('?') { '&' } else { '?' };
    let uri = uri(&format!("{realm}{separator}{}", encode_form(&parameters)))?;
    Ok(HttpRequest { method: Method::GET, uri, headers, body: Bytes::new() })
}

/// Whether a server has answered plain HTTP on its TLS port. Go's servers and nginx do that with status 400, and unlike a
/// registry's own errors, not in JSON.
fn expects_tls(response: &HttpResponse) -> bool {
    let media_type = response.headers.get(CONTENT_TYPE).and_then(|value| value.to_str().ok());
    response.status == StatusCode::BAD_REQUEST && !media_type.unwrap_or_default().contains("json")
}

/// The media types of all supported manifests and indexes, for the `Accept` header.
fn manifest_types() -> String {
    INDEX_TYPES.iter().chain(&MANIFEST_TYPES).copied().collect::<Vec<_>>().join(", ")
}

/// The start of the range in a response: 5 in `bytes 5-9/10`.
fn range_start(headers: &HeaderMap) -> Option<u64> {
    let range = headers.get(CONTENT_RANGE)?.to_str().ok()?;
    range.trim().strip_prefix("bytes ")?.split('-').next()?.parse().ok()
}

/// A header value that is marked as sensitive, so that it is never logged.
fn sensitive_header(text: &str) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_str(text).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// Returns the response if its status is a success, or else the error.
async fn check_status(response: HttpResponse) -> Result<HttpResponse, RegistryError> {
    let status = response.status;
    if status.is_success() {
        return Ok(response);
    }
    if status == StatusCode::NOT_FOUND {
        return Err(RegistryError::NotFound);
    }
    let retry_after = retry_after(&response.headers);
    let message = response
        .read_body(RESPONSE_BYTES_MAX)
        .await
        .map(|bytes| error_message(&bytes))
        .unwrap_or_default();
    let why = if message.is_empty() { status.to_string() } else { format!("{message} ({status})") };
    Err(match status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => RegistryError::Unauthorized(why),
        StatusCode::REQUEST_TIMEOUT
        | StatusCode::TOO_MANY_REQUESTS
        | StatusCode::INTERNAL_SERVER_ERROR
        | StatusCode::BAD_GATEWAY
        | StatusCode::SERVICE_UNAVAILABLE
        | StatusCode::GATEWAY_TIMEOUT => RegistryError::Temporary { why, retry_after },
        _ => RegistryError::Failed(why),
    })
}

/// The messages in a registry's error document (distribution specification, "Error Codes").
fn error_message(body: &[u8]) -> String {
    let document: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let messages = document["errors"].as_array().into_iter().flatten();
    let messages: Vec<_> =
        messages.filter_map(|error| error["message"].as_str().or(error["code"].as_str())).collect();
    messages.join("; ")
}
