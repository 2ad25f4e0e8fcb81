//! The server's own responses, and the headers that protect all of them.

use bytes::Bytes;
use fizz_wire::{Problem, ProblemKind};
use http_body_util::{BodyExt, Full, combinators::UnsyncBoxBody};
use hyper::{
    StatusCode,
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue},
};

pub(crate) type Response = hyper::Response<UnsyncBoxBody<Bytes, hyper::Error>>;

/// xterm.js needs inline styles. Trusted Types keep every script from treating text as HTML.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

const PROTECTION: [(&str, &str); 5] = [
    ("content-security-policy", POLICY),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
];

/// Why the server does not carry out a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    ForeignSite,
    InvalidLink,
    NoSession,
    NoRoute,
    NotBuilt,
    Malformed,
    Unreachable(String),
}

impl Refusal {
    pub(crate) fn problem(&self) -> Problem {
        const NEW_LINK: &str = "open a new link from `fizz console`";
        let (status, kind, detail, hint) = match self {
            Self::ForeignSite => (
                403,
                ProblemKind::Origin,
                "the request is from or for another site",
                "open the console at its own address",
            ),
            Self::InvalidLink => (
                401,
                ProblemKind::Unauthenticated,
                "the link was already used, or has expired",
                NEW_LINK,
            ),
            Self::NoSession => {
                (401, ProblemKind::Unauthenticated, "the session has ended", NEW_LINK)
            }
            Self::NoRoute => {
                (404, ProblemKind::NoRoute, "the console has no such path", "reload the page")
            }
            Self::NotBuilt => (
                404,
                ProblemKind::NoRoute,
                "this binary of Fizz was built without the console",
                "install a package of Fizz, or build it where npm is installed",
            ),
            Self::Malformed => (
                400,
                ProblemKind::Body,
                "the request is malformed, too large or too slow",
                "reload the page",
            ),
            Self::Unreachable(why) => {
                (502, ProblemKind::NodeUnreachable, why.as_str(), "check that a node is running")
            }
        };
        let title = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
        let title = title.unwrap_or_default().to_lowercase();
        let detail = detail.to_owned();
        let hint = hint.to_owned();
        Problem { kind, title, status, detail, hint, problems: vec![] }
    }

    pub(crate) fn response(&self) -> Response {
        let problem = self.problem();
        let status = StatusCode::from_u16(problem.status).unwrap_or(StatusCode::BAD_REQUEST);
        document(
            status,
            "application/problem+json",
            serde_json::to_vec(&problem).unwrap_or_default(),
        )
    }
}

pub(crate) fn document(
    status: StatusCode,
    content_type: &'static str,
    bytes: impl Into<Bytes>,
) -> Response {
    let mut response =
        Response::new(Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync());
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(crate) fn protected(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in PROTECTION {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}
