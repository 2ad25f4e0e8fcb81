//! An HTTP server may respond before it has read the whole request, as when it refuses an upload, and then close the
//! connection. Without care the client sees a broken pipe instead of the response (RFC 9112, sections 9.5 and 9.6).

use std::{
    io::{self, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};

/// Closes a server's connection in stages (a lingering close): stops writing, and discards what the client sends until
/// it closes, too. Closing a socket with unread data would reset it. The caller limits the time.
pub async fn linger(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    stream.shutdown().await?;
    tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.map(drop)
}

/// A client's connection. After a write has failed it discards what is written, and reports the error only when
/// everything that the server has sent is read.
pub struct ClientStream<S> {
    stream: S,
    write_error: Option<io::ErrorKind>,
    is_read_to_end: bool,
}

impl<S> ClientStream<S> {
    /// Wraps a new connection.
    pub fn new(stream: S) -> Self {
        Self { stream, write_error: None, is_read_to_end: false }
    }

    /// Runs an operation of the writing half. `discarded` is its result while the error is deferred.
    fn poll_output<T>(
        &mut self,
        discarded: T,
        operation: impl FnOnce(Pin<&mut S>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>>
    where
        S: Unpin,
    {
        let error = match self.write_error {
            Some(kind) => kind.into(),
            None => match ready!(operation(Pin::new(&mut self.stream))) {
                Ok(output) => return Poll::Ready(Ok(output)),
                Err(error) => error,
            },
        };
        self.write_error = Some(error.kind());
        Poll::Ready(if self.is_read_to_end { Err(error) } else { Ok(discarded) })
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ClientStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let capacity = buffer.remaining();
        let result = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        self.is_read_to_end |= result.is_err() || (capacity > 0 && buffer.remaining() == capacity);
        Poll::Ready(result)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ClientStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_output(bytes.len(), |stream| stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        self.poll_output(length, |stream| stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_output((), |stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_output((), |stream| stream.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncReadExt, net::UnixStream};

    use super::*;

    #[tokio::test]
    async fn a_failed_write_is_reported_after_the_response_is_read() {
        let (client, mut server) = UnixStream::pair().unwrap();
        server.write_all(b"refused").await.unwrap();
        drop(server);

        let mut client = ClientStream::new(client);
        client.write_all(b"the rest of an upload").await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert_eq!(response, "refused");
        let error = client.write_all(b"more").await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }
}
