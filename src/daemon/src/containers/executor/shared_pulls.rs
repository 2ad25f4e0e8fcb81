//! The image pulls in progress. Containers that wait for the same image share one pull.

use std::{collections::BTreeMap, sync::Mutex};

use fizz_io::lock;
use fizz_model::ImageId;
use fizz_node::Failure;
use futures_util::{
    FutureExt,
    future::{BoxFuture, Shared, WeakShared},
};

/// The pulls in progress. Only its waiters own a pull, so it is cancelled when the last of them is dropped.
#[derive(Default)]
pub(super) struct SharedPulls(Mutex<BTreeMap<PullKey, WeakShared<Pull>>>);

impl SharedPulls {
    /// Returns the pull in progress for this key, or a new one from `start_pull`.
    pub(super) fn join(&self, key: PullKey, start_pull: impl FnOnce() -> Pull) -> Shared<Pull> {
        let mut pulls = lock(&self.0);
        let in_progress =
            |shared: &WeakShared<Pull>| shared.upgrade().filter(|pull| pull.peek().is_none());
        pulls.retain(|_, pull| in_progress(pull).is_some());
        if let Some(pull) = pulls.get(&key).and_then(in_progress) {
            return pull;
        }
        let pull = start_pull().shared();
        pulls.extend(pull.downgrade().map(|weak| (key, weak)));
        pull
    }
}

/// An image's reference and, if set, its platform.
pub(super) type PullKey = (String, Option<String>);

/// A pull, which results in the image's id.
pub(super) type Pull = BoxFuture<'static, Result<ImageId, Failure>>;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_shared_pull_is_cancelled_with_its_last_waiter() {
        let pulls = SharedPulls::default();
        let key = || ("busybox".to_owned(), None);
        let (sender, mut receiver) = tokio::sync::oneshot::channel::<()>();
        let first_waiter = pulls.join(key(), move || {
            async move {
                let _sender = sender;
                std::future::pending().await
            }
            .boxed()
        });
        let second_waiter = pulls.join(key(), || panic!("the first pull is in progress"));
        drop(first_waiter);
        assert_eq!(receiver.try_recv(), Err(tokio::sync::oneshot::error::TryRecvError::Empty));
        drop(second_waiter);
        assert_eq!(receiver.try_recv(), Err(tokio::sync::oneshot::error::TryRecvError::Closed));
        let id = ImageId("sha256:1".into());
        let pulled_id = id.clone();
        let new_pull = pulls.join(key(), move || async move { Ok(pulled_id) }.boxed());
        assert_eq!(new_pull.await.unwrap(), id);
    }
}
