//! Sends copies of this node's history to its *holders*: the first live nodes in an order that follows from its id.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use bytes::Bytes;
use fizz_api::{COPIES_PATH, Cluster, MemberConnection};
use fizz_history::{CopyCursor, History, Kind};
use fizz_model::NodeId;
use fizz_node::{NOTIFICATIONS, NodeView};
use futures_util::future::join_all;
use tokio::{
    sync::watch,
    time::{Instant, timeout},
};
use tracing::debug;

use crate::{cooldown::Cooldown, stream::IdlePool};

/// What the first and the second holder get.
const KINDS: [&[Kind]; 2] = [&[Kind::Audit, Kind::Exit, Kind::Event, Kind::Sample], &[Kind::Audit]];

/// The pause after a round is a multiple of its time, within limits. Each batch costs its holder a transaction, so a busy
/// node sends fewer and larger ones.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// How long samples wait for a round. A node at rest would otherwise make a handshake for each.
const SAMPLES_DELAY: Duration = Duration::from_secs(30);

/// The delay before a round that has failed is repeated.
const RETRY_DELAY: Duration = Duration::from_secs(10);

const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(
    history: History,
    views: watch::Receiver<Arc<NodeView>>,
    cluster: Arc<impl Cluster>,
) {
    let idle: IdlePool<NodeId, MemberConnection> = IdlePool::default();
    let send = |node, kinds, cursor| send_all(&history, &*cluster, &idle, node, kinds, cursor);
    tokio::select! {
        () = send_rounds(history.written_besides_samples(), views, |view| holders(view), send) => {}
        () = idle.close_expired() => {}
    }
}

/// Calls `send` after each write, and periodically. Each holder has its own rounds, so that one that hangs does not delay
/// the other.
async fn send_rounds<View, Sent: Future<Output = Result<CopyCursor, String>>>(
    written: watch::Receiver<()>,
    view: watch::Receiver<View>,
    holders: impl Fn(&View) -> Vec<NodeId>,
    send: impl Fn(NodeId, &'static [Kind], Option<CopyCursor>) -> Sent,
) {
    let holders = &holders;
    let send = &send;
    let rounds = KINDS.into_iter().enumerate().map(|(rank, kinds)| {
        let mut written = written.clone();
        let mut view = view.clone();
        async move {
            let holder = |view: &View| holders(view).get(rank).copied();
            let mut last = None;
            loop {
                let delay = if last.is_some() { SAMPLES_DELAY } else { RETRY_DELAY };
                if let Ok(Err(_)) = timeout(delay, written.changed()).await {
                    return;
                }
                // A holder that was unreachable may have lost entries, so its cursor is forgotten.
                let previous = last.take();
                let Some(node) = holder(&view.borrow()) else { continue };
                let cursor = previous.and_then(|(id, cursor)| (id == node).then_some(cursor));
                let is_replaced =
                    async { view.wait_for(|it| holder(it) != Some(node)).await.is_ok() };
                tokio::select! {
                    sent = then_pause(send(node, kinds, cursor)) => match sent {
                        Ok(cursor) => last = Some((node, cursor)),
                        Err(why) => debug!(%node, why, "can't copy the history"),
                    },
                    true = is_replaced => written.mark_changed(),
                }
            }
        }
    });
    join_all(rounds).await;
}

async fn then_pause<T>(round: impl Future<Output = T>) -> T {
    let start = Instant::now();
    let result = round.await;
    Cooldown::after_at_most(start, PAUSE_MAX).wait(PAUSE_MIN).await;
    result
}

fn holders(view: &NodeView) -> Vec<NodeId> {
    let mut peers = view.alive_peers();
    // The release that introduced notifications is the first with a history.
    peers.retain(|id| {
        view.state
            .nodes()
            .get(id)
            .is_some_and(|node| node.encoding_version_max() >= NOTIFICATIONS.encoding_version)
    });
    let key = view.me.to_string();
    peers.sort_by_cached_key(|node| Reverse(fizz_scheduler::score(&key, *node)));
    peers
}

/// Sends batches until the holder has all entries, and returns its cursor then.
async fn send_all(
    history: &History,
    cluster: &impl Cluster,
    idle: &IdlePool<NodeId, MemberConnection>,
    node: NodeId,
    kinds: &'static [Kind],
    mut cursor: Option<CopyCursor>,
) -> Result<CopyCursor, String> {
    loop {
        let next = history.next_copies(kinds, cursor.clone()).await;
        let Some((batch, after)) = next.map_err(|error| error.to_string())? else {
            return Ok(cursor.unwrap_or_default());
        };
        let request = send_batch(cluster, idle, node, Bytes::from(batch));
        let reported =
            timeout(BATCH_TIMEOUT, request).await.map_err(|_| "no response".to_owned())??;
        // Only the first answer counts. A holder that drops entries for lack of space must not get them again and again.
        cursor = Some(if cursor.is_some() { after } else { reported });
    }
}

/// Sends a batch on the connection of the previous one, or else on a new one. A batch that arrives twice is stored once.
async fn send_batch(
    cluster: &impl Cluster,
    idle: &IdlePool<NodeId, MemberConnection>,
    node: NodeId,
    batch: Bytes,
) -> Result<CopyCursor, String> {
    if let Some(mut connection) = idle.take(node)
        && let Ok(cursor) = connection.post_bytes::<CopyCursor>(COPIES_PATH, batch.clone()).await
    {
        idle.put(node, connection);
        return Ok(cursor);
    }
    let mut connection = MemberConnection::open(cluster.dial(node).await?).await?;
    let cursor = connection.post_bytes(COPIES_PATH, batch).await?;
    idle.put(node, connection);
    Ok(cursor)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::sleep;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// When each round starts, as milliseconds, node and number of kinds. The history is written every second. Node 1 is the
    /// first holder until `first_until`, and takes `first_takes` for a round. Node 2 answers at once.
    async fn rounds(first_takes: Duration, first_until: Duration) -> Vec<(u128, u128, usize)> {
        let written = watch::Sender::new(());
        let view = watch::Sender::new(vec![NodeId(1), NodeId(2)]);
        let start = Instant::now();
        let rounds = RefCell::new(vec![]);
        let send = |node: NodeId, kinds: &[Kind], _| {
            rounds.borrow_mut().push((start.elapsed().as_millis(), node.0, kinds.len()));
            async move {
                sleep(if node == NodeId(1) { first_takes } else { Duration::ZERO }).await;
                Ok(CopyCursor::new())
            }
        };
        let write = async {
            for _ in 0..4 {
                written.send_replace(());
                sleep(SECOND).await;
            }
        };
        let lose_first = async {
            sleep(first_until).await;
            view.send_replace(vec![NodeId(2)]);
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = send_rounds(written.subscribe(), view.subscribe(), Vec::clone, send) => unreachable!(),
            () = write => {}
            () = lose_first => {}
        }
        rounds.into_inner()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_holder_gets_fewer_rounds_and_does_not_delay_the_other() {
        let rounds = rounds(SECOND / 2, 60 * SECOND).await;
        let times =
            |node| rounds.iter().filter(|it| it.1 == node).map(|it| it.0).collect::<Vec<_>>();
        assert_eq!(times(1), [0, 2_500]);
        assert_eq!(times(2), [0, 1_000, 2_000, 3_000]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_holder_does_not_wait_for_the_round_of_the_old_one() {
        let rounds = rounds(BATCH_TIMEOUT, SECOND * 7 / 4).await;
        assert!(rounds.contains(&(1_750, 2, KINDS[0].len())), "{rounds:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn samples_and_failed_rounds_need_no_other_write() {
        let written = watch::Sender::new(());
        let view = watch::Sender::new(vec![NodeId(1)]);
        let start = Instant::now();
        let seconds = RefCell::new(vec![]);
        let send = |_, _, _| {
            seconds.borrow_mut().push(start.elapsed().as_secs());
            let fails = seconds.borrow().len() == 2;
            async move { if fails { Err(String::new()) } else { Ok(CopyCursor::new()) } }
        };
        let rounds = send_rounds(written.subscribe(), view.subscribe(), Vec::clone, send);
        timeout(90 * SECOND, rounds).await.unwrap_err();
        assert_eq!(seconds.into_inner(), [10, 40, 51, 81]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_holder_that_returns_is_asked_what_it_has() {
        let written = watch::Sender::new(());
        let view = watch::Sender::new(vec![]);
        let has_cursor = RefCell::new(vec![]);
        let send = |_, _, cursor: Option<CopyCursor>| {
            has_cursor.borrow_mut().push(cursor.is_some());
            async { Ok(CopyCursor::new()) }
        };
        let write = async {
            for is_alive in [true, true, false, true] {
                view.send_replace(Vec::from_iter(is_alive.then_some(NodeId(1))));
                written.send_replace(());
                sleep(SECOND).await;
            }
        };
        tokio::select! {
            () = send_rounds(written.subscribe(), view.subscribe(), Vec::clone, send) => unreachable!(),
            () = write => {}
        }
        assert_eq!(has_cursor.into_inner(), [false, true, false]);
    }
}
