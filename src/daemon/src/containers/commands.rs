//! Runs commands in containers, and returns their status and output: for hooks and health checks.

use fizz_model::RuntimeId;
use fizz_runtime::{ExecRequest, ExecSession, Reply, Runtime, RuntimeError, Session};
use futures_util::StreamExt;

/// Only the first bytes of an output are kept.
const OUTPUT_BYTES_MAX: usize = 4096;

/// The status and output of a command that has ended.
#[derive(Debug)]
pub(crate) struct CommandOutput {
    /// The exit status; `None` if the runtime does not know it.
    pub(crate) status: Option<i64>,
    /// The first [`OUTPUT_BYTES_MAX`] of its standard output and standard error.
    pub(crate) output: String,
}

/// Runs a command, and waits for its end.
pub(crate) async fn run(
    runtime: &dyn Runtime,
    container: &RuntimeId,
    request: ExecRequest,
) -> Result<CommandOutput, RuntimeError> {
    let ExecSession { session, exit_code, kill: _ } = runtime.exec(container, request).await?;
    collect_output(session, exit_code).await
}

/// Waits for the end of a running command, and collects its output.
pub(crate) async fn collect_output(
    session: Session,
    exit_code: Reply<'static, Option<i64>>,
) -> Result<CommandOutput, RuntimeError> {
    // `_input` is held until the end: some engines end the output when the standard input is closed.
    let Session { output: mut stream, input: _input } = session;
    let mut collected = vec![];
    while let Some(chunk) = stream.next().await {
        let chunk = chunk?.bytes;
        let free_bytes = OUTPUT_BYTES_MAX - collected.len();
        collected.extend_from_slice(chunk.get(..free_bytes).unwrap_or(&chunk));
    }
    let status = exit_code.await?;
    Ok(CommandOutput { status, output: String::from_utf8_lossy(&collected).into_owned() })
}

/// Truncates a text to [`OUTPUT_BYTES_MAX`], between two characters.
pub(crate) fn truncate_output(mut text: String) -> String {
    let mut end = text.len().min(OUTPUT_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text.truncate(end);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_truncated_between_characters() {
        assert_eq!(truncate_output("ä".repeat(4096)).len(), 4096);
        assert_eq!(truncate_output(format!("x{}", "ä".repeat(4096))).len(), 4095);
    }
}
