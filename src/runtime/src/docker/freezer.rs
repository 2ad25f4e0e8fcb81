//! Pauses and unpauses containers.

use super::{
    connect::{CHANGE_TIMEOUT, Engine},
    containers::observe,
    errors::error_context,
};
use crate::{RuntimeError, RuntimeState, freezer::with_retries};

pub(super) async fn set_paused(
    engine: &Engine,
    id: &str,
    is_paused: bool,
) -> Result<(), RuntimeError> {
    with_retries(|| try_set_paused(engine, id, is_paused)).await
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
