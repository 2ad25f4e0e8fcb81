//! The body of a request on its way to a backend. It reports its progress, as the response timeout counts from its last
//! part.

use std::{
    pin::Pin,
    sync::{Arc, Mutex},
    task::{Context, Poll},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use tokio::time::Instant;

use super::downstream::Downstream;
use crate::sync::lock;

/// The default is an empty body.
#[derive(Debug, Default)]
pub(super) struct Upload(Option<(Incoming, Arc<Progress>)>);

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
}

impl Progress {
    /// The phase, and when it began.
    pub(super) fn phase(&self) -> (Phase, Instant) {
        *lock(&self.phase)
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
    pub(super) fn new(body: Incoming, downstream: &Arc<Downstream>) -> Self {
        if body.is_end_stream() {
            return Self::default();
        }
        let phase = Mutex::new((Phase::AwaitingBackend, Instant::now()));
        Self(Some((body, Arc::new(Progress { downstream: Arc::clone(downstream), phase }))))
    }

    /// `None` for an empty body.
    pub(super) fn progress(&self) -> Option<Arc<Progress>> {
        self.0.as_ref().map(|(_, progress)| Arc::clone(progress))
    }
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Some((body, progress)) = &mut self.0 else { return Poll::Ready(None) };
        let frame = Pin::new(body).poll_frame(context);
        progress.record(match &frame {
            Poll::Pending => Phase::AwaitingClient,
            Poll::Ready(Some(Ok(_)) | None) => Phase::AwaitingBackend,
            Poll::Ready(Some(Err(_))) => Phase::Failed,
        });
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }

    fn size_hint(&self) -> SizeHint {
        self.0.as_ref().map_or(SizeHint::with_exact(0), |(body, _)| body.size_hint())
    }
}
