//! Reads the log lines of a container.

use std::{io, sync::Arc};

use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};

use super::{
    connect::Connection,
    errors::{error_context, unsupported},
    log::{EntryReader, lines},
    metadata,
    reap::reap,
};
use crate::{LogLine, LogsRequest, RuntimeError, RuntimeId};

pub(super) fn logs(
    connection: Arc<Connection>,
    id: RuntimeId,
    request: LogsRequest,
) -> BoxStream<'static, Result<LogLine, RuntimeError>> {
    let context = error_context("read logs of", "container", &*id.0);
    let to_runtime_error = {
        let context = context.clone();
        move |error: io::Error| context.failed(error)
    };
    let opened = async move {
        let (_, metadata) = metadata::must_find(&connection, &id.0, "read logs of").await?;
        if !metadata.log.is_kept {
            let instead = "use a `logging.driver` other than `none`";
            return Err(unsupported(format!("logs of container {id}"), instead));
        }
        let is_running = metadata::pid(&connection, &id.0).await?.is_some();
        if !is_running {
            reap(&connection, &id.0).await?;
        }
        let entries = EntryReader::open(connection, &id.0, request.follow, is_running).await;
        let entries = entries.map_err(|error| context.failed(error))?;
        Ok(lines(entries, request))
    };
    stream::once(opened)
        .flat_map(move |opened: Result<_, RuntimeError>| match opened {
            Ok(lines) => {
                let to_runtime_error = to_runtime_error.clone();
                lines.map(move |line| line.map_err(&to_runtime_error)).boxed()
            }
            Err(error) => stream::iter([Err(error)]).boxed(),
        })
        .boxed()
}
