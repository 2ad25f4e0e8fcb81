//! Responses that are streams: newline-delimited JSON, and server-sent events.

use std::{collections::VecDeque, marker::PhantomData};

use fizz_wire as wire;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;

use super::connection::HttpResponse;
use crate::error::Error;

/// The longest line that the client accepts. It leaves room for long log lines of containers.
const LINE_BYTES_MAX: usize = 16 << 20;

/// Splits a stream of bytes into lines.
#[derive(Debug, Default)]
pub(crate) struct LineBuffer {
    /// The beginning of the line that has no end yet.
    partial: Vec<u8>,
    complete: VecDeque<Vec<u8>>,
}

impl LineBuffer {
    /// Adds bytes. Returns false once a line is longer than [`LINE_BYTES_MAX`].
    pub(crate) fn push(&mut self, bytes: &[u8]) -> bool {
        let mut segments = bytes.split(|byte| *byte == b'\n');
        self.partial.extend_from_slice(segments.next().unwrap_or_default());
        for segment in segments {
            self.complete.push_back(std::mem::replace(&mut self.partial, segment.to_vec()));
        }
        self.partial.len() <= LINE_BYTES_MAX
    }

    /// The next complete line, without its line ending.
    pub(crate) fn pop(&mut self) -> Option<Vec<u8>> {
        let mut line = self.complete.pop_front()?;
        if line.last() == Some(&b'\r') {
            line.pop();
        }
        Some(line)
    }

    /// The next complete line that is not empty.
    fn pop_nonempty(&mut self) -> Option<Vec<u8>> {
        while let Some(line) = self.pop() {
            if !line.is_empty() {
                return Some(line);
            }
        }
        None
    }

    /// At the end of the stream: the last line, if it has no line ending.
    pub(crate) fn take_partial(&mut self) -> Option<Vec<u8>> {
        let line = std::mem::take(&mut self.partial);
        (!line.is_empty()).then_some(line)
    }
}

/// A stream of newline-delimited JSON documents of the type `T`.
#[derive(Debug)]
pub struct Lines<T> {
    response: HttpResponse,
    buffer: LineBuffer,
    document: PhantomData<fn() -> T>,
}

impl<T: DeserializeOwned> Lines<T> {
    /// The documents in the body of a response.
    #[must_use]
    pub fn new(response: HttpResponse) -> Self {
        Self { response, buffer: LineBuffer::default(), document: PhantomData }
    }

    /// The next document; `None` at the end. This is cancel safe.
    pub async fn next(&mut self) -> Result<Option<T>, Error> {
        let line = next_line(&mut self.response, &mut self.buffer).await?;
        line.map(|line| parse_document(&line)).transpose()
    }

    /// The next document, if it has arrived already.
    pub fn next_buffered(&mut self) -> Result<Option<T>, Error> {
        self.buffer.pop_nonempty().map(|line| parse_document(&line)).transpose()
    }
}

/// The next line of a response that is not empty; `None` at its end. This is cancel safe.
#[inline(never)]
fn next_line<'a>(
    response: &'a mut HttpResponse,
    buffer: &'a mut LineBuffer,
) -> BoxFuture<'a, Result<Option<Vec<u8>>, Error>> {
    Box::pin(async move {
        loop {
            if let Some(line) = buffer.pop_nonempty() {
                return Ok(Some(line));
            }
            match response.chunk().await? {
                Some(chunk) if buffer.push(&chunk) => {}
                Some(_) => return Err(malformed_response("a line is too long")),
                None => return Ok(buffer.take_partial()),
            }
        }
    })
}

/// Decodes a document of the daemon. Each other entry point of `serde_json` would compile the type's decoder once more.
pub(super) fn parse_document<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(bytes).map_err(invalid_document)
}

fn invalid_document(error: serde_json::Error) -> Error {
    malformed_response(&error.to_string())
}

/// The error for a response that does not follow the protocol, such as one from a daemon of another version.
pub(crate) fn malformed_response(reason: &str) -> Error {
    Error::Daemon {
        message: format!("invalid response from the daemon: {reason}"),
        hint: "check with `fizz version` that the client and daemon versions match".into(),
    }
}

/// Parses a stream of server-sent events (HTML Living Standard, 9.2), and returns the data of each.
#[derive(Debug, Default)]
pub(crate) struct SseParser {
    lines: LineBuffer,
    data: String,
}

impl SseParser {
    /// Adds bytes. Returns false once a line is too long.
    pub(crate) fn push(&mut self, bytes: &[u8]) -> bool {
        self.lines.push(bytes)
    }

    /// The data of the next complete event. The event's id and kind are in the data, too, so those fields are ignored.
    pub(crate) fn pop(&mut self) -> Option<String> {
        while let Some(line) = self.lines.pop() {
            let line = String::from_utf8_lossy(&line);
            if line.is_empty() && !self.data.is_empty() {
                return Some(std::mem::take(&mut self.data));
            }
            if let Some(data) = line.strip_prefix("data:") {
                if !self.data.is_empty() {
                    self.data.push('\n');
                }
                self.data.push_str(data.strip_prefix(' ').unwrap_or(data));
            }
        }
        None
    }
}

/// The next event of a connection; `None` at its end.
pub(super) async fn next_event(
    response: &mut HttpResponse,
    parser: &mut SseParser,
) -> Result<Option<wire::Event>, Error> {
    loop {
        if let Some(data) = parser.pop() {
            return parse_document(data.as_bytes()).map(Some);
        }
        match response.chunk().await? {
            Some(chunk) if parser.push(&chunk) => {}
            Some(_) => return Err(malformed_response("an event is too long")),
            None => return Ok(None),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_complete_wherever_the_bytes_are_split() {
        let mut buffer = LineBuffer::default();
        let mut lines = Vec::new();
        for byte in b"{\"a\":1}\n\r\n{\"b\":2}\r\nrest" {
            assert!(buffer.push(&[*byte]));
            lines.extend(buffer.pop());
        }
        assert_eq!(lines, [b"{\"a\":1}".to_vec(), b"".to_vec(), b"{\"b\":2}".to_vec()]);
        assert_eq!(buffer.take_partial(), Some(b"rest".to_vec()));
        assert_eq!(buffer.take_partial(), None);
    }

    #[test]
    fn an_event_ends_at_an_empty_line_and_comments_are_skipped() {
        let mut parser = SseParser::default();
        parser.push(b": keep-alive\n\nid: 7\nevent: container.state\ndata: {\"id\"");
        assert_eq!(parser.pop(), None);
        parser.push(b":7}\ndata: more\n\ndata:x\n\n");
        assert_eq!(parser.pop().as_deref(), Some("{\"id\":7}\nmore"));
        assert_eq!(parser.pop().as_deref(), Some("x"));
        assert_eq!(parser.pop(), None);
    }
}
