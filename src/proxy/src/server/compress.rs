//! Compresses responses with gzip while they are streamed.

use std::{
    io::Write,
    mem,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use hyper::{
    HeaderMap, Method, StatusCode,
    body::Frame,
    header::{
        ACCEPT_ENCODING, ACCEPT_RANGES, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_LENGTH,
        CONTENT_TYPE, ETAG, HeaderValue, VARY,
    },
    http::request::Parts,
};

use super::headers::{elements, has_element};
use crate::limits::COMPRESSED_BYTES_MIN;

/// Whether the response to a request may be compressed (RFC 9110, section 12.5.3).
pub(super) fn is_accepted(head: &Parts) -> bool {
    head.method != Method::HEAD && elements(&head.headers, &ACCEPT_ENCODING).any(accepts_gzip)
}

/// Whether an element of `Accept-Encoding` names gzip with a weight above zero.
fn accepts_gzip(element: &[u8]) -> bool {
    let element = String::from_utf8_lossy(element).to_ascii_lowercase();
    let (coding, weight) = element.split_once(';').unwrap_or((&element, "q=1"));
    coding.trim() == "gzip" && weight.contains(|symbol| matches!(symbol, '1'..='9'))
}

/// Decides whether a response is compressed, and changes its headers accordingly.
pub(super) fn begin(
    status: StatusCode,
    headers: &mut HeaderMap,
    is_accepted: bool,
) -> Option<Box<Gzip>> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    let length = text(CONTENT_LENGTH).and_then(|length| length.parse::<u64>().ok());
    let is_worthwhile = !matches!(status.as_u16(), 100..200 | 204 | 206 | 304)
        && text(CONTENT_TYPE).is_some_and(is_compressible)
        && length.is_none_or(|bytes| bytes >= COMPRESSED_BYTES_MIN)
        && !headers.contains_key(CONTENT_ENCODING)
        && !has_element(headers, &CACHE_CONTROL, "no-transform");
    if !is_worthwhile {
        return None;
    }
    let strong_tag = text(ETAG).filter(|tag| tag.starts_with('"'));
    let weak_tag = strong_tag.and_then(|tag| HeaderValue::try_from(format!("W/{tag}")).ok());
    headers.append(VARY, HeaderValue::from_static("Accept-Encoding"));
    if !is_accepted {
        return None;
    }
    headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    headers.remove(CONTENT_LENGTH);
    headers.remove(ACCEPT_RANGES);
    if let Some(tag) = weak_tag {
        headers.insert(ETAG, tag);
    }
    let encoder = Some(GzEncoder::new(Vec::new(), Compression::fast()));
    Some(Box::new(Gzip { encoder, trailers: None }))
}

/// Server-sent events are left alone: their connections are long-lived, and an encoder needs 300 kB.
fn is_compressible(content_type: &str) -> bool {
    let media_type = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    let has_text_suffix =
        ["json", "xml", "javascript", "wasm"].iter().any(|end| media_type.ends_with(end));
    (media_type.starts_with("text/") && media_type != "text/event-stream")
        || (has_text_suffix && !media_type.starts_with("application/grpc"))
}

/// The compression of one response.
#[derive(Debug)]
pub(super) struct Gzip {
    /// `None` after the end of the data.
    encoder: Option<GzEncoder<Vec<u8>>>,
    trailers: Option<Frame<Bytes>>,
}

impl Gzip {
    /// The next frame of the compressed body. Each frame is flushed, so that a slow response is not delayed further.
    pub(super) fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
        poll_body: impl FnOnce(&mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some(encoder) = &mut self.encoder else {
            return Poll::Ready(self.trailers.take().map(Ok));
        };
        let frame = ready!(poll_body(context)).transpose()?;
        let output = match frame.map(Frame::into_data) {
            Some(Ok(data)) => {
                let written = encoder.write_all(&data).and_then(|()| encoder.flush());
                Some(written.map(|()| mem::take(encoder.get_mut())))
            }
            end => {
                self.trailers = end.and_then(Result::err);
                self.encoder.take().map(GzEncoder::finish)
            }
        };
        let bytes = output.map(|output| output.expect("writing to memory does not fail"));
        Poll::Ready(bytes.map(|bytes| Ok(Frame::data(bytes.into()))))
    }
}
