//! Reads the counters and the access log of the running proxy.

use std::{io, path::PathBuf, time::Duration};

use fizz_subprocess::Channel;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio::time::sleep;

use super::{
    control::{LogPage, Request},
    limits::LOG_ENTRIES_MAX,
    report::{LogEntry, Stats},
};

/// How often a follower polls the log. With polling, the proxy needs no queue for followers.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(100);

/// A handle for queries. They fail with `NotFound` or `ConnectionRefused` while no proxy runs.
#[derive(Clone, Debug)]
pub struct Client {
    control: PathBuf,
}

impl Client {
    pub(super) fn new(control: PathBuf) -> Self {
        Self { control }
    }

    /// The proxy's counters.
    pub async fn stats(&self) -> io::Result<Stats> {
        Channel::connect(&self.control).await?.call(&Request::Stats).await
    }

    /// The last `tail` entries of the access log, and with `follow` the new ones, until this proxy process stops or is
    /// replaced. A slow reader loses entries, and never slows the proxy.
    pub async fn log(&self, tail: usize, follow: bool) -> io::Result<BoxStream<'static, LogEntry>> {
        let mut channel = Channel::connect(&self.control).await?;
        let first: LogPage = channel.call(&Request::Log { from: 0, count: tail }).await?;
        let past = stream::iter(first.entries);
        if !follow {
            return Ok(past.boxed());
        }
        let pages = stream::unfold((channel, first.next), |(mut channel, from)| async move {
            sleep(FOLLOW_INTERVAL).await;
            let request = Request::Log { from, count: LOG_ENTRIES_MAX };
            let page: LogPage = channel.call(&request).await.ok()?;
            Some((stream::iter(page.entries), (channel, page.next)))
        });
        Ok(past.chain(pages.flatten()).boxed())
    }
}
