//! The user's terminal: its size and its modes, which are restored however the command ends.

#[cfg_attr(unix, path = "unix.rs")]
#[cfg_attr(windows, path = "windows.rs")]
mod system;

use std::{
    io::{self, IsTerminal},
    sync::{Mutex, Once},
    time::Duration,
};

use fizz_io::lock;
use terminal_size::{Height, Width, terminal_size_of};
use zeroize::Zeroizing;

use super::Output;
use crate::error::CliError;
use system::Modes;
pub(crate) use system::{Resizes, enable_escape_sequences};

/// The pause after which a paste counts as complete.
const PASTE_PAUSE: Duration = Duration::from_millis(100);

/// The modes to restore. They are global, as the panic hook needs them:
/// the release build aborts on a panic, without running destructors.
static ORIGINAL_MODES: Mutex<Option<Modes>> = Mutex::new(None);
static PANIC_HOOK: Once = Once::new();

/// Whether standard input and standard output are both a terminal.
#[must_use]
pub(crate) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stdout().is_terminal()
}

/// The numbers of columns and rows of the terminal at standard output, if it is one.
#[must_use]
pub(crate) fn size() -> Option<(u16, u16)> {
    terminal_size_of(io::stdout()).map(|(Width(columns), Height(rows))| (columns, rows))
}

/// The number of rows of the terminal at standard error, if it is one.
#[must_use]
pub(crate) fn stderr_rows() -> Option<u16> {
    terminal_size_of(io::stderr()).map(|(_, Height(rows))| rows)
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
    if cfg!(windows) {
        // The console has not shown the line break either.
        output.note("");
    }
    let line = line.map_err(CliError::io("can't read from the terminal"))?;
    Ok(Zeroizing::new(line.trim_end_matches(['\n', '\r']).to_owned()))
}

/// Discards what was typed or pasted and not read yet, which the shell would get. Returns whether it had any text.
pub(crate) fn discard_pending_input() -> Result<bool, CliError> {
    // In raw mode an unfinished line can be read, too.
    let _raw = TerminalModeGuard::raw()?;
    Ok(system::discard_pending_input(PASTE_PAUSE))
}

/// A guard for changed modes of the terminal. Dropping it restores the original modes.
#[derive(Debug)]
pub(crate) struct TerminalModeGuard(());

impl TerminalModeGuard {
    /// Sets raw mode, so that every key reaches the process in the container.
    pub(crate) fn raw() -> Result<Self, CliError> {
        Self::change(system::make_raw)
    }

    /// Hides what the user types, except for the line break at the end.
    fn hidden_input() -> Result<Self, CliError> {
        Self::change(system::hide_input)
    }

    fn change(change: impl FnOnce(&mut Modes)) -> Result<Self, CliError> {
        PANIC_HOOK.call_once(|| {
            let previous_hook = std::panic::take_hook();
            std::panic::set_hook(Box::new(move |panic| {
                restore();
                previous_hook(panic);
            }));
        });
        let failed = || CliError::io("can't change the terminal's modes");
        let mut modes = system::modes().map_err(failed())?;
        *lock(&ORIGINAL_MODES) = Some(modes.clone());
        change(&mut modes);
        system::set_modes(&modes).map_err(failed())?;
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
    let original = lock(&ORIGINAL_MODES).take();
    if let Some(original) = original {
        // An error here cannot be reported.
        drop(system::set_modes(&original));
    }
}
