//! The one type of byte stream that hyper sees, so that its generic code is compiled once for TCP and TLS.

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The size up to which several buffers are copied into one before they are written.
const JOINED_BYTES_MAX: usize = 1024;

pub(super) type Io = TokioIo<Transport>;

pub(super) fn boxed(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Io {
    resumed(Bytes::new(), stream)
}

/// A stream whose `start` has been read already.
pub(super) fn resumed(start: Bytes, stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Io {
    TokioIo::new(Transport { start, stream: Box::pin(stream) })
}

trait Stream: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Stream for T {}

/// With a bare trait object, rustc cannot prove that a future with hyper's connection is `Send`
/// (rust-lang/rust#102211).
pub(super) struct Transport {
    start: Bytes,
    stream: Pin<Box<dyn Stream>>,
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.start.is_empty() {
            return self.stream.as_mut().poll_read(context, buffer);
        }
        let length = self.start.len().min(buffer.remaining());
        buffer.put_slice(&self.start.split_to(length));
        if self.start.is_empty() {
            // This frees the buffer.
            self.start = Bytes::new();
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.stream.as_mut().poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // The kernel takes less time for one buffer than for a list, even a list of one.
        if let [slice] = slices {
            return self.poll_write(context, slice);
        }
        if slices.iter().map(|slice| slice.len()).sum::<usize>() <= JOINED_BYTES_MAX {
            let mut joined = [0; JOINED_BYTES_MAX];
            let mut length = 0;
            for slice in slices {
                joined[length..][..slice.len()].copy_from_slice(slice);
                length += slice.len();
            }
            return self.poll_write(context, &joined[..length]);
        }
        self.stream.as_mut().poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.stream.as_mut().poll_shutdown(context)
    }
}
