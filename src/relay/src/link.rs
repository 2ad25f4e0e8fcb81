//! A connection to a neighbour's gateway: how it is dialled, and its frames.

use std::{io, net::SocketAddr, os::fd::AsFd, time::Duration};

use fizz_federation::{Frame, Hello, Refusal, SessionId, Welcome};
use fizz_model::NodeId;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

use crate::tls::{Stream, Tls};

/// How long it may take from the first packet to the [`Welcome`].
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a connection to a neighbour failed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The network or TLS failed.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The gateway refused.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The gateway is not one of the neighbour's.
    #[error("the node that answers is not one of the other cluster's")]
    Untrusted,
}

/// Makes a socket send without delay, and fail after a minute without an answer to its probes, which also keep the mapping
/// of a NAT alive. Connections inherit this from a listening socket.
pub(crate) fn configure(socket: &impl AsFd) -> io::Result<()> {
    let socket = SockRef::from(socket);
    let seconds = Duration::from_secs;
    socket.set_tcp_nodelay(true)?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new().with_time(seconds(20)).with_interval(seconds(10)).with_retries(4),
    )
}

pub(crate) async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = TcpStream::connect(address).await?;
    configure(&socket)?;
    Ok(socket)
}

/// A connection that a host has welcomed.
pub(crate) struct Dialled {
    pub(crate) stream: Stream,
    pub(crate) peer: NodeId,
    pub(crate) session: Option<SessionId>,
}

/// Connects to a gateway for which `is_trusted` holds.
pub(crate) async fn dial(
    tls: &Tls,
    address: SocketAddr,
    hello: &Hello,
    is_trusted: impl Fn(NodeId) -> bool,
) -> Result<Dialled, LinkError> {
    let handshake = async {
        let (mut stream, key) = tls.connect(connect(address).await?, address.ip()).await?;
        send(&mut stream, hello).await?;
        let Welcome { endorsement, session } = receive::<Result<_, Refusal>>(&mut stream).await??;
        let peer = endorsement.verify(hello.link, &key).filter(|peer| is_trusted(*peer));
        Ok(Dialled { stream, peer: peer.ok_or(LinkError::Untrusted)?, session })
    };
    timeout(HANDSHAKE_TIMEOUT, handshake)
        .await
        .map_err(|_| io::Error::new(io::ErrorKind::TimedOut, "no answer"))?
}

pub(crate) async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Frame,
) -> io::Result<()> {
    stream.write_all(&message.encode()).await?;
    stream.flush().await
}

pub(crate) async fn receive<T: Frame>(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<T> {
    T::decode(&receive_payload(stream, T::BYTES_MAX).await?).ok_or_else(invalid_message)
}

pub(crate) async fn receive_payload(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> io::Result<Vec<u8>> {
    let closed = |_| io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed");
    let length = stream.read_u32().await.map_err(closed)? as usize;
    if length > bytes_max {
        return Err(invalid_message());
    }
    let mut payload = vec![0; length];
    stream.read_exact(&mut payload).await.map_err(closed)?;
    Ok(payload)
}

pub(crate) fn invalid_message() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the neighbour sent an invalid message")
}
