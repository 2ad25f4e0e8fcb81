//! Where the API gets the snapshots of the node's state.

use std::sync::Arc;

use fizz_node::NodeView;
use tokio::sync::watch;

/// The snapshots of the node's state. Cheap to clone.
#[derive(Clone)]
pub struct ViewSource {
    views: watch::Receiver<Arc<NodeView>>,
    catch_up: Option<Arc<dyn Fn() + Send + Sync>>,
}

impl ViewSource {
    /// The views of a channel that always has the latest one.
    #[must_use]
    pub fn new(views: watch::Receiver<Arc<NodeView>>) -> Self {
        Self { views, catch_up: None }
    }

    /// The views of a channel that may lag, as it follows another one. `catch_up` sends it the latest view. It is called
    /// before each read, so that a handler sees the writes that it has just made.
    #[must_use]
    pub fn lagging(
        views: watch::Receiver<Arc<NodeView>>,
        catch_up: impl Fn() + Send + Sync + 'static,
    ) -> Self {
        Self { views, catch_up: Some(Arc::new(catch_up)) }
    }

    /// The latest view.
    #[must_use]
    pub fn latest(&self) -> Arc<NodeView> {
        Arc::clone(&self.up_to_date().borrow())
    }

    /// The latest view, and those that follow.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<Arc<NodeView>> {
        self.up_to_date().clone()
    }

    fn up_to_date(&self) -> &watch::Receiver<Arc<NodeView>> {
        if let Some(catch_up) = &self.catch_up {
            catch_up();
        }
        &self.views
    }
}
