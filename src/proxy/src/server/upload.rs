//! The body of a request on its way to a backend. It reports its progress, as the response timeout counts from its last
//! part.

use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use bytes::Bytes;
use fizz_io::lock;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::Instant;

use super::{downstream::Downstream, error::Error};

/// The default is an empty body.
#[derive(Debug, Default)]
pub(super) struct Upload {
    stream: Option<(Incoming, Arc<Progress>)>,
    /// How many more bytes the route allows.
    bytes_left: u64,
}

#[derive(Debug)]
pub(super) struct Progress {
    downstream: Arc<Downstream>,
    phase: Mutex<(Phase, Instant)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The backend has to take the next part, or to respond.
    AwaitingBackend,
    AwaitingClient,
    /// The client has sent an invalid body, or has left.
    Failed,
    /// The body has exceeded the limit of its route.
    TooLarge,
}

impl Progress {
    /// The phase, and when it began.
    pub(super) fn phase(&self) -> (Phase, Instant) {
        *lock(&self.phase)
    }

    /// The error of the client because of which the upload has ended.
    pub(super) fn check(&self) -> Result<(), Error> {
        match self.phase().0 {
            Phase::AwaitingBackend | Phase::AwaitingClient => Ok(()),
            Phase::Failed => Err(Error::InvalidBody),
            Phase::TooLarge => Err(Error::BodyTooLarge),
        }
    }

    fn record(&self, next: Phase) {
        let mut phase = lock(&self.phase);
        // A poll that finds nothing again is no progress.
        if (phase.0, next) != (Phase::AwaitingClient, Phase::AwaitingClient) {
            *phase = (next, Instant::now());
            self.downstream.record_progress();
        }
    }
}

impl Upload {
    pub(super) fn new(body: Incoming, bytes_max: u64, downstream: &Arc<Downstream>) -> Self {
        if body.is_end_stream() {
            return Self::default();
        }
        let phase = Mutex::new((Phase::AwaitingBackend, Instant::now()));
        let progress = Arc::new(Progress { downstream: Arc::clone(downstream), phase });
        Self { stream: Some((body, progress)), bytes_left: bytes_max }
    }

    /// `None` for an empty body.
    pub(super) fn progress(&self) -> Option<Arc<Progress>> {
        self.stream.as_ref().map(|(_, progress)| Arc::clone(progress))
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        let Self { stream: Some((body, progress)), bytes_left } = &mut *self else {
            return Poll::Ready(None);
        };
        let frame = Pin::new(body).poll_frame(context).map_err(|_| Error::InvalidBody);
        if let Poll::Ready(Some(Ok(frame))) = &frame {
            let bytes = frame.data_ref().map_or(0, Bytes::len) as u64;
            let Some(rest) = bytes_left.checked_sub(bytes) else {
                progress.record(Phase::TooLarge);
                return Poll::Ready(Some(Err(Error::BodyTooLarge)));
            };
            *bytes_left = rest;
        }
        progress.record(match &frame {
            Poll::Pending => Phase::AwaitingClient,
            Poll::Ready(Some(Ok(_)) | None) => Phase::AwaitingBackend,
            Poll::Ready(Some(Err(_))) => Phase::Failed,
        });
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.stream.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.stream.as_ref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
    }
}
