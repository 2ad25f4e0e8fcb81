//! The reasons for which the proxy answers a request in place of a backend.

use std::{error::Error as _, fmt::Write, io, iter, sync::Arc, time::Duration};

use hyper::StatusCode;

/// The message is the body of the response. The sources reveal details of backends, so they are only logged.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the request must specify exactly one valid host")]
    InvalidHost,
    #[error("the path is invalid")]
    InvalidPath,
    #[error("the path is ambiguous")]
    AmbiguousPath,
    #[error("the request's body is invalid or incomplete")]
    InvalidBody,
    #[error("a user name and a password are required")]
    Unauthorized,
    #[error("the client's address is not allowed")]
    Forbidden,
    #[error("{0}")]
    Denied(Arc<str>),
    #[error("the request's body is larger than the route allows")]
    BodyTooLarge,
    /// The client may send its next request after this time.
    #[error("the client has sent too many requests")]
    RateLimited(Duration),
    #[error("no route matches this host and path")]
    NoRoute,
    #[error("this proxy does not support tunnels")]
    ConnectMethod,
    #[error("the request's body did not arrive in time")]
    UploadTimeout,
    #[error("too many password checks are in progress")]
    TooManyPasswords,
    #[error("the only supported transfer coding is chunked")]
    TransferCoding,
    #[error("can't connect to the replica")]
    Connect(#[source] io::Error),
    #[error("the replica sent no valid response")]
    Backend(#[source] hyper::Error),
    #[error("the replica switched protocols unexpectedly")]
    UnexpectedUpgrade,
    #[error("the service has no ready replica")]
    NoBackend,
    #[error(
        "the service runs only on other nodes, in a network that this node can't reach; run `fizz doctor` on this node"
    )]
    Unreachable,
    #[error("the authentication service did not respond")]
    AuthService(#[source] Box<Self>),
    #[error("the replica did not respond in time")]
    ResponseTimeout,
}

impl Error {
    pub(super) fn status(&self) -> StatusCode {
        match self {
            Self::InvalidHost | Self::InvalidPath | Self::AmbiguousPath | Self::InvalidBody => {
                StatusCode::BAD_REQUEST
            }
            Self::Unauthorized => StatusCode::UNAUTHORIZED,
            Self::Forbidden | Self::Denied(_) => StatusCode::FORBIDDEN,
            Self::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            Self::NoRoute => StatusCode::NOT_FOUND,
            Self::ConnectMethod => StatusCode::METHOD_NOT_ALLOWED,
            Self::UploadTimeout => StatusCode::REQUEST_TIMEOUT,
            Self::TooManyPasswords | Self::RateLimited(_) => StatusCode::TOO_MANY_REQUESTS,
            Self::TransferCoding => StatusCode::NOT_IMPLEMENTED,
            Self::Connect(_) | Self::Backend(_) | Self::UnexpectedUpgrade => {
                StatusCode::BAD_GATEWAY
            }
            Self::NoBackend | Self::Unreachable | Self::AuthService(_) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            Self::ResponseTimeout => StatusCode::GATEWAY_TIMEOUT,
        }
    }

    /// Whether no replica of the route's own service has accepted the request.
    pub(super) fn is_outage(&self) -> bool {
        matches!(self, Self::NoBackend | Self::Connect(_) | Self::Unreachable)
    }

    /// Whether the backend's host has stopped acknowledging data.
    pub(super) fn is_silence(&self) -> bool {
        self.sources()
            .filter_map(|source| source.downcast_ref::<io::Error>())
            .any(|error| error.kind() == io::ErrorKind::TimedOut)
    }

    /// The message with all its sources.
    pub(super) fn detail(&self) -> String {
        self.sources().fold(self.to_string(), |mut text, source| {
            let _ = write!(text, ": {source}");
            text
        })
    }

    fn sources(&self) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
        iter::successors(self.source(), |error| (*error).source())
    }
}
