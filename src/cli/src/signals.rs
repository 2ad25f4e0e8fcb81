//! The signals that end a command.

#[cfg(unix)]
use tokio::signal::unix::{Signal, SignalKind, signal};
#[cfg(windows)]
use tokio::signal::windows::{CtrlBreak, CtrlC, CtrlClose, ctrl_break, ctrl_c, ctrl_close};

use crate::error::{CliError, EXIT_INTERRUPTED};

/// The listeners for an interruption, a request to terminate, and the loss of the terminal.
#[cfg(unix)]
pub(crate) struct ShutdownSignals(Signal, Signal, Signal);
#[cfg(windows)]
pub(crate) struct ShutdownSignals(CtrlC, CtrlBreak, CtrlClose);

impl ShutdownSignals {
    /// Listens for the signals from now on, in place of their default action.
    pub(crate) fn new() -> Result<Self, CliError> {
        Self::listen().map_err(CliError::io("can't listen for signals"))
    }

    #[cfg(unix)]
    fn listen() -> std::io::Result<Self> {
        let interrupt = signal(SignalKind::interrupt());
        let terminate = signal(SignalKind::terminate());
        let hang_up = signal(SignalKind::hangup());
        Ok(Self(interrupt?, terminate?, hang_up?))
    }

    #[cfg(windows)]
    fn listen() -> std::io::Result<Self> {
        let interrupt = ctrl_c();
        let terminate = ctrl_break();
        let hang_up = ctrl_close();
        Ok(Self(interrupt?, terminate?, hang_up?))
    }

    /// Waits for the next signal, and returns the exit status of a command that it ends.
    pub(crate) async fn next(&mut self) -> u8 {
        let Self(interrupt, terminate, hang_up) = self;
        tokio::select! {
            _ = interrupt.recv() => EXIT_INTERRUPTED,
            _ = terminate.recv() => 143,
            _ = hang_up.recv() => 129,
        }
    }
}
