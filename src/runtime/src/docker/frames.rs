//! Decodes the frames by which the engine multiplexes standard output and standard error on one connection.
//!
//! Docker Engine API, "Stream format" of `ContainerAttach`: a header of eight bytes, which begins with the stream's
//! number and ends with the payload's length, then the payload. The output of a terminal has no frames.

use bytes::{Buf, Bytes, BytesMut};

use super::errors::CallError;
use crate::StreamKind;

const HEADER_BYTES: usize = 8;

/// A frame, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FrameChunk {
    /// The output that the frame belongs to.
    pub(super) stream: StreamKind,
    /// Bytes of the frame's payload.
    pub(super) bytes: Bytes,
    /// Whether this is the first part of the frame.
    pub(super) is_first: bool,
}

/// Decodes a connection's bytes. It buffers no more than a header.
#[derive(Debug)]
pub(super) struct FrameDecoder {
    header: BytesMut,
    stream: StreamKind,
    /// How much of the current frame's payload is still to come.
    remaining_bytes: usize,
    /// Whether the next chunk is the first of its frame.
    is_first: bool,
}

impl FrameDecoder {
    pub(super) fn new() -> Self {
        let header = BytesMut::with_capacity(HEADER_BYTES);
        Self { header, stream: StreamKind::Stdout, remaining_bytes: 0, is_first: false }
    }

    pub(super) fn decode(&mut self, mut bytes: Bytes) -> Result<Vec<FrameChunk>, CallError> {
        let mut chunks = Vec::new();
        while !bytes.is_empty() {
            if self.remaining_bytes == 0 {
                let length = (HEADER_BYTES - self.header.len()).min(bytes.len());
                self.header.extend_from_slice(&bytes.split_to(length));
                if self.header.len() == HEADER_BYTES {
                    self.parse_header()?;
                }
                continue;
            }
            let payload = bytes.split_to(self.remaining_bytes.min(bytes.len()));
            self.remaining_bytes -= payload.len();
            chunks.push(FrameChunk {
                stream: self.stream,
                bytes: payload,
                is_first: self.is_first,
            });
            self.is_first = false;
        }
        Ok(chunks)
    }

    fn parse_header(&mut self) -> Result<(), CallError> {
        let mut header = self.header.split();
        self.stream = match header.get_u32() >> 24 {
            0 | 1 => StreamKind::Stdout,
            // The fourth stream is for errors of the engine itself.
            2 | 3 => StreamKind::Stderr,
            other => {
                return Err(CallError::failed(format!(
                    "invalid stream: unknown frame type {other}"
                )));
            }
        };
        self.remaining_bytes = header.get_u32() as usize;
        self.is_first = true;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_parsed_from_chunks_of_any_size() {
        let input = [
            &[1, 0, 0, 0, 0, 0, 0, 3][..],
            b"one",
            &[2, 0, 0, 0, 0, 0, 0, 0],
            &[2, 0, 0, 0, 0, 0, 0, 3],
            b"two",
        ]
        .concat();
        for cut in 0..input.len() {
            let mut decoder = FrameDecoder::new();
            let mut stdout = Vec::new();
            let mut stderr = Vec::new();
            let mut first_chunks = 0;
            for chunk in [&input[..cut], &input[cut..]] {
                for frame_chunk in decoder.decode(Bytes::copy_from_slice(chunk)).unwrap() {
                    first_chunks += usize::from(frame_chunk.is_first);
                    match frame_chunk.stream {
                        StreamKind::Stdout => stdout.extend(frame_chunk.bytes),
                        StreamKind::Stderr => stderr.extend(frame_chunk.bytes),
                    }
                }
            }
            assert_eq!(
                (&stdout[..], &stderr[..], first_chunks),
                (&b"one"[..], &b"two"[..], 2),
                "cut at {cut}"
            );
        }
    }

    #[test]
    fn invalid_frames_are_refused() {
        assert!(FrameDecoder::new().decode(Bytes::from_static(b"hello world")).is_err());
    }
}
