//! How the daemon's components reach the node, which the event loop owns.

use std::sync::Arc;

use fizz_api::PendingRequest;
use fizz_node::{Event, NodeView, Refusal, Request, Response};
use tokio::sync::{mpsc, oneshot, watch};

/// The node's views and queues. Cheap to clone.
#[derive(Clone)]
pub(crate) struct NodeHandle {
    pub(crate) views: watch::Receiver<Arc<NodeView>>,
    pub(crate) requests: mpsc::Sender<PendingRequest>,
    pub(crate) events: mpsc::Sender<Event>,
}

impl NodeHandle {
    /// The latest view.
    pub(crate) fn view(&self) -> Arc<NodeView> {
        Arc::clone(&self.views.borrow())
    }

    /// Sends a request, and waits for the response.
    pub(crate) async fn request(&self, request: Request) -> Result<Response, Refusal> {
        let stopping = || Refusal::Conflict("the daemon is stopping".to_owned());
        let (reply, answer) = oneshot::channel();
        self.requests.send(PendingRequest { request, reply }).await.map_err(|_| stopping())?;
        answer.await.map_err(|_| stopping())?
    }

    /// Sends an event. It is dropped if the node has stopped.
    pub(crate) async fn send(&self, event: Event) {
        drop(self.events.send(event).await);
    }
}
