//! Responses to clients: those of the proxy itself, and the body that streams those of backends.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{
    Response, StatusCode,
    body::{Body, Frame, Incoming, SizeHint},
    header::{CACHE_CONTROL, CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE},
};

use super::{compress::Gzip, downstream::OpenRequest, error::Error, upstream::Lease};

#[derive(Debug)]
pub(super) enum Content {
    Text(Full<Bytes>),
    Backend { body: Incoming, gzip: Option<Box<Gzip>>, _lease: Lease },
}

impl Content {
    pub(super) fn is_empty(&self) -> bool {
        match self {
            Self::Text(text) => text.is_end_stream(),
            Self::Backend { body, gzip, .. } => gzip.is_none() && body.is_end_stream(),
        }
    }
}

pub(super) fn text(status: StatusCode, text: String) -> Response<Content> {
    let mut response = Response::new(Content::Text(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    response
}

pub(super) fn for_error(error: &Error) -> Response<Content> {
    let mut response = text(error.status(), format!("{}: {error}\n", error.status()));
    if matches!(error, Error::Unauthorized) {
        let challenge = HeaderValue::from_static(r#"Basic realm="restricted", charset="UTF-8""#);
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    } else if let Error::RateLimited(wait) = error {
        response.headers_mut().insert(RETRY_AFTER, (wait.as_secs() + 1).into());
    }
    response
}

/// The page of a service that can't serve a request. No cache may show it after the service has returned.
pub(super) fn error_page(html: Bytes) -> Response<Content> {
    let mut response = Response::new(Content::Text(html.into()));
    *response.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

/// A response's body. Its request is open until hyper drops it.
#[derive(Debug)]
pub(super) struct ResponseBody {
    pub(super) content: Content,
    pub(super) request: OpenRequest,
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        match &mut self.content {
            Content::Text(text) => {
                Pin::new(text).poll_frame(context).map_err(|never| match never {})
            }
            Content::Backend { body, gzip, .. } => {
                let mut poll_body =
                    |context: &mut Context<'_>| Pin::new(&mut *body).poll_frame(context);
                let frame = ready!(match gzip {
                    Some(gzip) => gzip.poll_frame(context, poll_body),
                    None => poll_body(context),
                });
                self.request.downstream().record_progress();
                Poll::Ready(frame)
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.content.is_empty()
    }

    fn size_hint(&self) -> SizeHint {
        match &self.content {
            Content::Text(text) => text.size_hint(),
            Content::Backend { gzip: Some(_), .. } => SizeHint::default(),
            Content::Backend { body, .. } => body.size_hint(),
        }
    }
}
