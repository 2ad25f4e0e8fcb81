//! Stores when images were last pulled on this node, through the API or for a container. Pull policies such as `daily`
//! need these times. Of the runtimes, only Docker has them, and only for images that have a name.

use std::sync::Arc;

use fizz_api as api;
use fizz_model::WallTime;
use futures_util::future::BoxFuture;
use tracing::warn;

use crate::{
    clock::Clock,
    store::{Store, StoreError},
    tasks,
};

/// The times of pulls, stored on disk.
pub struct PullTimes {
    store: Arc<Store>,
    clock: Clock,
}

impl PullTimes {
    /// The times in this store.
    #[must_use]
    pub fn new(store: Arc<Store>, clock: Clock) -> Self {
        Self { store, clock }
    }

    /// The names by which images were pulled.
    pub(crate) async fn images(&self) -> Vec<String> {
        self.with_store(Store::pulled_images).await.unwrap_or_default()
    }

    /// Forgets an image that was removed.
    pub(crate) async fn forget(&self, image: &str) {
        let image = image.to_owned();
        self.with_store(move |store| store.forget_pull(&image)).await;
    }

    /// Runs an operation of the store on a thread for blocking work. Returns `None` if it fails: an image without a
    /// known time is pulled again.
    async fn with_store<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
    ) -> Option<T> {
        let store = Arc::clone(&self.store);
        let result =
            tasks::blocking(move || operation(&store).map_err(|error| error.to_string())).await;
        let result = result.map_err(|error| error.to_string()).flatten();
        result.inspect_err(|error| warn!(error, "can't access the image pull times")).ok()
    }
}

impl api::PullTimes for PullTimes {
    fn record_pull<'a>(&'a self, image: &'a str) -> BoxFuture<'a, ()> {
        let image = image.to_owned();
        let now = self.clock.now().wall;
        Box::pin(async move {
            self.with_store(move |store| store.record_pull(&image, now)).await;
        })
    }

    fn last_pull<'a>(&'a self, image: &'a str) -> BoxFuture<'a, Option<WallTime>> {
        let image = image.to_owned();
        Box::pin(async move {
            let time = self.with_store(move |store| store.last_pull(&image)).await?;
            time.filter(|time| !time.is_far_ahead_of(self.clock.now().wall))
        })
    }
}
