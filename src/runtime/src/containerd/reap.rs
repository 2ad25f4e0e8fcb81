//! Reaps processes that have ended: deletes them from containerd.
//!
//! The first call that sees an ended process (containerd's "task") deletes it, because the container's log writer and
//! shim end only then. The exit status is stored with the container, so that it is known after a reboot, too.

use std::time::Duration;

use containerd_client::{
    services::v1::DeleteTaskRequest,
    types::v1::{Process, Status},
};

use super::{
    connect::Connection,
    errors::{CallError, ErrorContext, error_context},
    log,
    metadata::{self, ExitStatus},
    stats,
};
use crate::RuntimeError;

/// The timeout for the log's writer to write the last output.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// Deletes a process that has ended. If the container is locked, the call that holds the lock or a later one does it.
pub(super) async fn reap(connection: &Connection, id: &str) -> Result<(), RuntimeError> {
    let Some(_lock) = connection.try_lock_container(id) else { return Ok(()) };
    match metadata::task(connection, id).await? {
        Some(task) if task.status() == Status::Stopped => {
            delete_task(connection, &task, &error_context("clean up", "container", id)).await
        }
        Some(_) | None => Ok(()),
    }
}

/// Deletes a process, and stores its exit status if it has ended.
pub(super) async fn delete_task(
    connection: &Connection,
    task: &Process,
    context: &ErrorContext,
) -> Result<(), RuntimeError> {
    // In this response, `id` is the id of the container, and `container_id` is empty.
    let id = &task.id;
    if task.status() == Status::Stopped {
        let status = exit_status(connection, task).await;
        match metadata::record_exit(connection, id, status).await {
            // The container was removed, so its exit status is not needed.
            Ok(()) | Err(CallError::NotFound(_)) => {}
            Err(error) => return Err(connection.error(error, context)),
        }
    }
    match connection.call_with_long_timeout(DeleteTaskRequest { container_id: id.clone() }).await {
        Ok(_) | Err(CallError::NotFound(_)) => {}
        Err(error) => return Err(connection.error(error, context)),
    }
    let directory = connection.container_directory(id);
    let log_closed = async {
        while log::has_writer(&directory) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    // After the timeout, further output is lost.
    let _ = tokio::time::timeout(LOG_FLUSH_TIMEOUT, log_closed).await;
    Ok(())
}

/// The exit status of a process that has ended. containerd knows it until the process is deleted.
pub(super) async fn exit_status(connection: &Connection, task: &Process) -> ExitStatus {
    let oom_killed = stats::was_oom_killed(connection, &task.id).await;
    ExitStatus {
        code: i64::from(task.exit_status),
        oom_killed,
        at: metadata::wall_time(task.exited_at),
    }
}
