//! Pauses and unpauses containers.

use containerd_client::{
    services::v1::{PauseTaskRequest, ResumeTaskRequest},
    types::v1::Status,
};

use super::{connect::Connection, errors::error_context, metadata};
use crate::{RuntimeError, freezer::with_retries};

pub(super) async fn set_paused(
    connection: &Connection,
    id: &str,
    is_paused: bool,
) -> Result<(), RuntimeError> {
    with_retries(|| try_set_paused(connection, id, is_paused)).await
}

async fn try_set_paused(
    connection: &Connection,
    id: &str,
    is_paused: bool,
) -> Result<(), RuntimeError> {
    let container_id = id.to_owned();
    let (verb, result) = if is_paused {
        ("pause", connection.call_with_long_timeout(PauseTaskRequest { container_id }).await)
    } else {
        ("unpause", connection.call_with_long_timeout(ResumeTaskRequest { container_id }).await)
    };
    let Err(error) = result else { return Ok(()) };
    // containerd refuses if there is nothing to do.
    let has_failed =
        metadata::task(connection, id).await?.is_some_and(|task| match task.status() {
            Status::Running => is_paused,
            Status::Paused => !is_paused,
            Status::Pausing => true,
            Status::Created | Status::Stopped | Status::Unknown => false,
        });
    if has_failed {
        return Err(connection.error(error, &error_context(verb, "container", id)));
    }
    Ok(())
}
