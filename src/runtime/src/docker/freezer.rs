//! Pauses and unpauses containers.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{
    connect::{CHANGE_TIMEOUT, Engine, QUERY_TIMEOUT},
    containers::{inspect, observe},
    errors::{CallError, error_context},
    flavour::Flavour,
};
use crate::{RuntimeError, RuntimeState, freezer::with_retries};

/// How long a pause waits for commands to start, and how often it looks.
const START_TIME_MAX: Duration = Duration::from_secs(10);
const START_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) async fn set_paused(
    engine: &Engine,
    id: &str,
    is_paused: bool,
) -> Result<(), RuntimeError> {
    if is_paused && engine.flavour == Flavour::Docker {
        let waited = await_started_commands(engine, id).await;
        waited.map_err(|error| engine.error(error, error_context("pause", "container", id)))?;
    }
    with_retries(|| try_set_paused(engine, id, is_paused)).await
}

/// Waits until Docker starts no command in a container, including those of other clients and those that take unusually long.
async fn await_started_commands(engine: &Engine, id: &str) -> Result<(), CallError> {
    let deadline = Instant::now() + START_TIME_MAX;
    let commands = match inspect(engine, id).await {
        Err(error) if error.is_missing() => return Ok(()),
        inspected => inspected?.exec_ids.unwrap_or_default(),
    };
    for command in commands {
        loop {
            match engine.with_timeout(QUERY_TIMEOUT, engine.client.inspect_exec(&command)).await {
                Ok(state) if state.running == Some(true) && state.pid.unwrap_or(0) == 0 => {}
                Err(error @ CallError::Unavailable(_)) => return Err(error),
                Ok(_) | Err(CallError::Failed { .. }) => break,
            }
            if Instant::now() > deadline {
                return Err(CallError::failed("a command is still being started in it"));
            }
            sleep(START_POLL_INTERVAL).await;
        }
    }
    Ok(())
}

async fn try_set_paused(engine: &Engine, id: &str, is_paused: bool) -> Result<(), RuntimeError> {
    let (verb, result) = if is_paused {
        ("pause", engine.with_timeout(CHANGE_TIMEOUT, engine.client.pause_container(id)).await)
    } else {
        ("unpause", engine.with_timeout(CHANGE_TIMEOUT, engine.client.unpause_container(id)).await)
    };
    let Err(error) = result else { return Ok(()) };
    // The engines refuse if there is nothing to do, each with another status.
    match observe(engine, id).await?.map(|container| container.state) {
        Some(RuntimeState::Running { paused, .. }) if paused != is_paused => {
            Err(engine.error(error, error_context(verb, "container", id)))
        }
        Some(_) | None => Ok(()),
    }
}
