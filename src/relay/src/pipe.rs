//! Copies the bytes of a relayed connection.

use std::{future::Future, io, pin::pin, time::Duration};

use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, Interest},
    net::TcpStream,
};

/// A connection to a container. Unless it ends in order, it is reset, also if the relay is killed. So the container never
/// takes a broken transfer for a complete one.
pub(crate) struct LocalStream(pub(crate) TcpStream);

impl LocalStream {
    pub(crate) fn new(socket: TcpStream) -> Self {
        let _ = SockRef::from(&socket).set_linger(Some(Duration::ZERO));
        Self(socket)
    }

    /// Copies in both directions until both have ended, one fails, or the connection is `revoked`. Returns whether it has
    /// ended in order.
    pub(crate) async fn pipe(
        self,
        other: &mut (impl AsyncRead + AsyncWrite + Unpin),
        revoked: impl Future<Output = ()>,
    ) -> bool {
        let Self(mut socket) = self;
        let is_complete = tokio::select! {
            biased;
            () = revoked => false,
            result = copy_both_ways(&mut socket, other) => result.is_ok(),
        };
        if is_complete {
            Self(socket).close();
        }
        is_complete
    }

    /// Closes the connection once all that was written is delivered.
    pub(crate) fn close(self) {
        let _ = SockRef::from(&self.0).set_linger(None);
    }
}

async fn copy_both_ways(
    local: &mut TcpStream,
    other: impl AsyncRead + AsyncWrite,
) -> io::Result<()> {
    let (mut local_reader, mut local_writer) = local.split();
    let (mut reader, mut writer) = tokio::io::split(other);
    let mut inbound = pin!(copy(&mut reader, &mut local_writer));
    let mut outbound =
        pin!(async { copy(&mut local_reader, &mut writer).await.map(|()| local_reader) });
    let local_reader = tokio::select! {
        result = &mut inbound => {
            result?;
            return outbound.await.map(drop);
        }
        result = &mut outbound => result?,
    };
    // Nothing reads the socket any more. Without this, a client that has given up on a hanging peer would go unnoticed.
    tokio::select! {
        result = inbound => result,
        _ = local_reader.ready(Interest::ERROR) => Err(io::ErrorKind::ConnectionReset.into()),
    }
}

async fn copy(
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    tokio::io::copy(reader, writer).await?;
    writer.shutdown().await
}
