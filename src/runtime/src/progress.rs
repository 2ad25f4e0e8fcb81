//! Progress reports of image pulls, pushes and builds. They never block the operation.
//!
//! The container runtime reports each layer many times a second. Only a layer's latest report waits for the receiver. A
//! slow receiver misses intermediate reports, but not the last one.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use tokio::sync::mpsc::{Sender, error::TrySendError};

use crate::Progress;

/// The maximum number of lines that wait for the receiver; older ones are dropped.
const PENDING_LINES_MAX: usize = 1024;

/// The timeout for sending the remaining reports at the end of the operation.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The queue of reports for one receiver.
pub(super) struct Reporter {
    sender: Sender<Progress>,
    /// The latest report of each layer that was not sent yet.
    layers: BTreeMap<String, Progress>,
    /// The lines that were not sent yet.
    lines: VecDeque<Progress>,
}

impl Reporter {
    pub(super) fn new(sender: Sender<Progress>) -> Self {
        Self { sender, layers: BTreeMap::new(), lines: VecDeque::new() }
    }

    /// Queues a report, and sends as many as the channel has room for.
    pub(super) fn report(&mut self, step: Progress) {
        match &step.layer {
            Some(layer) => {
                self.layers.insert(layer.clone(), step);
            }
            None => {
                if self.lines.len() == PENDING_LINES_MAX {
                    self.lines.pop_front();
                }
                self.lines.push_back(step);
            }
        }
        while let Some(step) = self.next() {
            if let Err(TrySendError::Full(step)) = self.sender.try_send(step) {
                return self.put_back(step);
            }
        }
    }

    /// Queues a line that is about no layer.
    pub(super) fn line(&mut self, status: String) {
        self.report(Progress { layer: None, status, current_bytes: None, total_bytes: None });
    }

    /// Sends the remaining reports, with a timeout.
    pub(super) async fn finish(mut self) {
        let flushed = async {
            while let Some(step) = self.next() {
                if self.sender.send(step).await.is_err() {
                    return;
                }
            }
        };
        // If the receiver is too slow, the remaining reports are dropped.
        let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
    }

    fn next(&mut self) -> Option<Progress> {
        self.lines.pop_front().or_else(|| self.layers.pop_first().map(|(_, step)| step))
    }

    fn put_back(&mut self, step: Progress) {
        match &step.layer {
            Some(layer) => {
                self.layers.entry(layer.clone()).or_insert(step);
            }
            None => self.lines.push_front(step),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(layer: &str, status: &str) -> Progress {
        Progress {
            layer: (!layer.is_empty()).then(|| layer.to_owned()),
            status: status.to_owned(),
            current_bytes: None,
            total_bytes: None,
        }
    }

    #[tokio::test]
    async fn a_slow_receiver_misses_reports_but_not_the_last() {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        let mut reporter = Reporter::new(sender);
        for number in 0..1000 {
            reporter.report(step("a", &format!("Downloading {number}")));
            reporter.report(step("b", &format!("Downloading {number}")));
        }
        reporter.report(step("a", "Pull complete"));
        reporter.report(step("b", "Pull complete"));
        reporter.report(step("", "Status: done"));
        let (_, received) = tokio::join!(reporter.finish(), async {
            let mut received = Vec::new();
            while let Some(step) = receiver.recv().await {
                received.push((step.layer.unwrap_or_default(), step.status));
            }
            received
        });
        assert!(received.len() < 10, "{received:?}");
        for (layer, status) in
            [("a", "Pull complete"), ("b", "Pull complete"), ("", "Status: done")]
        {
            assert!(received.contains(&(layer.to_owned(), status.to_owned())), "{received:?}");
        }
    }

    #[tokio::test]
    async fn a_closed_receiver_blocks_nothing() {
        let (sender, receiver) = tokio::sync::mpsc::channel(1);
        drop(receiver);
        let mut reporter = Reporter::new(sender);
        reporter.report(step("a", "Downloading"));
        reporter.finish().await;
    }
}
