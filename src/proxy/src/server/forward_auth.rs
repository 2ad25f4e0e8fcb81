//! Forward authentication: asks a service such as Authelia, Authentik or oauth2-proxy whether a request is allowed. The
//! question has the headers that Traefik and Caddy send.

use fizz_model::spec::ForwardAuth;
use hyper::{
    HeaderMap, Request, Version,
    header::{CONTENT_LENGTH, HeaderName, HeaderValue, SET_COOKIE},
    http::request::Parts,
};

use super::{
    downstream::Downstream,
    error::Error,
    headers::{self, Origin},
    host::Host,
    path::with_path,
    upload::Upload,
};

/// Other headers in which these services look for the request. A client must not be able to name another request there.
const ORIGINAL_PREFIXES: [&str; 2] = ["x-original-", "x-auth-request-"];

/// The request to the service. `path` is the normalized path of the client's request.
pub(super) fn question(
    auth: &ForwardAuth,
    head: &Parts,
    (downstream, origin): (&Downstream, Origin),
    (host, path): (&Host, &str),
) -> Result<Request<Upload>, Error> {
    let mut request = Request::<Upload>::default();
    *request.uri_mut() = auth.path.parse().map_err(|_| Error::InvalidPath)?;
    let headers = request.headers_mut();
    *headers = head.headers.clone();
    // Also those of a trusted proxy are replaced: the service must decide about the host and the path that are routed.
    headers::remove_hop_by_hop(headers, |name| {
        name == "expect"
            || headers::is_forwarding(name)
            || ORIGINAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
    });
    headers.remove(CONTENT_LENGTH);
    if head.version == Version::HTTP_2 {
        headers::join_cookies(headers);
    }
    origin.add_headers(headers, downstream, host);
    for (name, value) in [
        ("host", format!("{}:{}", auth.service, auth.port)),
        ("x-forwarded-for", origin.client.to_string()),
        ("x-forwarded-method", head.method.to_string()),
        ("x-forwarded-uri", with_path(&head.uri, path)?.to_string()),
    ] {
        headers.insert(name, HeaderValue::try_from(value).map_err(|_| Error::InvalidPath)?);
    }
    Ok(request)
}

/// Replaces the headers that tell the backend who the user is by those of the service's answer. The client's own are
/// removed even if the answer has none, also in the spelling with `_` that CGI reads as the same header.
pub(super) fn copy_identity(auth: &ForwardAuth, answer: &HeaderMap, headers: &mut HeaderMap) {
    let is_copied = |name: &&HeaderName| {
        let dashed = name.as_str().replace('_', "-");
        auth.copy_headers.iter().any(|copied| copied.replace('_', "-") == dashed)
    };
    for name in headers.keys().filter(is_copied).cloned().collect::<Vec<_>>() {
        headers.remove(name);
    }
    for (name, value) in answer.iter().filter(|(name, _)| is_copied(name)) {
        headers.append(name, value.clone());
    }
}

/// Adds the cookies that the service has renewed to the backend's response. They come last, so that they win.
pub(super) fn copy_cookies(auth: &ForwardAuth, answer: &HeaderMap, headers: &mut HeaderMap) {
    for cookie in answer.get_all(SET_COOKIE) {
        let name =
            cookie.as_bytes().split(|byte| *byte == b'=').next().unwrap_or_default().trim_ascii();
        if auth.copy_cookies.iter().any(|copied| copied.as_bytes() == name) {
            headers.append(SET_COOKIE, cookie.clone());
        }
    }
}
