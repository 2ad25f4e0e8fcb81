//! A session with a process in a container: frames over an upgraded HTTP connection (see [`wire::frame`]).

use fizz_wire::{self as wire, frame};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};

use super::stream::malformed_response;
use crate::error::Error;

/// The length of a frame's header: its kind and the length of its payload.
const HEADER_BYTES: usize = 5;

/// A frame from the daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// Standard output of the process.
    Stdout(Vec<u8>),
    /// Standard error of the process.
    Stderr(Vec<u8>),
    /// The process ended with this status.
    Exit(i64),
    /// The session ended with this error.
    Error(String),
}

/// Encodes a frame of this kind.
#[must_use]
pub(super) fn encode_frame(kind: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap_or(u32::MAX);
    let mut bytes = Vec::with_capacity(HEADER_BYTES + payload.len());
    bytes.push(kind);
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(payload);
    bytes
}

/// Decodes the first frame in a buffer, and returns it with its length. `None` while it is incomplete.
fn decode_frame(bytes: &[u8]) -> Result<Option<(Frame, usize)>, Error> {
    let Some((header, rest)) = bytes.split_first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let [kind, length @ ..] = *header;
    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
    if length > frame::BYTES_MAX {
        return Err(malformed_response("a session frame is too long"));
    }
    let Some(payload) = rest.get(..length) else { return Ok(None) };
    let frame = match kind {
        frame::STDOUT => Frame::Stdout(payload.to_vec()),
        frame::STDERR => Frame::Stderr(payload.to_vec()),
        frame::EXIT => match payload.try_into() {
            Ok(status) => Frame::Exit(i64::from_be_bytes(status)),
            Err(_) => {
                return Err(malformed_response("the session's exit status is not 8 bytes long"));
            }
        },
        frame::ERROR => Frame::Error(match serde_json::from_slice::<wire::Problem>(payload) {
            Ok(problem) => crate::error::problem_text(&problem),
            Err(_) => String::from_utf8_lossy(payload).into_owned(),
        }),
        _ => {
            return Err(malformed_response(&format!("unknown session frame type {kind}")));
        }
    };
    Ok(Some((frame, HEADER_BYTES + length)))
}

/// A session. It reads the frames from the daemon; its [`SessionWriter`] sends those to the daemon.
#[derive(Debug)]
pub struct Session {
    reader: ReadHalf<TokioIo<Upgraded>>,
    buffer: Vec<u8>,
    writer: Option<SessionWriter>,
}

impl Session {
    pub(super) fn new(io: TokioIo<Upgraded>) -> Self {
        let (reader, writer) = tokio::io::split(io);
        Self { reader, buffer: Vec::new(), writer: Some(SessionWriter(writer)) }
    }

    /// The writer, for the first caller.
    pub fn take_writer(&mut self) -> Option<SessionWriter> {
        self.writer.take()
    }

    /// The next frame; `None` once the daemon has closed the connection. This is cancel safe.
    pub async fn next(&mut self) -> Result<Option<Frame>, Error> {
        loop {
            if let Some((frame, length)) = decode_frame(&self.buffer)? {
                self.buffer.drain(..length);
                return Ok(Some(frame));
            }
            let read = self.reader.read_buf(&mut self.buffer).await;
            if read.map_err(Error::io("the session was interrupted"))? == 0 {
                return Ok(None);
            }
        }
    }
}

/// Sends the frames of the client.
#[derive(Debug)]
pub struct SessionWriter(WriteHalf<TokioIo<Upgraded>>);

impl SessionWriter {
    /// Sends bytes to the standard input of the process.
    pub async fn send_stdin(&mut self, bytes: &[u8]) -> Result<(), Error> {
        for chunk in bytes.chunks(frame::BYTES_MAX) {
            self.send(frame::STDIN, chunk).await?;
        }
        Ok(())
    }

    /// Closes the standard input of the process.
    pub async fn close_stdin(&mut self) -> Result<(), Error> {
        self.send(frame::STDIN_END, &[]).await
    }

    /// Sets the size of the process's terminal.
    pub async fn resize(&mut self, columns: u16, rows: u16) -> Result<(), Error> {
        let payload = [columns.to_be_bytes(), rows.to_be_bytes()].concat();
        self.send(frame::RESIZE, &payload).await
    }

    /// Ends the session, and leaves the process running. Read the session until its end before you drop it, so that the
    /// daemon receives this request.
    pub async fn detach(&mut self) -> Result<(), Error> {
        self.send(frame::DETACH, &[]).await
    }

    async fn send(&mut self, kind: u8, payload: &[u8]) -> Result<(), Error> {
        let result = async {
            self.0.write_all(&encode_frame(kind, payload)).await?;
            self.0.flush().await
        };
        result.await.map_err(Error::io("the session was interrupted"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_decoded_once_it_is_complete() {
        let bytes = encode_frame(frame::STDOUT, b"hello");
        assert_eq!(bytes, [1, 0, 0, 0, 5, b'h', b'e', b'l', b'l', b'o']);
        for end in 0..bytes.len() {
            assert_eq!(decode_frame(&bytes[..end]).unwrap(), None);
        }
        assert_eq!(decode_frame(&bytes).unwrap(), Some((Frame::Stdout(b"hello".to_vec()), 10)));
    }

    #[test]
    fn the_exit_status_keeps_its_sign() {
        let bytes = encode_frame(frame::EXIT, &(-1_i64).to_be_bytes());
        assert_eq!(decode_frame(&bytes).unwrap(), Some((Frame::Exit(-1), 13)));
        assert!(decode_frame(&encode_frame(frame::EXIT, &[1])).is_err());
    }

    #[test]
    fn a_frame_that_is_too_long_is_refused_by_its_header() {
        let length = u32::try_from(frame::BYTES_MAX + 1).unwrap();
        let mut header = vec![frame::STDOUT];
        header.extend_from_slice(&length.to_be_bytes());
        assert!(decode_frame(&header).is_err());
        assert!(decode_frame(&encode_frame(9, b"")).is_err());
    }

    #[test]
    fn an_error_frame_has_the_text_of_its_problem() {
        let problem = serde_json::json!({"type": "urn:fizz:x", "title": "gone", "status": 500,
            "detail": "the container ended", "hint": "start it"});
        let bytes = encode_frame(frame::ERROR, problem.to_string().as_bytes());
        let text = "the container ended\n  hint: start it".to_owned();
        assert_eq!(decode_frame(&bytes).unwrap().unwrap().0, Frame::Error(text));
    }
}
