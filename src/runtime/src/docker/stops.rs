//! Tells a container that was stopped on request from one that has crashed.
//!
//! The description of a container does not say that, but the engine's recent events do. They are read over a new
//! connection. An engine that shuts down stops its containers in the same way, but accepts no connections by then, and
//! Docker has forgotten these events when it returns.

use std::{
    collections::BTreeMap,
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use fizz_model::{WallTime, url::percent_encode};
use futures_util::{StreamExt, TryStreamExt};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    Docker,
    connect::{Engine, QUERY_TIMEOUT},
    containers,
    errors::{CallError, error_context},
    http_client,
};
use crate::{RuntimeError, RuntimeId};

/// How long the event `stop` may be delayed after the end of the process, and how often it is looked for.
const EVENT_DELAY_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long before the end of a process its stop may have begun. Podman keeps all older events.
const STOP_TIME_MAX: Duration = Duration::from_secs(3_600);

/// The most chunks of events that are read. Docker keeps 256 events.
const CHUNKS_MAX: usize = 1024;

/// The number of `SIGKILL`. `docker kill` sends only that, and a stop sends the container's stop signal first.
const SIGKILL: &str = "9";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    action: String,
    #[serde(default)]
    actor: Actor,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Actor {
    #[serde(default)]
    attributes: BTreeMap<String, String>,
}

/// What the events say about the last run of a container.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastRun {
    /// Nobody has asked it to end.
    Undisturbed,
    /// It got a signal, which may be the beginning of a stop.
    Signalled,
    Stopped,
}

impl Docker {
    /// Whether the last run of a container has ended because somebody stopped it, as with `docker stop`.
    #[doc(hidden)]
    pub async fn was_stopped(
        &self,
        id: &RuntimeId,
        ended_at: WallTime,
    ) -> Result<bool, RuntimeError> {
        let engine = self.connection.engine().await?;
        let end = UNIX_EPOCH + Duration::from_millis(ended_at.0);
        let since = Duration::from_millis(ended_at.0).saturating_sub(STOP_TIME_MAX);
        let deadline =
            Instant::now() + EVENT_DELAY_MAX.saturating_sub(end.elapsed().unwrap_or_default());
        loop {
            let events = engine.with_timeout(QUERY_TIMEOUT, read_events(&engine, id, since)).await;
            let events = events.map_err(|error| {
                engine
                    .error(error, error_context("read the events of", "container", id.to_string()))
            })?;
            let run = last_run(&events);
            if run != LastRun::Signalled || Instant::now() > deadline {
                return Ok(run == LastRun::Stopped);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Whether somebody has tried in vain to start a container since its last run, as while Fizz was down.
    #[doc(hidden)]
    pub async fn has_failed_to_start(&self, id: &RuntimeId) -> Result<bool, RuntimeError> {
        let engine = self.connection.engine().await?;
        let container = containers::inspect(&engine, &id.0).await.map_err(|error| {
            engine.error(error, error_context("inspect", "container", id.to_string()))
        })?;
        Ok(container.state.and_then(|state| state.error).is_some_and(|error| !error.is_empty()))
    }
}

async fn read_events(
    engine: &Engine,
    id: &RuntimeId,
    since: Duration,
) -> Result<Vec<Event>, CallError> {
    let filters = json!({"container": [&*id.0], "event": ["start", "kill", "stop"]});
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let path = format!(
        "/v{}/events?since={}&until={}.{:09}&filters={}",
        engine.api,
        since.min(now).as_secs(),
        now.as_secs(),
        now.subsec_nanos(),
        percent_encode(filters.to_string()),
    );
    let stream = http_client::stream(&engine.socket, &path).await?;
    let chunks: Vec<Bytes> = stream.take(CHUNKS_MAX).try_collect().await?;
    let bytes = chunks.concat();
    Ok(serde_json::Deserializer::from_slice(&bytes).into_iter().map_while(Result::ok).collect())
}

fn last_run(events: &[Event]) -> LastRun {
    let mut run = LastRun::Undisturbed;
    for event in events {
        let signal = event.actor.attributes.get("signal");
        if event.action == "start" {
            run = LastRun::Undisturbed;
        } else if event.action == "stop" {
            run = LastRun::Stopped;
        } else if run == LastRun::Undisturbed && signal.is_some_and(|signal| signal != SIGKILL) {
            run = LastRun::Signalled;
        }
    }
    run
}

#[cfg(test)]
mod tests {
    use super::*;

    fn last_run_of(actions: &str) -> LastRun {
        let events = actions.split(' ').map(|word| {
            let (action, signal) = word.split_once('=').unzip();
            let attributes = signal.map(|signal| ("signal".to_owned(), signal.to_owned()));
            let actor = Actor { attributes: attributes.into_iter().collect() };
            Event { action: action.unwrap_or(word).to_owned(), actor }
        });
        last_run(&events.collect::<Vec<_>>())
    }

    #[test]
    fn only_a_stop_of_the_last_run_counts() {
        for (actions, expected) in [
            ("start die", LastRun::Undisturbed),
            ("start kill=9 die", LastRun::Undisturbed),
            ("start kill=15 die", LastRun::Signalled),
            ("start kill=15 die stop", LastRun::Stopped),
            ("kill=15 kill=9 stop die", LastRun::Stopped),
            ("start kill=15 die stop start die", LastRun::Undisturbed),
            ("start kill=15 die stop start", LastRun::Undisturbed),
        ] {
            assert_eq!(last_run_of(actions), expected, "{actions}");
        }
    }
}
