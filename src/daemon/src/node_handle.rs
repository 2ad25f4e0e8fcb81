//! How the daemon's components reach the node, which the event loop owns.

use std::{collections::BTreeMap, sync::Arc};

use fizz_api::PendingRequest;
use fizz_model::{ContainerId, ServiceKey};
use fizz_node::{Event, NodeView, Refusal, Request, Response, RuntimeRequest};
use tokio::sync::{mpsc, oneshot, watch};

/// The result of [`fizz_node::Node::missing_replicas`].
pub(crate) type MissingReplicas = BTreeMap<ServiceKey, Arc<str>>;

/// A container, and what a program has asked of the runtime for it.
pub(crate) type ContainerRequest = (ContainerId, RuntimeRequest);

/// The node's views and queues. Cheap to clone.
#[derive(Clone)]
pub(crate) struct NodeHandle {
    pub(crate) views: watch::Receiver<Arc<NodeView>>,
    pub(crate) missing_replicas: watch::Receiver<MissingReplicas>,
    pub(crate) requests: mpsc::Sender<PendingRequest>,
    pub(crate) events: mpsc::Sender<Event>,
    /// The node gets these before any event that is sent after them.
    pub(crate) runtime_requests: mpsc::Sender<ContainerRequest>,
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
