//! Cross-origin resource sharing (CORS), as the Fetch standard defines it in section 3.2.

use fizz_model::spec::Cors;
use hyper::{
    HeaderMap, Method, Response, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS,
        ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS,
        ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_METHOD, HeaderName, HeaderValue, ORIGIN,
        VARY,
    },
    http::request::Parts,
};

use super::response::{self, Content};

/// The answer to a request, if that is a preflight request. It still lacks the headers of [`add_headers`].
pub(super) fn answer_preflight(cors: &Cors, head: &Parts) -> Option<Response<Content>> {
    let is_preflight = head.method == Method::OPTIONS
        && head.headers.contains_key(ORIGIN)
        && head.headers.contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    is_preflight.then(|| {
        let mut response = response::text(StatusCode::NO_CONTENT, String::new());
        let headers = response.headers_mut();
        set_list(headers, ACCESS_CONTROL_ALLOW_METHODS, &cors.methods);
        set_list(headers, ACCESS_CONTROL_ALLOW_HEADERS, &cors.headers);
        headers
            .extend(cors.max_age_seconds.map(|seconds| (ACCESS_CONTROL_MAX_AGE, seconds.into())));
        response
    })
}

/// Lets the page at `origin` read a response, if the policy allows it. The policy replaces that of the backend.
pub(super) fn add_headers(cors: &Cors, origin: Option<HeaderValue>, headers: &mut HeaderMap) {
    headers.remove(ACCESS_CONTROL_ALLOW_ORIGIN);
    headers.remove(ACCESS_CONTROL_ALLOW_CREDENTIALS);
    let allowed = if cors.origins.iter().any(|origin| origin == "*") {
        Some(HeaderValue::from_static("*"))
    } else {
        headers.append(VARY, HeaderValue::from_static("Origin"));
        origin.filter(|origin| cors.origins.iter().any(|allowed| allowed == origin))
    };
    let Some(allowed) = allowed else { return };
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, allowed);
    if cors.credentials {
        headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    set_list(headers, ACCESS_CONTROL_EXPOSE_HEADERS, &cors.expose_headers);
}

fn set_list(headers: &mut HeaderMap, name: HeaderName, elements: &[String]) {
    if let Ok(value) = HeaderValue::try_from(elements.join(", "))
        && !value.is_empty()
    {
        headers.insert(name, value);
    }
}
