//! The JSON bodies of requests and responses. Only the calls of serde are generic, as they are compiled for each type.

use fizz_wire as wire;
use futures_util::future::BoxFuture;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    connection::{HttpResponse, RequestBody, full_body},
    stream::parse_document,
};
use crate::error::Error;

/// The longest JSON response that the client accepts.
pub(super) const RESPONSE_BYTES_MAX: usize = 256 << 20;

/// A response that was read completely, and is still to be decoded.
pub(crate) struct JsonResponse {
    body: Vec<u8>,
    /// A warning for each node that is missing from the response.
    pub(super) warnings: Vec<String>,
}

impl JsonResponse {
    /// Reads the body of a response. An empty one counts as null.
    #[inline(never)]
    pub(crate) fn read(mut response: HttpResponse) -> BoxFuture<'static, Result<Self, Error>> {
        Box::pin(async move {
            let warnings = response.headers(wire::header::WARNING);
            let body = response.read_body(RESPONSE_BYTES_MAX).await?;
            let body = if body.is_empty() { b"null".to_vec() } else { body };
            Ok(Self { body, warnings })
        })
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self) -> Result<T, Error> {
        parse_document(&self.body)
    }
}

pub(super) fn json_body(body: &impl Serialize) -> Result<RequestBody, Error> {
    json_bytes(body).map(full_body)
}

/// Encodes the body of a request.
pub(crate) fn json_bytes(body: &impl Serialize) -> Result<Vec<u8>, Error> {
    serde_json::to_vec(body).map_err(invalid_request)
}

fn invalid_request(error: serde_json::Error) -> Error {
    Error::Usage(format!("can't build the request: {error}"))
}
