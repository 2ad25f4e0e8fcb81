//! Reads the logs of containers, line by line.
//!
//! The engine stores output in messages of at most 16 KiB, each with a timestamp before it. A longer line is stored as
//! several messages, which are joined here up to [`LINE_BYTES_MAX`]. A line that is longer still is returned in parts
//! of that length.

use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::{
    Stream, StreamExt,
    stream::{self, BoxStream},
};

use super::{
    connect::{Connection, LIBPOD, QUERY_TIMEOUT},
    containers,
    errors::{CallError, error_context},
    flavour::Flavour,
    frames::{FrameChunk, FrameDecoder},
    http_client, timestamps,
};
use crate::{
    LogLine, LogsRequest, RuntimeError, RuntimeId, StreamKind,
    lines::{LINE_BYTES_MAX, complete_utf8_bytes},
};

/// The longest message that the engine stores. In the log of a terminal, a longer line has a timestamp after every such
/// message.
const MESSAGE_BYTES_MAX: usize = 16 * 1024;

/// The length of a timestamp such as `2026-07-01T12:00:00.123456789Z `, with the space after it.
const TIMESTAMP_BYTES: usize = 31;

/// The longest timestamp that is accepted, which may have an offset in place of `Z`.
const TIMESTAMP_BYTES_MAX: usize = 40;

pub(super) fn logs(
    connection: Arc<Connection>,
    id: RuntimeId,
    request: LogsRequest,
) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
    let opened = async move {
        let engine = connection.engine().await?;
        let to_runtime_error = {
            let engine = engine.clone();
            let id = id.clone();
            move |error| engine.error(error, error_context("read logs of", "container", &*id.0))
        };
        let container = containers::inspect(&engine, &id.0).await.map_err(&to_runtime_error)?;
        let tty = container.config.and_then(|config| config.tty).unwrap_or(false);
        let (base, is_framed) = match engine.flavour {
            Flavour::Docker => (format!("/v{}", engine.api), !tty),
            // Podman splits a terminal's lines at any point, with a timestamp before each part. Only the frames of its
            // own API show where these timestamps are.
            Flavour::Podman => (LIBPOD.to_owned(), true),
        };
        let path = format!("{base}/containers/{id}/logs?{}", query(request));
        let response =
            tokio::time::timeout(QUERY_TIMEOUT, http_client::stream(&engine.socket, &path)).await;
        let response = response.unwrap_or_else(|_| {
            Err(CallError::Unavailable("no response to the logs request".into()))
        });
        let lines = lines(response.map_err(&to_runtime_error)?, LineDecoder::new(tty, is_framed));
        Ok(lines.map(move |line| line.map_err(&to_runtime_error)))
    };
    stream::once(opened)
        .flat_map(|opened: Result<_, RuntimeError>| match opened {
            Ok(lines) => lines.boxed(),
            Err(error) => stream::iter([Err(error)]).boxed(),
        })
        .boxed()
}

fn query(request: LogsRequest) -> String {
    let mut query = format!("stdout=1&stderr=1&timestamps=1&follow={}", u8::from(request.follow));
    if let Some(tail) = request.tail {
        query.push_str(&format!("&tail={tail}"));
    }
    if let Some(since) = request.since {
        query.push_str(&format!("&since={}", timestamps::format_query(since)));
    }
    if let Some(until) = request.until {
        query.push_str(&format!("&until={}", timestamps::format_query(until)));
    }
    query
}

/// Turns bytes into lines. The stream ends with its first error.
fn lines(
    bytes: impl Stream<Item = Result<Bytes, CallError>> + Send,
    decoder: LineDecoder,
) -> impl Stream<Item = Result<LogLine, CallError>> + Send {
    let bytes = bytes.map(Some).chain(stream::iter([None]));
    bytes
        .scan(Some(decoder), |state, item| {
            // Nothing is read after an error.
            let Some(mut decoder) = state.take() else { return std::future::ready(None) };
            let decoded = match item {
                Some(Ok(bytes)) => decoder.decode(bytes),
                Some(Err(error)) => Err(error),
                None => decoder.finish(),
            };
            let items = match decoded {
                Ok(lines) => {
                    *state = Some(decoder);
                    lines.into_iter().map(Ok).collect()
                }
                Err(error) => {
                    let mut items: Vec<_> =
                        decoder.finish().unwrap_or_default().into_iter().map(Ok).collect();
                    items.push(Err(error));
                    items
                }
            };
            std::future::ready(Some(items))
        })
        .flat_map(stream::iter)
}

/// Decodes the log of a container into lines.
struct LineDecoder {
    /// The decoder of the frames, if the log has frames.
    frames: Option<FrameDecoder>,
    stdout: StreamDecoder,
    stderr: StreamDecoder,
}

/// Joins the messages of one stream into lines.
struct StreamDecoder {
    stream: StreamKind,
    /// Whether the stream is a terminal's: lines end with a carriage return before the line feed.
    tty: bool,
    /// Whether the log has frames, which show where a message begins.
    is_framed: bool,
    /// Bytes that are not decoded yet: the first part of a timestamp.
    buffer: BytesMut,
    /// Whether the next bytes belong to a timestamp.
    is_in_timestamp: bool,
    /// The time of the current line.
    at_ns: u64,
    /// The length of the current message so far, without its timestamp.
    message_bytes: usize,
    /// The current line so far.
    line: BytesMut,
    /// Whether a part of the current line was returned already.
    has_returned_part: bool,
}

impl LineDecoder {
    fn new(tty: bool, is_framed: bool) -> Self {
        Self {
            frames: is_framed.then(FrameDecoder::new),
            stdout: StreamDecoder::new(StreamKind::Stdout, tty, is_framed),
            stderr: StreamDecoder::new(StreamKind::Stderr, tty, is_framed),
        }
    }

    fn decode(&mut self, bytes: Bytes) -> Result<Vec<LogLine>, CallError> {
        let mut lines = Vec::new();
        match &mut self.frames {
            None => self.stdout.decode(&bytes, &mut lines)?,
            Some(frames) => {
                for FrameChunk { stream, bytes, is_first } in frames.decode(bytes)? {
                    let decoder = match stream {
                        StreamKind::Stdout => &mut self.stdout,
                        StreamKind::Stderr => &mut self.stderr,
                    };
                    if is_first {
                        decoder.begin_frame();
                    }
                    decoder.decode(&bytes, &mut lines)?;
                }
            }
        }
        Ok(lines)
    }

    /// Returns the unfinished lines at the end of the log.
    fn finish(&mut self) -> Result<Vec<LogLine>, CallError> {
        let mut lines = Vec::new();
        for decoder in [&mut self.stdout, &mut self.stderr] {
            let buffer = decoder.buffer.split();
            if !decoder.is_in_timestamp {
                decoder.line.extend_from_slice(&buffer);
            }
            if decoder.has_returned_part || !decoder.line.is_empty() {
                decoder.push_line(&mut lines);
            }
        }
        Ok(lines)
    }
}

impl StreamDecoder {
    fn new(stream: StreamKind, tty: bool, is_framed: bool) -> Self {
        let buffer = BytesMut::new();
        let line = BytesMut::new();
        Self {
            stream,
            tty,
            is_framed,
            buffer,
            is_in_timestamp: true,
            at_ns: 0,
            message_bytes: 0,
            line,
            has_returned_part: false,
        }
    }

    /// Begins a new message at the beginning of a frame.
    fn begin_frame(&mut self) {
        self.is_in_timestamp = true;
        self.message_bytes = 0;
        self.buffer.clear();
    }

    fn decode(&mut self, bytes: &[u8], lines: &mut Vec<LogLine>) -> Result<(), CallError> {
        self.buffer.extend_from_slice(bytes);
        while !self.buffer.is_empty() {
            if self.is_in_timestamp {
                if !self.parse_timestamp()? {
                    return Ok(());
                }
                continue;
            }
            if !self.is_framed && self.message_bytes == MESSAGE_BYTES_MAX {
                let next = &self.buffer[..self.buffer.len().min(TIMESTAMP_BYTES)];
                let may_be_timestamp =
                    next.iter().zip(b"0000-00-00T00:00:00.000000000Z ").all(|(byte, pattern)| {
                        if pattern.is_ascii_digit() {
                            byte.is_ascii_digit()
                        } else {
                            byte == pattern
                        }
                    });
                if may_be_timestamp && next.len() < TIMESTAMP_BYTES {
                    return Ok(());
                }
                if may_be_timestamp {
                    self.begin_message();
                    continue;
                }
            }
            self.read_text(lines);
        }
        Ok(())
    }

    /// Begins a new message of a log without frames.
    fn begin_message(&mut self) {
        self.is_in_timestamp = true;
        self.message_bytes = 0;
    }

    /// Parses the timestamp of a message. Returns false if it is not complete yet.
    fn parse_timestamp(&mut self) -> Result<bool, CallError> {
        let Some(space) = self.buffer.iter().position(|byte| *byte == b' ') else {
            if self.buffer.len() > TIMESTAMP_BYTES_MAX {
                return Err(CallError::failed("invalid log: a message has no timestamp"));
            }
            return Ok(false);
        };
        let timestamp = self.buffer.split_to(space + 1);
        let at_ns = std::str::from_utf8(&timestamp[..space]).ok().and_then(timestamps::parse_nanos);
        let at_ns = at_ns.ok_or_else(|| {
            let text = String::from_utf8_lossy(&timestamp).into_owned();
            CallError::failed(format!("invalid log: `{text}` is not a timestamp"))
        })?;
        // The time of a line is that of its first message.
        if self.line.is_empty() && !self.has_returned_part {
            self.at_ns = at_ns;
        }
        self.is_in_timestamp = false;
        Ok(true)
    }

    /// Moves buffered text to the current line, up to the line's end or the maximum length of a message or a line.
    fn read_text(&mut self, lines: &mut Vec<LogLine>) {
        let mut limit = self.buffer.len().min(LINE_BYTES_MAX - self.line.len());
        if !self.is_framed && self.message_bytes < MESSAGE_BYTES_MAX {
            limit = limit.min(MESSAGE_BYTES_MAX - self.message_bytes);
        }
        let end = self.buffer[..limit].iter().position(|byte| *byte == b'\n');
        let text = self.buffer.split_to(end.unwrap_or(limit));
        self.message_bytes += text.len();
        self.line.extend_from_slice(&text);
        if end.is_some() {
            let _newline = self.buffer.split_to(1);
            if !self.is_framed {
                self.begin_message();
            }
            self.push_line(lines);
        } else if self.line.len() == LINE_BYTES_MAX {
            self.push_part(lines);
        }
    }

    fn push_part(&mut self, lines: &mut Vec<LogLine>) {
        let line = self.line.split_to(complete_utf8_bytes(&self.line)).freeze();
        self.has_returned_part = true;
        lines.push(LogLine { stream: self.stream, at_ns: self.at_ns, line, partial: true });
    }

    fn push_line(&mut self, lines: &mut Vec<LogLine>) {
        let mut line = self.line.split().freeze();
        if self.tty && line.ends_with(b"\r") {
            line.truncate(line.len() - 1);
        }
        self.has_returned_part = false;
        lines.push(LogLine { stream: self.stream, at_ns: self.at_ns, line, partial: false });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMESTAMP: &str = "2024-02-29T12:34:56.123456789Z ";
    const AT_NS: u64 = 1_709_210_096_123_456_789;

    fn frame(stream: u8, text: &[u8]) -> Vec<u8> {
        let length = u32::try_from(TIMESTAMP.len() + text.len()).unwrap().to_be_bytes();
        [&[stream, 0, 0, 0][..], &length, TIMESTAMP.as_bytes(), text].concat()
    }

    fn read(tty: bool, log: &[u8], chunk_bytes: usize) -> Vec<LogLine> {
        let mut decoder = LineDecoder::new(tty, !tty);
        let mut lines = Vec::new();
        for chunk in log.chunks(chunk_bytes) {
            lines.extend(decoder.decode(Bytes::copy_from_slice(chunk)).unwrap());
        }
        lines.extend(decoder.finish().unwrap());
        lines
    }

    #[test]
    fn interleaved_lines_of_two_streams_are_separated() {
        let log =
            [frame(1, b"out\n"), frame(2, b"err\n"), frame(1, b"\n"), frame(1, b"open")].concat();
        for chunk_bytes in [1, 3, 7, 1000] {
            let lines = read(false, &log, chunk_bytes);
            let actual: Vec<_> =
                lines.iter().map(|line| (line.stream, line.at_ns, &line.line[..])).collect();
            use StreamKind::{Stderr, Stdout};
            let expected: [(_, _, &[u8]); 4] = [
                (Stdout, AT_NS, b"out"),
                (Stderr, AT_NS, b"err"),
                (Stdout, AT_NS, b""),
                (Stdout, AT_NS, b"open"),
            ];
            assert_eq!(actual, expected, "chunks of {chunk_bytes} bytes");
        }
    }

    #[test]
    fn several_messages_are_joined_into_one_line_up_to_the_maximum_length() {
        let text = vec![b'x'; MESSAGE_BYTES_MAX];
        let log = [frame(1, &text), frame(1, &text), frame(1, b"end\n")].concat();
        let lines = read(false, &log, 4096);
        assert_eq!(lines.len(), 1);
        assert_eq!(lines[0].line.len(), 2 * MESSAGE_BYTES_MAX + 3);
        let log = [vec![frame(1, &text); 9].concat(), frame(1, b"end\n")].concat();
        let parts: Vec<_> =
            read(false, &log, 4096).iter().map(|line| (line.line.len(), line.partial)).collect();
        let full_part = (LINE_BYTES_MAX, true);
        assert_eq!(parts, [full_part, full_part, (MESSAGE_BYTES_MAX + 3, false)]);
    }

    #[test]
    fn parts_of_a_line_have_the_same_time_and_complete_characters() {
        let long = "€".repeat(LINE_BYTES_MAX / 2);
        let later_timestamp = TIMESTAMP.replace(":56.", ":57.");
        let mut log = Vec::new();
        for (number, text) in long.as_bytes().chunks(MESSAGE_BYTES_MAX).enumerate() {
            let mut message = frame(1, text);
            if number > 0 {
                message[8..8 + TIMESTAMP_BYTES].copy_from_slice(later_timestamp.as_bytes());
            }
            log.extend(message);
        }
        log.extend(frame(1, b"\n"));
        let lines = read(false, &log, 4096);
        let text: String =
            lines.iter().map(|line| std::str::from_utf8(&line.line).unwrap()).collect();
        assert!(text == long, "{} bytes of {}", text.len(), long.len());
        assert!(lines.len() > 1 && lines.iter().all(|line| line.at_ns == AT_NS));
        assert!(
            lines.iter().rev().skip(1).all(|line| line.partial) && !lines.last().unwrap().partial
        );
    }

    #[test]
    fn timestamps_within_a_terminals_line_are_removed() {
        let long = vec![b'x'; MESSAGE_BYTES_MAX];
        let timestamp = TIMESTAMP.as_bytes();
        let log =
            [timestamp, b"hi\r\n", timestamp, &long, timestamp, b"end\r\n", timestamp, b"\r\n"]
                .concat();
        for chunk_bytes in [1, 5, 4096, 100_000] {
            let lines = read(true, &log, chunk_bytes);
            let lengths: Vec<_> = lines.iter().map(|line| line.line.len()).collect();
            assert_eq!(lengths, [2, MESSAGE_BYTES_MAX + 3, 0], "chunks of {chunk_bytes} bytes");
        }
    }

    #[test]
    fn an_endless_line_of_a_terminal_is_split() {
        let mut log = TIMESTAMP.as_bytes().to_vec();
        log.extend(vec![b'y'; 3 * LINE_BYTES_MAX]);
        let lines = read(true, &log, 1000);
        let parts: Vec<_> = lines.iter().map(|line| (line.line.len(), line.partial)).collect();
        let part = (LINE_BYTES_MAX, true);
        assert_eq!(parts, [part, part, part, (0, false)]);
    }

    #[test]
    fn invalid_log_data_is_refused() {
        assert!(LineDecoder::new(true, false).decode(Bytes::from(vec![b'a'; 100])).is_err());
        assert!(LineDecoder::new(true, false).decode(Bytes::from_static(b"not-a-time x")).is_err());
    }
}
