//! Tells a container that was stopped on request from one that has crashed.
//!
//! The description of a container does not say that, but the engine's recent events do. They are read over a new
//! connection. An engine that shuts down stops its containers in the same way, but accepts no connections by then, and
//! Docker has forgotten these events when it returns. A Docker that starts stops the containers that its previous process has
//! left, as after a crash. It remembers these events, so they are told apart by their time.
//!
//! A stop that is taken for a crash restarts a database while a backup tool copies its files. So a request that fails is
//! repeated, and given up only if the engine answers others but refuses this one, or keeps failing it.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, UNIX_EPOCH},
};

use bytes::Bytes;
use fizz_model::{WallTime, url::percent_encode};
use futures_util::{StreamExt, TryStreamExt};
use hyper::{HeaderMap, header::DATE};
use jiff::fmt::rfc2822::DateTimeParser;
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::{
    Docker,
    connect::{Engine, QUERY_TIMEOUT},
    containers,
    errors::{CallError, error_context},
    flavour::Flavour,
    http_client,
    timestamps::parse_wall_time,
};
use crate::{RuntimeError, RuntimeId};

/// How long the event `stop` may be delayed after the end of the process, and how often it is looked for.
const EVENT_DELAY_MAX: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How long, and how often, a request for the events is repeated while the engine answers others.
const RETRY_TIME_MAX: Duration = Duration::from_secs(120);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The timeout of the only attempt that is made after an earlier request was given up.
const SINGLE_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// The HTTP statuses by which an engine, or a proxy in front of it, says that it will never serve a request.
const REFUSALS: [u16; 6] = [400, 401, 403, 404, 405, 501];

/// How long before the end of a process its stop may have begun. Podman keeps all older events.
const STOP_TIME_MAX: Duration = Duration::from_secs(3_600);

/// The most chunks of events that are read. Docker keeps 256 events.
const CHUNKS_MAX: usize = 1024;

/// The network of `network_mode: bridge`.
const DEFAULT_NETWORK: &str = "bridge";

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
    /// Whether the last run of a container has ended because somebody stopped it, as with `docker stop`. An error if
    /// the engine does not answer, and `None` if it does not provide its recent events.
    #[doc(hidden)]
    pub async fn was_stopped(
        &self,
        id: &RuntimeId,
        ended_at: WallTime,
    ) -> Result<Option<bool>, RuntimeError> {
        let engine = self.connection.engine().await?;
        let end = UNIX_EPOCH + Duration::from_millis(ended_at.0);
        let since = Duration::from_millis(ended_at.0).saturating_sub(STOP_TIME_MAX);
        let deadline =
            Instant::now() + EVENT_DELAY_MAX.saturating_sub(end.elapsed().unwrap_or_default());
        let are_unreadable = &self.connection.are_events_unreadable;
        loop {
            let events = read_with_retries(
                are_unreadable,
                || read_events(&engine, id, since),
                || ping(&engine),
            )
            .await;
            let events = events.map_err(|error| {
                engine
                    .error(error, error_context("read the events of", "container", id.to_string()))
            })?;
            let Some(events) = events else { return Ok(None) };
            match last_run(&events) {
                LastRun::Stopped => {
                    let ready_at = ready_at(&engine).await?;
                    return Ok(Some(ready_at.is_none_or(|ready_at| ended_at > ready_at)));
                }
                LastRun::Signalled if Instant::now() <= deadline => sleep(POLL_INTERVAL).await,
                LastRun::Signalled | LastRun::Undisturbed => return Ok(Some(false)),
            }
        }
    }

    /// Whether somebody has tried in vain to start a container since its last run, as while Fizz was down.
    #[doc(hidden)]
    pub async fn has_failed_to_start(&self, id: &RuntimeId) -> Result<bool, RuntimeError> {
        let engine = self.connection.engine().await?;
        let inspected = containers::inspect_if_exists(&engine, &id.0).await?;
        let state = inspected.and_then(|container| container.state);
        Ok(state.and_then(|state| state.error).is_some_and(|error| !error.is_empty()))
    }
}

/// A time before which Docker has accepted no request, if it is known. Unless it keeps the containers of its previous process,
/// it creates its default network again once it has stopped them.
async fn ready_at(engine: &Engine) -> Result<Option<WallTime>, RuntimeError> {
    if engine.flavour != Flavour::Docker {
        return Ok(None);
    }
    let inspection = engine.client.inspect_network(DEFAULT_NETWORK, None);
    let created = match engine.with_timeout(QUERY_TIMEOUT, inspection).await {
        Ok(network) => network.created.as_deref().and_then(parse_wall_time),
        Err(error @ CallError::Unavailable(_)) => {
            return Err(engine.error(error, error_context("inspect", "network", DEFAULT_NETWORK)));
        }
        // Docker may run without this network, and a proxy may hide it.
        Err(_) => None,
    };
    // The clock may have been set back since.
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    Ok(created.filter(|created| Duration::from_millis(created.0) <= now))
}

/// Repeats `read` until it succeeds, or the engine does not answer `ping` either. Returns `None` if it gives up.
async fn read_with_retries<Read, Ping>(
    are_unreadable: &AtomicBool,
    read: impl Fn() -> Read,
    ping: impl Fn() -> Ping,
) -> Result<Option<Vec<Event>>, CallError>
where
    Read: Future<Output = Result<Vec<Event>, CallError>>,
    Ping: Future<Output = Result<(), CallError>>,
{
    let deadline = Instant::now() + RETRY_TIME_MAX;
    loop {
        let was_given_up = are_unreadable.load(Ordering::Relaxed);
        let limit = if was_given_up { SINGLE_ATTEMPT_TIMEOUT } else { QUERY_TIMEOUT };
        let error = match timeout(limit, read()).await {
            Ok(Ok(events)) => {
                are_unreadable.store(false, Ordering::Relaxed);
                return Ok(Some(events));
            }
            Ok(Err(error)) => error,
            Err(_) => CallError::Unavailable(format!("no response in {} s", limit.as_secs())),
        };
        if let Err(outage @ CallError::Unavailable(_)) = ping().await {
            return Err(outage);
        }
        let is_refused = error.status().is_some_and(|status| REFUSALS.contains(&status));
        if was_given_up || is_refused || Instant::now() >= deadline {
            if !are_unreadable.swap(true, Ordering::Relaxed) {
                warn!(
                    why = error.message(),
                    "can't read the engine's recent events, so a container that exits as it would after `docker stop` \
                     is not restarted; allow `GET /events` on the engine's socket"
                );
            }
            return Ok(None);
        }
        sleep(RETRY_INTERVAL).await;
    }
}

async fn ping(engine: &Engine) -> Result<(), CallError> {
    engine.with_timeout(QUERY_TIMEOUT, http_client::ping(&engine.socket)).await.map(drop)
}

async fn read_events(
    engine: &Engine,
    id: &RuntimeId,
    since: Duration,
) -> Result<Vec<Event>, CallError> {
    let filters = json!({"container": [&*id.0], "event": ["start", "kill", "stop"]});
    let own_time = UNIX_EPOCH.elapsed().unwrap_or_default();
    let now = time_of_engine(own_time, &http_client::ping(&engine.socket).await?);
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
    let events = serde_json::Deserializer::from_slice(&bytes).into_iter::<Event>();
    // The limit may have cut the last event in two.
    let is_cut = |event: &serde_json::Result<Event>| {
        chunks.len() == CHUNKS_MAX && event.as_ref().is_err_and(serde_json::Error::is_eof)
    };
    let events: serde_json::Result<Vec<Event>> = events.take_while(|it| !is_cut(it)).collect();
    events.map_err(|error| CallError::failed(format!("invalid response: {error}")))
}

/// The present time on the clock that has stamped the engine's events. The engine waits for an end in its future, and
/// leaves out the newest events for one in its past. Its header `Date` has only whole seconds, so `own_time` is preferred
/// if the two agree.
fn time_of_engine(own_time: Duration, headers: &HeaderMap) -> Duration {
    let date = headers.get(DATE).and_then(|date| date.to_str().ok());
    let date = date.and_then(|date| DateTimeParser::new().parse_timestamp(date).ok());
    let Some(second) = date.and_then(|date| u64::try_from(date.as_second()).ok()) else {
        return own_time;
    };
    if own_time.as_secs().abs_diff(second) <= 1 {
        own_time
    } else {
        Duration::from_secs(second + 1)
    }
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
    use std::future::{pending, ready};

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

    /// The number of events, and the seconds until that is known, if requests fail with this status for some seconds.
    async fn read_from_failing_engine(
        are_unreadable: &AtomicBool,
        status: u16,
        seconds: u64,
    ) -> (Option<usize>, u64) {
        let start = Instant::now();
        let read = || {
            ready(if start.elapsed().as_secs() < seconds {
                Err(CallError::Failed { status, message: String::new() })
            } else {
                Ok(vec![Event { action: "stop".to_owned(), actor: Actor::default() }])
            })
        };
        let events = read_with_retries(are_unreadable, read, || ready(Ok(()))).await.unwrap();
        (events.map(|events| events.len()), start.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_failing_request_is_repeated_but_does_not_delay_every_restart() {
        let are_unreadable = AtomicBool::new(false);
        assert_eq!(read_from_failing_engine(&are_unreadable, 500, 5).await, (Some(1), 5));
        assert_eq!(read_from_failing_engine(&are_unreadable, 500, 999).await, (None, 120));
        assert_eq!(read_from_failing_engine(&are_unreadable, 500, 999).await, (None, 0));
        // A success brings the retries back.
        assert_eq!(read_from_failing_engine(&are_unreadable, 500, 0).await, (Some(1), 0));
        assert_eq!(read_from_failing_engine(&are_unreadable, 500, 5).await, (Some(1), 5));
        assert_eq!(read_from_failing_engine(&are_unreadable, 403, 999).await, (None, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn an_engine_that_does_not_answer_is_an_error() {
        let are_unreadable = AtomicBool::new(false);
        let ping = || ready(Err(CallError::Unavailable(String::new())));
        assert!(read_with_retries(&are_unreadable, pending, ping).await.is_err());
        assert!(!are_unreadable.load(Ordering::Relaxed));
    }

    #[test]
    fn events_are_read_until_the_present_of_the_engine() {
        let date = HeaderMap::from_iter([(DATE, "Thu, 01 Jan 1970 00:01:40 GMT".parse().unwrap())]);
        for (own_millis, headers, expected) in [
            (100_250, &date, 100_250),
            (99_999, &date, 99_999),
            (5_000, &date, 101_000),
            (900_000, &date, 101_000),
            (900_000, &HeaderMap::new(), 900_000),
        ] {
            let time = time_of_engine(Duration::from_millis(own_millis), headers);
            assert_eq!(time, Duration::from_millis(expected), "{own_millis}");
        }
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
