//! Read-your-writes consistency between members: a request names writes, and is answered once they have arrived.
//!
//! A request by stream may overtake gossip. The member would then describe a state that the client knows to be over.

use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue};
use tokio::time::timeout;

use super::{app::App, wire};
use crate::state::{Dot, VersionVector, WriterId};

/// How long a member waits for the writes before it answers without them. It is less than a list may take.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The headers of a request that waits for these writes, and for all earlier ones of their writers.
pub(super) fn headers(writes: &VersionVector) -> HeaderMap {
    let entries = writes.iter().map(|dot| format!("{}:{}", dot.writer.0, dot.sequence));
    let mut headers = HeaderMap::new();
    if let Ok(value) = HeaderValue::try_from(entries.collect::<Vec<_>>().join(",")) {
        headers.insert(wire::header::AFTER, value);
    }
    headers
}

/// Waits until this node has the writes that a request names.
pub(super) async fn wait(app: &App, headers: &HeaderMap) {
    let (writes, mut views) = (parse(headers), app.backend.view.clone());
    let arrived =
        async { views.wait_for(|view| view.state.version_vector().covers(&writes)).await.is_ok() };
    // An answer from an older state is better than none.
    let _ = timeout(WAIT_MAX, arrived).await;
}

fn parse(headers: &HeaderMap) -> VersionVector {
    let text = headers.get(wire::header::AFTER).and_then(|value| value.to_str().ok());
    let dot = |entry: &str| {
        let (writer, sequence) = entry.split_once(':')?;
        Some(Dot { writer: WriterId(writer.parse().ok()?), sequence: sequence.parse().ok()? })
    };
    text.unwrap_or_default().split(',').filter_map(dot).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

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
