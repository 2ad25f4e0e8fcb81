//! One HTTP/1.1 request on a connection of its own.
//!
//! The connection has no task: it is polled by the future or the body that depends on it, and closed when that is
//! dropped. So nothing outlives a response. The caller opens the stream, and limits the time.

use std::{
    error::Error,
    future::poll_fn,
    pin::{Pin, pin},
    task::{Context, Poll},
};

use hyper::{
    Request, Response,
    body::{Body, Bytes, Frame, Incoming, SizeHint},
    client::conn::http1,
    upgrade::Upgraded,
};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

/// The future that reads and writes a connection. `None` once the connection has ended.
struct Driver(Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>>);

/// The body of a response, which is read as it arrives. It owns the connection.
pub struct ResponseBody {
    body: Incoming,
    driver: Driver,
}

/// Sends a request on a new connection, and waits for the status and the headers of the response.
///
/// If the server may respond before it has read the request, wrap the stream in a
/// [`ClientStream`](crate::early_response::ClientStream).
pub async fn send<B>(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    request: Request<B>,
) -> hyper::Result<Response<ResponseBody>>
where
    B: Body<Data = Bytes, Error: Into<Box<dyn Error + Send + Sync>>> + Send + 'static,
{
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let mut driver = Driver(Some(Box::pin(connection.with_upgrades())));
    let response = driver.drive(sender.send_request(request)).await?;
    Ok(response.map(|body| ResponseBody { body, driver }))
}

/// The connection of a response with the status `101 Switching Protocols`.
pub async fn upgrade(mut response: Response<ResponseBody>) -> hyper::Result<TokioIo<Upgraded>> {
    let upgraded = hyper::upgrade::on(&mut response);
    response.body_mut().drive(upgraded).await.map(TokioIo::new)
}

impl Driver {
    /// Polls the connection. Its failure reaches the caller through the response or its body.
    fn poll(&mut self, cx: &mut Context<'_>) {
        if let Some(Poll::Ready(result)) = self.0.as_mut().map(|future| future.as_mut().poll(cx)) {
            self.0 = None;
            if let Err(error) = result {
                tracing::debug!(%error, "an HTTP connection failed");
            }
        }
    }

    async fn drive<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        poll_fn(|cx| {
            self.poll(cx);
            future.as_mut().poll(cx)
        })
        .await
    }
}

impl ResponseBody {
    /// Waits for a future that depends on the connection, such as its upgrade.
    pub async fn drive<T>(&mut self, future: impl Future<Output = T>) -> T {
        self.driver.drive(future).await
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        self.driver.poll(cx);
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;

    /// Sends a request that is answered with these bytes. Returns the response, and the server's end of the connection.
    async fn exchange(answer: &str) -> (Response<ResponseBody>, DuplexStream) {
        let (client, mut server) = duplex(1024);
        let serve = async {
            let mut request = *b"GET / HTTP/1.1\r\n\r\n";
            server.read_exact(&mut request).await.unwrap();
            server.write_all(answer.as_bytes()).await.unwrap();
        };
        let (response, ()) = tokio::join!(send(client, Request::new(String::new())), serve);
        (response.unwrap(), server)
    }

    #[tokio::test]
    async fn a_body_is_read_as_it_arrives_and_dropping_it_closes_the_connection() {
        let (response, mut server) = exchange("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n").await;
        let mut body = response.into_body();
        for chunk in ["one", "two"] {
            server.write_all(chunk.as_bytes()).await.unwrap();
            assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), chunk);
        }
        drop(body);
        assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
    }

    #[tokio::test]
    async fn a_body_that_is_cut_off_is_an_error() {
        let (response, server) = exchange("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\none").await;
        drop(server);
        assert!(response.into_body().collect().await.is_err());
    }

    #[tokio::test]
    async fn an_upgraded_connection_carries_bytes_in_both_directions() {
        let (response, mut server) = exchange("HTTP/1.1 101 Switching Protocols\r\n\r\na").await;
        let mut client = upgrade(response).await.unwrap();
        client.write_u8(b'b').await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), b'a');
        assert_eq!(server.read_u8().await.unwrap(), b'b');
    }
}
