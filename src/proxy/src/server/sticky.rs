//! Cookie affinity: a cookie names the backend that gets a client's requests.

use std::net::SocketAddr;

use fizz_model::spec::StickyCookie;
use hyper::{
    HeaderMap,
    header::{COOKIE, HeaderValue, SET_COOKIE},
};

use super::balancer::backend_id;
use crate::config::Scheme;

/// The id of the backend that a request's cookie names.
pub(super) fn requested_backend(cookie: &StickyCookie, headers: &HeaderMap) -> Option<u64> {
    let lines = headers.get_all(COOKIE).into_iter();
    let mut pairs = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    let value = pairs.find_map(|pair| {
        pair.trim_ascii().strip_prefix(cookie.name.as_bytes())?.strip_prefix(b"=")
    })?;
    u64::from_str_radix(str::from_utf8(value).ok()?, 16).ok()
}

/// Tells the client which backend has responded.
pub(super) fn set_cookie(
    cookie: &StickyCookie,
    backend: SocketAddr,
    scheme: Scheme,
    headers: &mut HeaderMap,
) {
    let StickyCookie { name, same_site, max_age_seconds } = cookie;
    let secure = if scheme == Scheme::Https { "; Secure" } else { "" };
    let max_age = max_age_seconds.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
    let id = backend_id(backend);
    let line = format!("{name}={id:016x}; Path=/; HttpOnly; SameSite={same_site}{secure}{max_age}");
    if let Ok(line) = HeaderValue::try_from(line) {
        headers.append(SET_COOKIE, line);
    }
}
