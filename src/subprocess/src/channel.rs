//! The protocol on a subprocess's control socket: the daemon sends a request, and the subprocess answers it.
//!
//! A message is its length as four bytes in big-endian order, and a value in postcard, a binary serde format. Sockets
//! travel with the length, as `SCM_RIGHTS` (unix(7)). This framing is the same in all builds.

use std::{
    io::{self, IoSlice, IoSliceMut},
    os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd},
    path::Path,
    time::Duration,
};

use nix::{
    sys::socket::{ControlMessage, ControlMessageOwned, MsgFlags, recvmsg, sendmsg},
    unistd::Pid,
};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, Interest},
    net::UnixStream,
    time::timeout,
};

/// The maximum length of a message: enough for 10,000 certificates.
const MESSAGE_BYTES_MAX: u32 = 64 * 1024 * 1024;

/// The maximum number of sockets in a message.
pub(crate) const SOCKETS_MAX: usize = 64;

/// How long an answer may take. A process that does not answer is killed, so this is long enough for a very busy machine.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// A connection to or from the control socket. After an error or a cancelled call it must be dropped.
#[derive(Debug)]
pub struct Channel(UnixStream);

impl Channel {
    /// A channel over an accepted connection.
    #[must_use]
    pub fn new(stream: UnixStream) -> Self {
        Self(stream)
    }

    /// Connects to a control socket.
    pub async fn connect(path: &Path) -> io::Result<Self> {
        UnixStream::connect(path).await.map(Self)
    }

    /// The process at the other end, as the kernel knows it.
    pub(crate) fn peer(&self) -> io::Result<Pid> {
        let process = self.0.peer_cred()?.pid().filter(|process| *process > 0);
        process.map(Pid::from_raw).ok_or_else(|| io::Error::other("it is in another PID namespace"))
    }

    /// Sends a request and returns its answer.
    pub async fn call<T: DeserializeOwned>(&mut self, request: &impl Serialize) -> io::Result<T> {
        Ok(self.call_with_sockets(request, &[]).await?.0)
    }

    /// Sends a request with sockets, and returns its answer with the sockets of that.
    pub(crate) async fn call_with_sockets<T: DeserializeOwned>(
        &mut self,
        request: &impl Serialize,
        sockets: &[RawFd],
    ) -> io::Result<(T, Vec<OwnedFd>)> {
        let exchange = async {
            self.send_with_sockets(request, sockets).await?;
            self.receive().await
        };
        timeout(ANSWER_TIMEOUT, exchange).await?
    }

    /// Sends a message.
    pub async fn send(&mut self, value: &impl Serialize) -> io::Result<()> {
        self.send_with_sockets(value, &[]).await
    }

    pub(crate) async fn send_with_sockets(
        &mut self,
        value: &impl Serialize,
        sockets: &[RawFd],
    ) -> io::Result<()> {
        let payload = postcard::to_stdvec(value).map_err(io::Error::other)?;
        let length = checked_length(payload.len())?.to_be_bytes();
        let rights = (!sockets.is_empty()).then_some(ControlMessage::ScmRights(sockets));
        let send = || {
            let stream = self.0.as_raw_fd();
            let flags = MsgFlags::MSG_NOSIGNAL;
            Ok(sendmsg::<()>(stream, &[IoSlice::new(&length)], rights.as_slice(), flags, None)?)
        };
        let sent = self.0.async_io(Interest::WRITABLE, send).await?;
        self.0.write_all(&length[sent..]).await?;
        self.0.write_all(&payload).await
    }

    /// Receives a message with its sockets.
    pub async fn receive<T: DeserializeOwned>(&mut self) -> io::Result<(T, Vec<OwnedFd>)> {
        let mut length = [0; 4];
        let receive = || receive_with_sockets(&self.0, &mut length);
        let (received, sockets) = self.0.async_io(Interest::READABLE, receive).await?;
        self.0.read_exact(&mut length[received..]).await?;
        let mut payload = vec![0; checked_length(u32::from_be_bytes(length) as usize)? as usize];
        self.0.read_exact(&mut payload).await?;
        Ok((postcard::from_bytes(&payload).map_err(io::Error::other)?, sockets))
    }
}

fn checked_length(bytes: usize) -> io::Result<u32> {
    let length = u32::try_from(bytes).ok().filter(|length| *length <= MESSAGE_BYTES_MAX);
    length.ok_or_else(|| io::Error::other(format!("a message of {bytes} bytes is too long")))
}

fn receive_with_sockets(
    stream: &UnixStream,
    buffer: &mut [u8],
) -> io::Result<(usize, Vec<OwnedFd>)> {
    let mut space = nix::cmsg_space!([RawFd; SOCKETS_MAX]);
    let mut buffers = [IoSliceMut::new(buffer)];
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let message = recvmsg::<()>(stream.as_raw_fd(), &mut buffers, Some(&mut space), flags)?;
    let mut sockets = vec![];
    for control in message.cmsgs()? {
        if let ControlMessageOwned::ScmRights(descriptors) = control {
            // SAFETY: the kernel has just created these descriptors for this process, so nothing else owns them.
            sockets.extend(descriptors.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }));
        }
    }
    Ok((message.bytes, sockets))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_overlong_message_is_refused_before_it_is_read() {
        let (ours, mut theirs) = UnixStream::pair().unwrap();
        theirs.write_all(&[0xff; 4]).await.unwrap();
        let error = Channel::new(ours).receive::<()>().await.unwrap_err();
        assert!(error.to_string().contains("too long"), "{error}");
    }
}
