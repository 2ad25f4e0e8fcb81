//! Adds a problem document to hyper's own responses. hyper refuses a request whose line or headers it can't read before
//! any handler sees it, with an empty body, and has no hook to change that.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, ready},
};

use axum::http::StatusCode;
use bytes::{Buf, Bytes};
use fizz_wire::{Problem, ProblemKind};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::app::Limits;

/// A server's connection that replaces these responses as they are written.
pub(crate) struct ExplainingStream<S> {
    stream: S,
    limits: Arc<Limits>,
    /// Set once the connection carries a session, whose bytes may look like anything.
    is_upgraded: Arc<AtomicBool>,
    /// The rest of a replacement.
    unsent: Option<Bytes>,
}

impl<S: AsyncWrite + Unpin> ExplainingStream<S> {
    pub(crate) fn new(stream: S, limits: Arc<Limits>, is_upgraded: Arc<AtomicBool>) -> Self {
        Self { stream, limits, is_upgraded, unsent: None }
    }

    /// The response to send instead, if these bytes are one of hyper's. Errors of handlers are never empty.
    fn replacement(&self, bytes: &[u8]) -> Option<Bytes> {
        let status = StatusCode::from_bytes(bytes.strip_prefix(b"HTTP/1.1 ")?.get(..3)?).ok()?;
        let Limits { head_bytes_max, headers_max, .. } = *self.limits;
        let (kind, title, detail, hint) = match status {
            StatusCode::URI_TOO_LONG | StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE => (
                ProblemKind::TooLarge,
                "too large",
                format!(
                    "a request may have at most {headers_max} headers, and {head_bytes_max} bytes in its line and \
                     headers together"
                ),
                "shorten the URL or the headers",
            ),
            StatusCode::BAD_REQUEST => (
                ProblemKind::Query,
                "bad request",
                "the request's line or one of its headers is not valid HTTP/1.1".to_owned(),
                "percent-encode special characters in the URL, and check the headers",
            ),
            _ => return None,
        };
        let head = str::from_utf8(bytes).ok()?;
        let is_empty = head.ends_with("\r\n\r\n") && head.contains("\r\ncontent-length: 0\r\n");
        if !is_empty || self.is_upgraded.load(Ordering::Relaxed) {
            return None;
        }
        let problem = Problem {
            kind,
            title: title.to_owned(),
            status: status.as_u16(),
            detail,
            hint: hint.to_owned(),
            problems: vec![],
        };
        let body = serde_json::to_string(&problem).ok()?;
        let response = format!(
            "HTTP/1.1 {status}\r\ncontent-type: application/problem+json\r\nconnection: close\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        Some(response.into())
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ExplainingStream<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        // A part of a streamed body is never written alone, as the end of its chunk follows it.
        if let ([bytes], None) = (slices, &this.unsent) {
            this.unsent = this.replacement(bytes);
        }
        let Some(unsent) = &mut this.unsent else {
            return Pin::new(&mut this.stream).poll_write_vectored(cx, slices);
        };
        while !unsent.is_empty() {
            match ready!(Pin::new(&mut this.stream).poll_write(cx, unsent))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => unsent.advance(written),
            }
        }
        this.unsent = None;
        Poll::Ready(Ok(slices.iter().map(|slice| slice.len()).sum()))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ExplainingStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buffer)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    #[tokio::test]
    async fn the_bytes_of_a_session_are_never_replaced() {
        let refusal = b"HTTP/1.1 414 URI Too Long\r\ncontent-length: 0\r\n\r\n";
        for is_upgraded in [false, true] {
            let flag = Arc::new(AtomicBool::new(is_upgraded));
            let mut stream = ExplainingStream::new(vec![], Arc::default(), flag);
            stream.write_all(refusal).await.unwrap();
            assert_eq!(stream.stream == refusal, is_upgraded);
        }
    }
}
