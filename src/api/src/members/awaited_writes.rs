//! Read-your-writes consistency between nodes: a request names writes to the replicated state, and is answered once
//! they have arrived.
//!
//! A forwarded request may arrive before the gossiped writes, and its response would then be stale. Likewise the
//! response to a forwarded change may arrive before the change's writes, and the client's next request would miss them.

use std::{sync::Arc, time::Duration};

use axum::http::{HeaderMap, HeaderValue};
use fizz_cluster::state::{Dot, VersionVector, WriterId};
use fizz_node::NodeView;
use fizz_wire as wire;
use tokio::{sync::watch, time::timeout};

/// How long a node waits for the writes before it answers without them. It is less than the timeout of a list request.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The headers of a request that waits for these writes, and for all earlier ones of their writers.
pub(crate) fn headers(writes: &VersionVector) -> HeaderMap {
    let entries = writes.iter().map(|dot| format!("{}:{}", dot.writer.0, dot.sequence));
    let mut headers = HeaderMap::new();
    if let Ok(value) = HeaderValue::try_from(entries.collect::<Vec<_>>().join(",")) {
        headers.insert(wire::header::AFTER, value);
    }
    headers
}

/// Headers that make the forwarding node hold a response back until it has received this node's writes so far.
pub(crate) fn headers_for_own_writes(view: &NodeView) -> HeaderMap {
    let writer = view.state.writer_id();
    headers(&view.state.version_vector().iter().filter(|dot| dot.writer == writer).collect())
}

/// Waits until this node has the writes that a request or a response names.
pub(crate) async fn wait(mut views: watch::Receiver<Arc<NodeView>>, headers: &HeaderMap) {
    let writes = parse(headers);
    let arrived =
        async { views.wait_for(|view| view.state.version_vector().covers(&writes)).await.is_ok() };
    // An answer from an older state is better than none.
    let _ = timeout(WAIT_MAX, arrived).await;
}

fn parse(headers: &HeaderMap) -> VersionVector {
    let text = headers.get(wire::header::AFTER).and_then(|value| value.to_str().ok());
    text.unwrap_or_default().split(',').filter_map(parse_dot).collect()
}

fn parse_dot(entry: &str) -> Option<Dot> {
    let (writer, sequence) = entry.split_once(':')?;
    Some(Dot { writer: WriterId(writer.parse().ok()?), sequence: sequence.parse().ok()? })
}

#[cfg(test)]
mod tests {
    use fizz_cluster::state::{Change, ClusterState, NodeRecord};
    use fizz_model::{NodeId, NodeState, WallTime};
    use fizz_node::Node;
    use tokio::time::Instant;

    use super::*;

    /// A node's view before and after a write of another member.
    fn views_around_a_write() -> (Arc<NodeView>, Arc<NodeView>) {
        let record =
            NodeRecord::without_machine_facts("a".parse().unwrap(), NodeState::Alive, WallTime(0));
        let before = Node::new(NodeId(1), record.clone(), ClusterState::new(WriterId(1)), 1).view();
        let mut state = ClusterState::new(WriterId(2));
        assert!(
            !state
                .write_change(Change::Node(NodeId(2), Some(Arc::new(record))), WallTime(1))
                .is_empty()
        );
        let mut after = before.clone();
        after.state = Arc::new(state);
        (Arc::new(before), Arc::new(after))
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_answered_once_its_writes_have_arrived() {
        let (before, after) = views_around_a_write();
        let headers = headers(after.state.version_vector());
        let (sender, views) = watch::channel(before);
        let started = Instant::now();
        let delay = Duration::from_secs(1);
        let gossip = async {
            tokio::time::sleep(delay).await;
            sender.send_replace(after);
        };
        let answered = async {
            wait(views, &headers).await;
            started.elapsed()
        };
        assert_eq!(tokio::join!(gossip, answered).1, delay);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_is_answered_without_writes_that_never_arrive() {
        let (before, after) = views_around_a_write();
        let (_sender, views) = watch::channel(before);
        let started = Instant::now();
        wait(views, &headers(after.state.version_vector())).await;
        assert_eq!(started.elapsed(), WAIT_MAX);
    }

    #[test]
    fn a_response_names_the_writes_of_its_node() {
        let (_, after) = views_around_a_write();
        assert_eq!(parse(&headers_for_own_writes(&after)), *after.state.version_vector());
    }

    #[test]
    fn a_member_reads_the_writes_that_a_request_names() {
        let dots = [(1, 7), (u64::MAX, 1)]
            .map(|(writer, sequence)| Dot { writer: WriterId(writer), sequence });
        for writes in [VersionVector::default(), dots.into_iter().collect()] {
            assert_eq!(parse(&headers(&writes)), writes);
        }
        assert_eq!(parse(&HeaderMap::new()), VersionVector::default());
    }
}
