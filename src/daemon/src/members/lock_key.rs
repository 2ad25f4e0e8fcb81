//! Fetches the key that the cluster's secrets are locked with (`fizz secret lock`). It is on no disk, so a node that
//! starts asks the other members.

use std::{collections::BTreeSet, time::Duration};

use fizz_cluster::{gossip::Key, secrets::secrets_lock_records};
use fizz_model::{NodeId, SecretsLockId};
use fizz_node::Event;
use futures_util::{StreamExt, stream::FuturesUnordered};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tracing::debug;
use zeroize::Zeroizing;

use super::{
    cluster_admin::ClusterAdmin,
    peers::Peers,
    sync::{receive, send},
};
use crate::stream::{Purpose, SecureStream};

/// How long a member may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

/// The time between two rounds of requests.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// How many members are asked in one round.
const REQUESTS_PER_ROUND_MAX: usize = 8;

/// Requests the key of the lock with this id.
#[derive(Serialize, Deserialize)]
struct LockKeyRequest(u32);

/// The key, if the member has it.
#[derive(Serialize, Deserialize)]
struct LockKeyResponse(Option<[u8; 32]>);

impl Peers {
    /// Asks the other members for a lock's key, until this node has it or the lock was replaced. The key may also come
    /// from people who unlock the secrets on this node.
    pub(super) async fn fetch_lock_key(&self, lock: SecretsLockId) {
        let members = || {
            let view = self.admin.view();
            let lock_exists = secrets_lock_records(&view.state).any(|(other, _)| other == lock);
            (lock_exists && view.lock_keys.get(lock).is_none()).then(|| self.living_members())
        };
        let request = |node| self.admin.request_lock_key(node, lock);
        while let Some(key) = ask_members(members, request).await {
            self.node.send(Event::SecretsLockKeyReceived(lock, key)).await;
            sleep(RETRY_INTERVAL).await;
        }
    }
}

/// Asks members in rounds, and returns the first key received. A round does not wait for earlier requests, so a member
/// that hangs delays no other. `members` returns `None` once the key is no longer needed.
async fn ask_members<Response: Future<Output = Result<Key, String>>>(
    members: impl Fn() -> Option<Vec<NodeId>>,
    request: impl Fn(NodeId) -> Response,
) -> Option<Key> {
    let mut unasked = vec![];
    let mut pending = BTreeSet::new();
    let mut responses = FuturesUnordered::new();
    let mut rounds = interval(RETRY_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = rounds.tick() => {
                let members = members()?;
                if unasked.is_empty() {
                    unasked = members;
                }
                let round = unasked.split_off(unasked.len().saturating_sub(REQUESTS_PER_ROUND_MAX));
                for node in round.into_iter().filter(|node| pending.insert(*node)) {
                    let response = timeout(ANSWER_TIMEOUT, request(node));
                    responses.push(async move { (node, response.await) });
                }
            }
            Some((node, response)) = responses.next() => {
                pending.remove(&node);
                match response {
                    Ok(Ok(key)) => return Some(key),
                    Ok(Err(why)) => debug!(%node, why, "can't get the lock key from a node"),
                    Err(_) => debug!(%node, "a request for the lock key timed out"),
                }
            }
        }
    }
}

impl ClusterAdmin {
    /// Requests the key of a lock from another member.
    pub(super) async fn request_lock_key(
        &self,
        node: NodeId,
        lock: SecretsLockId,
    ) -> Result<Key, String> {
        let mut stream = self.open_stream(node, Purpose::LockKey).await?;
        send(&mut stream, &LockKeyRequest(lock.0)).await?;
        let LockKeyResponse(key) = receive(&mut stream).await?;
        key.map(Zeroizing::new).ok_or_else(|| "it does not have the key".to_owned())
    }
}

/// Serves a member that requests the key of a lock.
pub(super) async fn serve(peers: &Peers, mut stream: SecureStream) -> Result<(), String> {
    let LockKeyRequest(lock) = receive(&mut stream).await?;
    let view = peers.admin.view();
    send(&mut stream, &LockKeyResponse(view.lock_keys.get(SecretsLockId(lock)).map(|key| **key)))
        .await
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    /// The virtual time that it takes to get the key. Of `count` members, only `holder` answers, and it has the key after
    /// `delay`.
    async fn time_to_fetch(count: u128, holder: u128, delay: Duration) -> Duration {
        let started = Instant::now();
        let request = |node| async move {
            if node != NodeId(holder) {
                std::future::pending::<()>().await;
            }
            (started.elapsed() >= delay).then(|| Key::new([1; 32])).ok_or_else(String::new)
        };
        let key = ask_members(|| Some((0..count).map(NodeId).collect()), request).await;
        assert_eq!(key, Some(Key::new([1; 32])));
        started.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn members_that_hang_do_not_delay_the_key() {
        for holder in 0..3 {
            assert!(time_to_fetch(3, holder, Duration::ZERO).await < RETRY_INTERVAL);
            assert!(time_to_fetch(3, holder, RETRY_INTERVAL / 2).await < 2 * RETRY_INTERVAL);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn all_members_of_a_large_cluster_are_asked_in_turn() {
        for holder in 0..20 {
            assert!(time_to_fetch(20, holder, Duration::ZERO).await < 3 * RETRY_INTERVAL);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_requests_end_when_the_key_is_no_longer_needed() {
        let started = Instant::now();
        let members = || (started.elapsed() < RETRY_INTERVAL).then(|| vec![NodeId(1)]);
        assert_eq!(ask_members(members, |_| std::future::pending()).await, None);
        assert!(started.elapsed() < ANSWER_TIMEOUT);
    }
}
