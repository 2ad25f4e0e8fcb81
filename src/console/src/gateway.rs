//! Passes a browser's calls to the API. All of them go through [`Gateway::call`], which builds a new request.

use std::net::IpAddr;

use bytes::Bytes;
use fizz_io::http_client::ResponseBody;
use fizz_wire::{
    frame,
    header::{CONSOLE, DETACH, DETACH_BY_FRAME, YES},
};
use futures_util::future::BoxFuture;
use http_body_util::Full;
use hyper::{Method, header};

use crate::{response::Refusal, site::Site};

/// A request to the API.
pub type ApiRequest = hyper::Request<Full<Bytes>>;

/// A response of the API, which owns its connection.
pub type ApiResponse = hyper::Response<ResponseBody>;

/// A way to reach the API.
pub trait Api: Sync {
    /// Sends a request for the browser at an address. The error says why no node has answered.
    fn send(
        &self,
        request: ApiRequest,
        browser: IpAddr,
    ) -> BoxFuture<'_, Result<ApiResponse, String>>;
}

/// What a browser wants of the API.
pub(crate) struct Call<'a> {
    pub(crate) credential: &'a str,
    pub(crate) method: Method,
    /// With the query.
    pub(crate) path: &'a str,
    /// JSON, or empty.
    pub(crate) body: Bytes,
    /// Whether the connection is to be upgraded to a session with a process.
    pub(crate) is_session: bool,
    /// Whether the user has confirmed what the call does to data.
    pub(crate) has_consent: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Gateway<'a> {
    pub(crate) site: &'a Site,
    pub(crate) api: &'a dyn Api,
}

impl Gateway<'_> {
    pub(crate) async fn call(
        self,
        call: Call<'_>,
        browser: IpAddr,
    ) -> Result<ApiResponse, Refusal> {
        if !call.path.starts_with("/v1/") {
            return Err(Refusal::NoRoute);
        }
        let request = hyper::Request::builder().method(call.method).uri(call.path);
        let request =
            request.header(header::HOST, "fizz").header(header::CONTENT_TYPE, "application/json");
        let mut request = match self.site {
            Site::Loopback(links) if links.is_secret(call.credential) => request,
            Site::Loopback(_) => return Err(Refusal::NoSession),
            Site::Published(_) => request
                .header(header::AUTHORIZATION, format!("Bearer {}", call.credential))
                .header(CONSOLE, "published"),
        };
        if call.has_consent {
            request = request.header(YES, "true");
        }
        if call.is_session {
            request = request
                .header(header::CONNECTION, "Upgrade")
                .header(header::UPGRADE, frame::PROTOCOL)
                .header(DETACH, DETACH_BY_FRAME);
        }
        let request = request.body(Full::new(call.body)).map_err(|_| Refusal::Malformed)?;
        self.api.send(request, browser).await.map_err(Refusal::Unreachable)
    }
}
