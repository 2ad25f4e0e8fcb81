//! Responses, and the errors of the OCI distribution specification ("Error Codes").

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode},
    response::Response,
};
use serde_json::json;
use tracing::warn;

use crate::error::RegistryError;

/// A response with these headers. Their values are ASCII: numbers, digests, and parts of the request's path.
pub(super) fn respond(
    status: StatusCode,
    headers: &[(&'static str, &str)],
    body: Body,
) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in [("docker-distribution-api-version", "registry/2.0")].iter().chain(headers)
    {
        if let Ok(value) = HeaderValue::from_str(value) {
            response.headers_mut().insert(*name, value);
        }
    }
    response
}

/// Why a request fails.
#[derive(Debug)]
pub(super) struct Refusal {
    status: StatusCode,
    code: &'static str,
    message: String,
    headers: Vec<(&'static str, String)>,
}

impl Refusal {
    pub(super) fn new(status: StatusCode, code: &'static str, message: impl ToString) -> Self {
        Self { status, code, message: message.to_string(), headers: Vec::new() }
    }

    pub(super) fn bad_request(code: &'static str, message: impl ToString) -> Self {
        Self::new(StatusCode::BAD_REQUEST, code, message)
    }

    pub(super) fn with_header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    pub(super) fn into_response(self) -> Response {
        let body = json!({ "errors": [{ "code": self.code, "message": self.message }] });
        let mut headers = vec![("content-type", "application/json; charset=utf-8")];
        headers.extend(self.headers.iter().map(|(name, value)| (*name, value.as_str())));
        respond(self.status, &headers, body.to_string().into())
    }
}

impl From<RegistryError> for Refusal {
    fn from(error: RegistryError) -> Self {
        match error {
            RegistryError::InvalidManifest(_) => Self::bad_request("MANIFEST_INVALID", error),
            RegistryError::MissingBlob(_) => Self::bad_request("MANIFEST_BLOB_UNKNOWN", error),
            RegistryError::DigestMismatch(_) => Self::bad_request("DIGEST_INVALID", error),
            // Container engines show the message of this status, and do not try again.
            RegistryError::Full(_) => Self::new(StatusCode::FORBIDDEN, "DENIED", error),
            RegistryError::Unavailable { .. }
            | RegistryError::InvalidArchive(_)
            | RegistryError::UnknownImage(_)
            | RegistryError::Io { .. } => {
                warn!(why = %error, "a registry request from the engine failed");
                Self::new(StatusCode::INTERNAL_SERVER_ERROR, "UNKNOWN", error)
            }
        }
    }
}
