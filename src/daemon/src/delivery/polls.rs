//! Asks the servers of repositories for their commits: every minute, and at once after a webhook.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use fizz_cluster::state::{Change, PollRecord};
use fizz_io::lock;
use fizz_model::git::{GitRef, GitUrl};
use fizz_node::{
    NodeView,
    sources::{SourceRequest, followers, next_failure},
};
use futures_util::{FutureExt, StreamExt, stream};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::Delivery;
use crate::duty::Duty;

const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The shortest time between two polls that webhooks cause.
const PUSH_INTERVAL: Duration = Duration::from_secs(1);

const POLLS_MAX: usize = 8;

/// The commit of each reference of a repository, by its full name.
pub(super) struct References(pub(super) BTreeMap<String, String>);

impl References {
    /// The name and the commit of the one that a source follows.
    pub(super) fn select(&self, reference: &GitRef) -> Option<(&String, &String)> {
        self.0.get_key_value(reference.select(self.0.keys().map(String::as_str))?)
    }

    /// The names of those that point to a commit.
    pub(super) fn names_of(&self, commit: &str) -> impl Iterator<Item = &String> {
        self.0.iter().filter(move |(_, other)| *other == commit).map(|(name, _)| name)
    }
}

/// The duty to poll the repositories that are this node's turn.
pub(crate) struct Polls(pub(crate) Arc<Delivery>);

impl Duty for Polls {
    /// A repository, and the number of failures that have made it this node's turn.
    type Item = (GitUrl, u32);

    const DEBOUNCE: Duration = Duration::from_secs(1);

    fn list(&self, view: &NodeView) -> Option<Vec<Self::Item>> {
        let active = view
            .state
            .repositories()
            .iter()
            .filter(|(url, _)| followers(&view.state, url).any(|(_, it)| !it.is_paused));
        let own = active.filter_map(|(url, _)| {
            let failure = view.state.polls().get(url).and_then(|poll| poll.failure.as_ref());
            view.has_delivery_turn(url.as_str(), failure)
                .then(|| (url.clone(), failure.map_or(0, |it| it.count)))
        });
        Some(own.collect())
    }

    fn may_start(_: &Self::Item, running: &[Self::Item]) -> bool {
        running.len() < POLLS_MAX
    }

    async fn run(&self, (url, _): &Self::Item, unlisted: &CancellationToken) -> Option<Duration> {
        let failure =
            self.0.node.view().state.polls().get(url).and_then(|poll| poll.failure.clone());
        if let Some(failure) = failure {
            let pause = Duration::from_millis(failure.retry_at.0.saturating_sub(self.0.now().0));
            unlisted.run_until_cancelled(sleep(pause.min(POLL_INTERVAL))).await?;
        }
        let start = Instant::now();
        // The record has the result.
        drop(self.0.poll(url).await);
        Some(POLL_INTERVAL.saturating_sub(start.elapsed()))
    }
}

impl Delivery {
    /// Lists the references of a repository, and records the commits that its projects follow.
    pub(super) async fn poll(&self, url: &GitUrl) -> Result<References, String> {
        let list =
            async { self.git(url)?.references(url).await.map_err(|error| error.to_string()) };
        let result = list
            .await
            .map(References)
            .map_err(|why| format!("can't read {url}: {why}{}", advice(&why)));
        // This comes first, as previews may end by these records once the poll no longer fails.
        if let Ok(references) = &result {
            self.record_branches(url, references).await;
        }
        let view = self.node.view();
        let before =
            view.state.polls().get(url).map(|it| PollRecord::clone(it)).unwrap_or_default();
        let after = match &result {
            Ok(references) => {
                let followed =
                    followers(&view.state, url).filter_map(|(_, source)| source.git.as_ref());
                let heads = followed.map(|(_, it)| {
                    (it.clone(), references.select(it).map(|(_, commit)| commit.clone()))
                });
                PollRecord { heads: heads.collect(), failure: None }
            }
            Err(why) => PollRecord {
                failure: Some(next_failure(before.failure.as_ref(), why, self.now())),
                ..before.clone()
            },
        };
        if after != before {
            self.write(Change::Poll(url.clone(), Some(Arc::new(after)))).await;
        }
        result
    }

    /// Records the branches for the projects that have previews.
    async fn record_branches(&self, url: &GitUrl, references: &References) {
        let view = self.node.view();
        let parents = followers(&view.state, url).filter(|(_, it)| it.preview_settings().is_some());
        for parent in parents.map(|(parent, _)| parent.clone()).collect::<Vec<_>>() {
            self.send(parent, SourceRequest::Branches(references.0.clone())).await;
        }
    }

    /// Has this node poll a repository soon.
    pub(super) fn note_push(&self, url: GitUrl) {
        lock(&self.pushed.0).insert(url);
        self.pushed.1.notify_one();
    }

    /// Polls the repositories whose webhooks arrive at this node.
    pub(crate) async fn poll_after_pushes(self: Arc<Self>) {
        loop {
            self.pushed.1.notified().await;
            let urls = std::mem::take(&mut *lock(&self.pushed.0));
            let polls: Vec<_> = urls.iter().map(|url| self.poll(url).map(drop).boxed()).collect();
            let polls = stream::iter(polls).buffer_unordered(POLLS_MAX).count().boxed();
            tokio::join!(polls, sleep(PUSH_INTERVAL));
        }
    }
}

/// What to do about a common failure. Git has no codes for its errors.
fn advice(error: &str) -> &'static str {
    if error.contains("could not read Username") || error.contains("Authentication failed") {
        "; add the source again with a `--token-file` that may read the repository"
    } else if error.contains("certificate") {
        "; add a private CA to the system certificates of each node"
    } else {
        ""
    }
}
