//! Attaches the terminal or the pipes of a command to a process in a container, for `exec`, `run` and `attach`.

use std::{pin::pin, time::Duration};

use fizz_client::{Frame, Session, SessionWriter};
use tokio::{
    io::{AsyncReadExt, Stdin},
    time::timeout,
};

use crate::{
    error::CliError,
    output::{
        Output,
        terminal::{self, Resizes, TerminalModeGuard},
    },
    signals::ShutdownSignals,
};

/// The size of the buffer for standard input.
const STDIN_BUFFER_BYTES: usize = 16 << 10;

/// Docker's detach keys: Ctrl-P, Ctrl-Q. The Docker engine itself detaches from the process when it receives them,
/// without telling its client.
const DETACH_KEYS: [u8; 2] = [0x10, 0x11];

/// How long the daemon may take to end the session after the [`DETACH_KEYS`].
const DETACH_TIMEOUT: Duration = Duration::from_secs(5);

/// Which streams of this command are attached to the process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AttachedStreams {
    /// Whether the process has a terminal.
    pub(crate) tty: bool,
    /// Whether the process gets the standard input of this command.
    pub(crate) stdin: bool,
}

/// How a session ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SessionEnd {
    /// The process exited with this status.
    Exited(i64),
    /// This command received a signal that ends it with this exit status. The process may still run.
    Signalled(u8),
    /// The user pressed the [`DETACH_KEYS`]. The process still runs.
    Detached,
}

/// Copies input and output until the process ends, the user detaches, or a signal ends the command.
pub(crate) async fn run_session(
    session: Session,
    streams: AttachedStreams,
    output: &Output,
) -> Result<SessionEnd, CliError> {
    let raw_mode =
        (streams.tty && streams.stdin && terminal::is_interactive()).then(TerminalModeGuard::raw);
    let raw_mode = raw_mode.transpose()?;
    let end = copy_streams(session, streams, output).await;
    drop(raw_mode);
    end
}

async fn copy_streams(
    mut session: Session,
    streams: AttachedStreams,
    output: &Output,
) -> Result<SessionEnd, CliError> {
    let Some(writer) = session.take_writer() else { return Ok(SessionEnd::Signalled(1)) };
    let resizes = Resizes::new().map_err(CliError::io("can't watch the terminal"))?;
    let mut shutdown = ShutdownSignals::new()?;
    // Input and output are copied at the same time, as a process may read no more input until its output is read.
    let mut input = pin!(send_input(writer, streams, resizes));
    loop {
        tokio::select! {
            frame = session.next() => match frame? {
                Some(Frame::Stdout(bytes)) => output.bytes(&bytes)?,
                Some(Frame::Stderr(bytes)) => output.note_bytes(&bytes),
                Some(Frame::Exit(status)) => return Ok(SessionEnd::Exited(status)),
                Some(Frame::Error(text)) => return Err(CliError::Failed(text)),
                None => return Err(CliError::Failed(
                    "the daemon closed the session before the process exited; check the daemon's log".into(),
                )),
            },
            writer = &mut input => return detach(session, writer).await,
            status = shutdown.next() => return Ok(SessionEnd::Signalled(status)),
        }
    }
}

/// Asks the daemon to end the session without a hang-up, and waits until it has. If the connection were closed at once,
/// the daemon might notice that before it reads the request.
async fn detach(mut session: Session, mut writer: SessionWriter) -> Result<SessionEnd, CliError> {
    let request = async {
        writer.detach().await?;
        loop {
            match session.next().await {
                Ok(Some(Frame::Stdout(_) | Frame::Stderr(_))) => {}
                Ok(Some(Frame::Exit(status))) => return Ok(SessionEnd::Exited(status)),
                // The daemon may close the connection within a frame, and release 0.6 answers with an error.
                Ok(Some(Frame::Error(_)) | None) | Err(_) => return Ok(SessionEnd::Detached),
            }
        }
    };
    timeout(DETACH_TIMEOUT, request).await.unwrap_or_else(|_| {
        Err(CliError::Failed(
            "the daemon did not confirm the detach, so the process may get a hang-up; check it with `fizz top`".into(),
        ))
    })
}

/// Sends standard input and the terminal's size to the process, until the user detaches. Errors are ignored, as the
/// process may have ended already, and its status is about to arrive.
async fn send_input(
    mut writer: SessionWriter,
    streams: AttachedStreams,
    mut resizes: Resizes,
) -> SessionWriter {
    let mut stdin = streams.stdin.then(tokio::io::stdin);
    let mut bytes = vec![0; STDIN_BUFFER_BYTES];
    let mut last_key = 0;
    if streams.tty {
        drop(send_terminal_size(&mut writer).await);
    }
    loop {
        tokio::select! {
            read = read_stdin(&mut stdin, &mut bytes) => match read {
                Ok(0) | Err(_) => {
                    stdin = None;
                    drop(writer.close_stdin().await);
                }
                Ok(length) => {
                    let bytes = bytes.get(..length).unwrap_or_default();
                    if streams.tty && is_detach_sequence(&mut last_key, bytes) {
                        return writer;
                    }
                    drop(writer.send_stdin(bytes).await);
                }
            },
            () = resizes.next(), if streams.tty => drop(send_terminal_size(&mut writer).await),
        }
    }
}

/// Whether the [`DETACH_KEYS`] are among these keys. `last_key` is the key before them, and is updated.
fn is_detach_sequence(last_key: &mut u8, keys: &[u8]) -> bool {
    keys.iter().any(|&key| [std::mem::replace(last_key, key), key] == DETACH_KEYS)
}

async fn read_stdin(stdin: &mut Option<Stdin>, bytes: &mut [u8]) -> std::io::Result<usize> {
    match stdin {
        Some(stdin) => stdin.read(bytes).await,
        None => std::future::pending().await,
    }
}

async fn send_terminal_size(writer: &mut SessionWriter) -> Result<(), CliError> {
    match terminal::size() {
        Some((columns, rows)) => writer.resize(columns, rows).await,
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_detach_keys_must_follow_each_other_but_may_arrive_separately() {
        let detaches = |reads: &[&[u8]]| {
            let mut last_key = 0;
            reads.iter().any(|keys| is_detach_sequence(&mut last_key, keys))
        };
        assert!(detaches(&[b"ls\x10\x11"]));
        assert!(detaches(&[b"\x10", b"\x11"]));
        assert!(detaches(&[b"\x10\x10\x11"]));
        assert!(!detaches(&[b"\x10", b"x\x11", b"\x11\x10"]));
    }
}
