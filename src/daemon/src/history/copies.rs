//! Sends copies of this node's history to its *holders*: the first live nodes in an order that follows from its id.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use fizz_api::{COPIES_PATH, DaemonHandle, post_bytes_to_member};
use fizz_history::{CopyCursor, Kind};
use fizz_model::NodeId;
use fizz_node::{NOTIFICATIONS, NodeView};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};
use tracing::debug;

/// What the first and the second holder get.
const KINDS: [&[Kind]; 2] = [&[Kind::Audit, Kind::Exit, Kind::Event, Kind::Sample], &[Kind::Audit]];

/// The pause after a round is a multiple of its time, within limits. Each batch costs a handshake, so a busy node sends fewer
/// and larger ones.
const PAUSE_FACTOR: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);

const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) async fn run(backend: DaemonHandle) {
    let (mut written, mut cursors) = (backend.history.written(), BTreeMap::new());
    // Samples cause a round every ten seconds, which also repeats what has failed.
    while written.changed().await.is_ok() {
        let holders = holders(&backend.view.borrow().clone());
        let rounds = holders.into_iter().zip(KINDS).map(|(node, kinds)| {
            let (backend, cursor) = (&backend, cursors.remove(&node));
            async move {
                let cursor = send_all(backend, node, kinds, cursor).await;
                Some((
                    node,
                    cursor.inspect_err(|why| debug!(%node, why, "can't copy the history")).ok()?,
                ))
            }
        });
        let (rounds, start): (Vec<_>, _) = (rounds.collect(), Instant::now());
        cursors = join_all(rounds).await.into_iter().flatten().collect();
        sleep((PAUSE_FACTOR * start.elapsed()).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

fn holders(view: &NodeView) -> Vec<NodeId> {
    let mut peers = view.alive_peers();
    // The release that introduced notifications is the first with a history.
    peers.retain(|id| {
        view.state
            .nodes()
            .get(id)
            .is_some_and(|node| NOTIFICATIONS.encoding_version <= node.encoding_version_max())
    });
    let key = view.me.to_string();
    peers.sort_by_cached_key(|node| Reverse(fizz_scheduler::score(&key, *node)));
    peers
}

/// Sends batches until the holder has all entries, and returns its cursor then.
async fn send_all(
    backend: &DaemonHandle,
    node: NodeId,
    kinds: &'static [Kind],
    mut cursor: Option<CopyCursor>,
) -> Result<CopyCursor, String> {
    loop {
        let next = backend.history.next_copies(kinds, cursor.clone()).await;
        let Some((batch, after)) = next.map_err(|error| error.to_string())? else {
            return Ok(cursor.unwrap_or_default());
        };
        let request = async {
            post_bytes_to_member(backend.cluster.dial(node).await?, COPIES_PATH, batch).await
        };
        let reported =
            timeout(BATCH_TIMEOUT, request).await.map_err(|_| "no response".to_owned())??;
        // Only the first answer counts. A holder that drops entries for lack of space must not get them again and again.
        cursor = Some(if cursor.is_some() { after } else { reported });
    }
}
