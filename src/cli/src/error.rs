//! The errors of commands, which are those of the client library, and their exit statuses.

pub(super) use fizz_client::Error as CliError;

/// The exit status of a command that has done only a part of its work, such as on the nodes that it has reached.
pub(super) const EXIT_INCOMPLETE: u8 = 3;

/// The exit status of a command that the user interrupted: 128 plus the number of SIGINT.
pub(super) const EXIT_INTERRUPTED: u8 = 130;

/// The exit status of a command that writes to a closed pipe: 128 plus the number of SIGPIPE.
const EXIT_BROKEN_PIPE: u8 = 141;

/// The command's exit status, the same as that of `docker compose`.
#[must_use]
pub(super) fn exit_status(error: &CliError) -> u8 {
    silent_status(error).unwrap_or(1)
}

/// The message for standard error, if there is one.
#[must_use]
pub(super) fn message(error: &CliError) -> Option<String> {
    silent_status(error).is_none().then(|| error.to_string())
}

/// The exit status of an error that ends the command without a message.
fn silent_status(error: &CliError) -> Option<u8> {
    match error {
        CliError::Exit(status) => Some(*status),
        CliError::Interrupted => Some(EXIT_INTERRUPTED),
        CliError::BrokenPipe => Some(EXIT_BROKEN_PIPE),
        CliError::Usage(_)
        | CliError::Refused(_)
        | CliError::Daemon { .. }
        | CliError::Compose(_)
        | CliError::NoComposeFile(_)
        | CliError::Io { .. }
        | CliError::Failed(_) => None,
    }
}

/// The exit status of a process as a shell sees it: eight bits.
#[must_use]
pub(super) fn shell_status(exit_code: i64) -> u8 {
    u8::try_from(exit_code).unwrap_or(if exit_code == 0 { 0 } else { 255 })
}

/// The result of a command that exits with the status of a process.
pub(super) fn exit_with(exit_code: i64) -> Result<(), CliError> {
    if exit_code == 0 { Ok(()) } else { Err(CliError::Exit(shell_status(exit_code))) }
}

/// The result of a command that prints until a signal ends it. Ctrl-C is its regular end.
pub(super) fn end_by_signal(status: u8) -> Result<(), CliError> {
    if status == EXIT_INTERRUPTED { Ok(()) } else { Err(CliError::Exit(status)) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_exit_code_beyond_eight_bits_is_still_a_failure() {
        assert_eq!(shell_status(0), 0);
        assert_eq!(shell_status(137), 137);
        assert_eq!(shell_status(256), 255);
        assert_eq!(shell_status(-1), 255);
    }
}
