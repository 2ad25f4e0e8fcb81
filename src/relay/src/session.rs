//! A session with one gateway of a neighbour, and its *spare* connections: those that are authenticated, and wait for a
//! client. Spares let a host reach a guest behind NAT, and save both sides the handshakes.

use std::{
    io,
    sync::{Arc, OnceLock},
};

use fizz_federation::{Frame, Message, SessionId};
use fizz_model::{LinkId, NodeId};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::{Mutex, mpsc, oneshot},
};
use tokio_util::sync::CancellationToken;

use crate::{link, permits::Permit, tls::Stream};

/// The frames that may wait for a neighbour that does not read.
const FRAMES_QUEUED_MAX: usize = 32;

/// The frames that a session has yet to send.
pub(crate) type Outbox = mpsc::Receiver<Vec<u8>>;

/// A spare connection.
pub(crate) struct Spare {
    pub(crate) stream: Stream,
    pub(crate) _permit: Permit<LinkId>,
}

pub(crate) struct Session {
    pub(crate) id: SessionId,
    pub(crate) link: LinkId,
    pub(crate) peer: NodeId,
    pub(crate) ended: CancellationToken,
    end_reason: OnceLock<&'static str>,
    outbox: mpsc::Sender<Vec<u8>>,
    /// The clients that wait for a spare. The spares take turns at the receiver.
    requests: mpsc::Sender<oneshot::Sender<Spare>>,
    request_receiver: Mutex<mpsc::Receiver<oneshot::Sender<Spare>>>,
}

impl Session {
    pub(crate) fn new(
        id: SessionId,
        link: LinkId,
        peer: NodeId,
        ended: CancellationToken,
    ) -> (Arc<Self>, Outbox) {
        let (outbox, frames) = mpsc::channel(FRAMES_QUEUED_MAX);
        let (requests, receiver) = mpsc::channel(1);
        let end_reason = OnceLock::new();
        let request_receiver = Mutex::new(receiver);
        (
            Arc::new(Self {
                id,
                link,
                peer,
                ended,
                end_reason,
                outbox,
                requests,
                request_receiver,
            }),
            frames,
        )
    }

    pub(crate) fn send(&self, frame: Vec<u8>) {
        if self.outbox.try_send(frame).is_err() {
            self.end("the neighbour has stopped reading");
        }
    }

    pub(crate) fn end(&self, reason: &'static str) {
        let _ = self.end_reason.set(reason);
        self.ended.cancel();
    }

    /// Sends `greeting`, and exchanges messages until the session ends. Returns why it has ended.
    pub(crate) async fn exchange(
        &self,
        stream: Stream,
        greeting: Vec<u8>,
        mut outbox: Outbox,
        deliver: impl Fn(Vec<u8>),
    ) -> io::Result<()> {
        let (mut reader, mut writer) = tokio::io::split(stream);
        let read = async {
            loop {
                let payload = link::receive_payload(&mut reader, Message::BYTES_MAX).await?;
                deliver(payload);
                // Lets the answers be written, if many messages have arrived at once.
                tokio::task::yield_now().await;
            }
        };
        let write = async {
            let mut next = Some(greeting);
            while let Some(frame) = next {
                writer.write_all(&frame).await?;
                writer.flush().await?;
                next = outbox.recv().await;
            }
            Ok(())
        };
        let result: io::Result<()> = tokio::select! {
            biased;
            () = self.ended.cancelled() => Err(io::Error::other(*self.end_reason.get().unwrap_or(&"the relay stops"))),
            result = write => result,
            result = read => result,
        };
        self.ended.cancel();
        result
    }

    /// Waits for a spare on which this side may open a connection.
    pub(crate) async fn take_spare(&self) -> Option<Spare> {
        let (sender, receiver) = oneshot::channel();
        self.requests.send(sender).await.ok()?;
        receiver.await.ok()
    }

    /// Keeps a spare until a client takes it, and returns true, or until the neighbour closes it.
    pub(crate) async fn offer_spare(&self, mut spare: Spare) -> bool {
        loop {
            let request = tokio::select! {
                request = async { self.request_receiver.lock().await.recv().await } => request,
                _ = spare.stream.read_u8() => None,
            };
            let Some(request) = request else { return false };
            match request.send(spare) {
                Ok(()) => return true,
                Err(unwanted) => spare = unwanted,
            }
        }
    }
}
