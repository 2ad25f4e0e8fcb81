//! The streams on which members exchange the blobs of images, and the messages on them: one request and one reply.
//! Numbers are big-endian.

use std::{io, time::Duration};

use fizz_model::{BlobDigest, NodeId};
use futures_util::future::BoxFuture;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    time::timeout,
};

use crate::Digest;

const VERSION: u8 = 1;

/// How long one side waits for the other's next bytes.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(20);

/// The other members of the cluster.
pub trait Peers: Send + Sync + 'static {
    /// The id of this node.
    fn me(&self) -> NodeId;

    /// The other members that are alive.
    fn reachable(&self) -> Vec<NodeId>;

    /// Opens an authenticated stream to a member, which passes its end to
    /// [`Registry::serve_peer`](crate::Registry::serve_peer).
    fn connect(&self, node: NodeId) -> BoxFuture<'static, Result<PeerStream, String>>;
}

/// Bytes in both directions.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// An authenticated stream between two members.
pub type PeerStream = Box<dyn Stream>;

/// The bytes of blobs that a node has exchanged with other members since it started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transferred {
    /// The bytes sent to other members.
    pub sent_bytes: u64,
    /// The bytes received from other members.
    pub received_bytes: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Method {
    /// Asks whether the node has bytes after the offset.
    Probe = 0,
    /// Asks for the bytes, or for a referral: a list of other nodes to ask.
    Get = 1,
    /// Like `Get`, after a referral: the node's own download may have only just started, so it waits for it.
    GetAfterReferral = 2,
    /// Asks for the bytes, as the referrals led nowhere.
    GetNoReferral = 3,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) from: NodeId,
    pub(super) digest: Digest,
    pub(super) offset: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Missing,
    /// The size of the whole blob. Except after a probe, its bytes from the offset follow.
    Found {
        size: u64,
    },
    /// The nodes to which this one is sending the blob, or has just sent it.
    Referral(Vec<NodeId>),
}

impl Request {
    pub(super) async fn write(&self, stream: &mut PeerStream) -> io::Result<()> {
        let from = self.from.0.to_be_bytes();
        let offset = self.offset.to_be_bytes();
        let parts: [&[u8]; 4] = [&[VERSION, self.method as u8], &from, &self.digest.0.0, &offset];
        send(stream, &parts.concat()).await
    }

    pub(super) async fn read(stream: &mut PeerStream) -> io::Result<Self> {
        let method = match (stream.read_u8().await?, stream.read_u8().await?) {
            (VERSION, 0) => Method::Probe,
            (VERSION, 1) => Method::Get,
            (VERSION, 2) => Method::GetAfterReferral,
            (VERSION, 3) => Method::GetNoReferral,
            _ => return Err(io::Error::other("unknown request type")),
        };
        let from = NodeId(stream.read_u128().await?);
        let mut digest = [0; 32];
        stream.read_exact(&mut digest).await?;
        let offset = stream.read_u64().await?;
        Ok(Self { method, from, digest: Digest(BlobDigest(digest)), offset })
    }
}

impl Reply {
    pub(super) async fn write(&self, stream: &mut PeerStream) -> io::Result<()> {
        let bytes = match self {
            Self::Missing => vec![0],
            Self::Found { size } => [1].into_iter().chain(size.to_be_bytes()).collect(),
            Self::Referral(nodes) => {
                let count = u8::try_from(nodes.len()).unwrap_or(u8::MAX);
                let ids = nodes.iter().take(count.into()).flat_map(|node| node.0.to_be_bytes());
                [2, count].into_iter().chain(ids).collect()
            }
        };
        send(stream, &bytes).await
    }

    pub(super) async fn read(stream: &mut PeerStream) -> io::Result<Self> {
        match stream.read_u8().await? {
            0 => Ok(Self::Missing),
            1 => Ok(Self::Found { size: stream.read_u64().await? }),
            2 => {
                let mut nodes = Vec::new();
                for _ in 0..stream.read_u8().await? {
                    nodes.push(NodeId(stream.read_u128().await?));
                }
                Ok(Self::Referral(nodes))
            }
            _ => Err(io::Error::other("unknown reply type")),
        }
    }
}

pub(super) async fn send(stream: &mut PeerStream, bytes: &[u8]) -> io::Result<()> {
    unless_stalled(stream.write_all(bytes)).await?;
    unless_stalled(stream.flush()).await
}

pub(super) async fn unless_stalled<T>(io: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(STALL_TIMEOUT, io).await.map_err(|_| {
        let message = format!("the transfer stalled for {} s", STALL_TIMEOUT.as_secs());
        io::Error::new(io::ErrorKind::TimedOut, message)
    })?
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use super::*;

    fn stream(bytes: &[u8]) -> PeerStream {
        Box::new(Cursor::new(bytes.to_vec()))
    }

    async fn written(write: impl AsyncFnOnce(&mut PeerStream) -> io::Result<()>) -> Vec<u8> {
        let (near, mut far) = tokio::io::duplex(1024);
        let mut bytes = Vec::new();
        write(&mut (Box::new(near) as PeerStream)).await.unwrap();
        far.read_to_end(&mut bytes).await.unwrap();
        bytes
    }

    #[tokio::test]
    async fn the_messages_keep_their_bytes() {
        let from = NodeId(7);
        let digest = Digest(BlobDigest([9; 32]));
        let request = Request { method: Method::GetAfterReferral, from, digest, offset: 258 };
        let bytes = [&[1, 2][..], &[0; 15], &[7], &[9; 32], &[0, 0, 0, 0, 0, 0, 1, 2]].concat();
        assert_eq!(written(async |stream| request.write(stream).await).await, bytes);
        assert_eq!(Request::read(&mut stream(&bytes)).await.unwrap(), request);
        for invalid in
            [&[&[2], &bytes[1..]].concat(), &[&[1, 4], &bytes[2..]].concat(), &bytes[..57]]
        {
            assert!(Request::read(&mut stream(invalid)).await.is_err());
        }
        for (reply, bytes) in [
            (Reply::Missing, vec![0]),
            (Reply::Found { size: 258 }, vec![1, 0, 0, 0, 0, 0, 0, 1, 2]),
            (Reply::Referral(vec![from]), [&[2, 1][..], &[0; 15], &[7]].concat()),
        ] {
            assert_eq!(written(async |stream| reply.write(stream).await).await, bytes);
            assert_eq!(Reply::read(&mut stream(&bytes)).await.unwrap(), reply);
        }
    }
}
