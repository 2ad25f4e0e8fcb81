//! Short requests that share streams, one request after the other, as a handshake costs far more than a request.
//!
//! ```text
//! request  ->
//!         <-  answer
//! request  ->
//!         <-  receipt, at once
//!         <-  answer
//! ```
//!
//! An answer may take seconds, so only the receipt shows that the other end of a reused stream is still there. The first
//! request has none, because release 0.5 knows only that exchange. Either side may close the stream after any answer. A
//! request may arrive twice, so it must be idempotent.

use std::{pin::pin, time::Duration};

use fizz_model::NodeId;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{sync::Semaphore, time::timeout};

use super::{
    idle::{IDLE_TIME_MAX, IdlePool},
    message::{read_message, write_message},
    preamble::Purpose,
    secure::SecureStream,
};

/// How many accepted streams may wait for a further request. Others are closed after their answer.
pub(crate) const WAITING_STREAMS_MAX: usize = 256;

/// How long a message may take to be sent, and how long a server waits for a request. The client closes an idle stream
/// earlier, so that it seldom uses one that is being closed.
const MESSAGE_TIMEOUT: Duration = IDLE_TIME_MAX.saturating_mul(2);

/// How long a client waits for a receipt before it also opens a new stream.
const RECEIPT_WAIT: Duration = Duration::from_millis(200);

const MESSAGE_BYTES_MAX: usize = 4 << 10;

/// Says that a further request has arrived.
#[derive(Serialize, Deserialize)]
struct Receipt;

/// Both ends of the reused streams of a node. Its owner must run [`Self::close_expired`].
pub(crate) struct ReusedStreams {
    /// The idle streams that this node has opened.
    idle: IdlePool<(NodeId, Purpose), SecureStream>,
    /// Limits the idle streams that this node has accepted.
    waiting: Semaphore,
    receipt_wait: Duration,
}

impl Default for ReusedStreams {
    fn default() -> Self {
        Self::new(WAITING_STREAMS_MAX, RECEIPT_WAIT)
    }
}

impl ReusedStreams {
    pub(super) fn new(waiting_max: usize, receipt_wait: Duration) -> Self {
        Self { idle: IdlePool::default(), waiting: Semaphore::new(waiting_max), receipt_wait }
    }

    /// Closes the streams that this node no longer uses. Never returns.
    pub(crate) async fn close_expired(&self) {
        self.idle.close_expired().await;
    }

    /// Sends a request, and waits for its answer. `open` is only polled if a new stream is needed. The caller limits the
    /// time, and may cancel the request at any point.
    pub(crate) async fn request<Answer: DeserializeOwned>(
        &self,
        node: NodeId,
        purpose: Purpose,
        request: &(impl Serialize + Sync),
        open: impl Future<Output = Result<SecureStream, String>>,
    ) -> Result<Answer, String> {
        let idle = self.idle.take((node, purpose));
        let mut stream = deliver(request, idle, self.receipt_wait, open).await?;
        let answer = receive(&mut stream).await?;
        self.idle.put((node, purpose), stream);
        Ok(answer)
    }

    /// Answers the requests of a stream until it ends or is idle, or until its peer is no longer admitted.
    pub(crate) async fn serve<Request, Answer, Answering>(
        &self,
        mut stream: SecureStream,
        is_admitted: impl Fn() -> bool,
        answer_to: impl Fn(Request) -> Answering,
    ) -> Result<(), String>
    where
        Request: DeserializeOwned,
        Answer: Serialize + Sync,
        Answering: Future<Output = Answer>,
    {
        let mut request: Request = receive_in_time(&mut stream).await?;
        loop {
            let answer = answer_to(request).await;
            send(&mut stream, &answer).await?;
            let Ok(permit) = self.waiting.try_acquire() else { return Ok(()) };
            // Clients just close the connection when they are done.
            let Ok(next) = receive_in_time::<Request>(&mut stream).await else { return Ok(()) };
            drop(permit);
            if !is_admitted() {
                return Err("it is no longer a member".to_owned());
            }
            send(&mut stream, &Receipt).await?;
            request = next;
        }
    }
}

/// Sends a request on the idle stream if that still works, or else on a new one. Returns the stream that gets the answer.
async fn deliver(
    request: &(impl Serialize + Sync),
    idle: Option<SecureStream>,
    receipt_wait: Duration,
    open: impl Future<Output = Result<SecureStream, String>>,
) -> Result<SecureStream, String> {
    let on_new = send_first(open, request);
    let Some(idle) = idle else { return on_new.await };
    let mut on_idle = pin!(send_further(idle, request));
    match timeout(receipt_wait, &mut on_idle).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(_)) => on_new.await,
        // The machine may be dead, or only distant or busy.
        Err(_) => tokio::select! {
            Ok(stream) = on_idle => Ok(stream),
            result = on_new => result,
        },
    }
}

async fn send_first(
    open: impl Future<Output = Result<SecureStream, String>>,
    request: &(impl Serialize + Sync),
) -> Result<SecureStream, String> {
    let mut stream = open.await?;
    send(&mut stream, request).await?;
    Ok(stream)
}

async fn send_further(
    mut stream: SecureStream,
    request: &(impl Serialize + Sync),
) -> Result<SecureStream, String> {
    send(&mut stream, request).await?;
    receive::<Receipt>(&mut stream).await?;
    Ok(stream)
}

async fn send(stream: &mut SecureStream, message: &(impl Serialize + Sync)) -> Result<(), String> {
    match timeout(MESSAGE_TIMEOUT, write_message(stream, message, MESSAGE_BYTES_MAX)).await {
        Ok(sent) => sent.map_err(|error| error.to_string()),
        Err(_) => Err("the peer stopped receiving".to_owned()),
    }
}

async fn receive<M: DeserializeOwned>(stream: &mut SecureStream) -> Result<M, String> {
    read_message(stream, MESSAGE_BYTES_MAX).await.map_err(|error| error.to_string())
}

async fn receive_in_time<M: DeserializeOwned>(stream: &mut SecureStream) -> Result<M, String> {
    let message = timeout(MESSAGE_TIMEOUT, receive(stream)).await;
    message.unwrap_or_else(|_| Err("the peer stopped sending".to_owned()))
}
