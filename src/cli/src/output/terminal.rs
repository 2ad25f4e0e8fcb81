//! The user's terminal: its size and its modes, which are restored however the command ends.

use std::{
    io::{self, IsTerminal},
    os::fd::{AsFd, BorrowedFd},
    sync::{Mutex, Once, PoisonError},
};

use nix::{
    poll::{PollFd, PollFlags, poll},
    sys::termios::{LocalFlags, SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr},
};
use zeroize::Zeroizing;

use super::Output;
use crate::error::CliError;

/// The pause after which a paste counts as complete.
const PASTE_PAUSE_MS: u8 = 100;

/// The modes to restore. They are global, as the panic hook needs them:
/// the release build aborts on a panic, without running destructors.
static ORIGINAL_MODES: Mutex<Option<Termios>> = Mutex::new(None);
static PANIC_HOOK: Once = Once::new();

/// Whether standard input and standard output are both a terminal.
#[must_use]
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

/// The numbers of columns and rows of the terminal at standard output, if it is one.
#[must_use]
pub(crate) fn size() -> Option<(u16, u16)> {
    terminal_size(nix::libc::STDOUT_FILENO)
}

/// The number of rows of the terminal at standard error, if it is one.
#[must_use]
pub(crate) fn stderr_rows() -> Option<u16> {
    terminal_size(nix::libc::STDERR_FILENO).map(|(_, rows)| rows)
}

fn terminal_size(file: std::os::fd::RawFd) -> Option<(u16, u16)> {
    #[allow(
        clippy::undocumented_unsafe_blocks,
        reason = "the macro makes the unsafe function; its call below says why it is sound"
    )]
    mod ioctl {
        nix::ioctl_read_bad!(window_size, nix::libc::TIOCGWINSZ, nix::libc::winsize);
    }
    let mut size = nix::libc::winsize { ws_row: 0, ws_col: 0, ws_xpixel: 0, ws_ypixel: 0 };
    // SAFETY: TIOCGWINSZ writes one `winsize`, and `size` is one that outlives the call.
    unsafe { ioctl::window_size(file, &raw mut size) }.ok()?;
    (size.ws_col != 0 && size.ws_row != 0).then_some((size.ws_col, size.ws_row))
}

/// Asks for a secret at the terminal, without showing it while the user types.
pub(crate) async fn ask_secret(
    output: &Output,
    question: &str,
) -> Result<Zeroizing<String>, CliError> {
    let _hidden = TerminalModeGuard::hidden_input()?;
    output.note_bytes(question.as_bytes());
    let line = tokio::task::spawn_blocking(|| {
        let mut line = Zeroizing::new(String::new());
        io::stdin().read_line(&mut line).map(|_| line)
    });
    let line = tokio::select! {
        line = line => line.map_err(io::Error::other).flatten(),
        _ = tokio::signal::ctrl_c() => return Err(CliError::Interrupted),
    };
    let line = line.map_err(CliError::io("can't read from the terminal"))?;
    Ok(Zeroizing::new(line.trim_end_matches(['\n', '\r']).to_owned()))
}

/// Discards what was typed or pasted and not read yet, which the shell would get. Returns whether it had any text.
pub(crate) fn discard_pending_input() -> Result<bool, CliError> {
    // In raw mode an unfinished line can be read, too.
    let _raw = TerminalModeGuard::raw()?;
    Ok(discard_input(io::stdin().as_fd()))
}

/// Reads until the input pauses or ends. Returns whether it had more than white space and control characters.
fn discard_input(input: BorrowedFd<'_>) -> bool {
    let (mut buffer, mut has_text) = (Zeroizing::new([0; 1024]), false);
    while poll(&mut [PollFd::new(input, PollFlags::POLLIN)], PASTE_PAUSE_MS) == Ok(1)
        && let Ok(bytes @ 1..) = nix::unistd::read(input, buffer.as_mut_slice())
    {
        has_text |= buffer.iter().take(bytes).any(|byte| b' ' < *byte);
    }
    has_text
}

/// A guard for changed modes of the terminal. Dropping it restores the original modes.
#[derive(Debug)]
pub(crate) struct TerminalModeGuard(());

impl TerminalModeGuard {
    /// Sets raw mode, so that every key reaches the process in the container.
    pub(crate) fn raw() -> Result<Self, CliError> {
        Self::change(cfmakeraw)
    }

    /// Hides what the user types, except for the line break at the end.
    fn hidden_input() -> Result<Self, CliError> {
        Self::change(|modes| {
            modes.local_flags.remove(LocalFlags::ECHO);
            modes.local_flags.insert(LocalFlags::ECHONL);
        })
    }

    fn change(change: impl FnOnce(&mut Termios)) -> Result<Self, CliError> {
        PANIC_HOOK.call_once(|| {
            let previous_hook = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                restore();
                previous_hook(panic);
            }));
        });
        let failed =
            |error: nix::Error| CliError::io("can't change the terminal's modes")(error.into());
        let original = tcgetattr(io::stdin()).map_err(failed)?;
        let mut modes = original.clone();
        change(&mut modes);
        *ORIGINAL_MODES.lock().unwrap_or_else(PoisonError::into_inner) = Some(original);
        tcsetattr(io::stdin(), SetArg::TCSADRAIN, &modes).map_err(failed)?;
        Ok(Self(()))
    }
}

impl Drop for TerminalModeGuard {
    fn drop(&mut self) {
        restore();
    }
}

/// Restores the original modes, if they were changed.
fn restore() {
    let original = ORIGINAL_MODES.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(original) = original {
        // An error here cannot be reported.
        let _ = tcsetattr(io::stdin(), SetArg::TCSANOW, &original);
    }
}

#[cfg(test)]
mod tests {
    use std::{io::Write, os::unix::net::UnixStream};

    use super::*;

    #[test]
    fn pending_input_counts_only_if_it_has_text() {
        for (input, has_text) in [("", false), ("\r\n\u{4}", false), ("second line", true)] {
            let (mut keyboard, terminal) = UnixStream::pair().unwrap();
            keyboard.write_all(input.as_bytes()).unwrap();
            assert_eq!(discard_input(terminal.as_fd()), has_text, "{input:?}");
            assert!(!discard_input(terminal.as_fd()), "it was discarded");
        }
    }
}
