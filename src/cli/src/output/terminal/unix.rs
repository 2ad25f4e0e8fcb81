//! The terminal on Unix (termios(3)).

use std::{
    io,
    os::fd::{AsFd, BorrowedFd},
    time::Duration,
};

use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::termios::{LocalFlags, SetArg, tcgetattr, tcsetattr},
};
use tokio::signal::unix::{Signal, SignalKind, signal};
use zeroize::Zeroizing;

pub(super) use nix::sys::termios::{Termios as Modes, cfmakeraw as make_raw};

pub(super) fn modes() -> io::Result<Modes> {
    Ok(tcgetattr(io::stdin())?)
}

pub(super) fn set_modes(modes: &Modes) -> io::Result<()> {
    Ok(tcsetattr(io::stdin(), SetArg::TCSANOW, modes)?)
}

pub(super) fn hide_input(modes: &mut Modes) {
    modes.local_flags.remove(LocalFlags::ECHO);
    modes.local_flags.insert(LocalFlags::ECHONL);
}

/// Makes the terminal interpret escape sequences, which it always does here.
pub(crate) fn enable_escape_sequences() {}

/// The changes of the terminal's size.
pub(crate) struct Resizes(Signal);

impl Resizes {
    pub(crate) fn new() -> io::Result<Self> {
        signal(SignalKind::window_change()).map(Self)
    }

    pub(crate) async fn next(&mut self) {
        self.0.recv().await;
    }
}

pub(super) fn discard_pending_input(pause: Duration) -> bool {
    discard_input(io::stdin().as_fd(), pause)
}

/// Reads until the input pauses or ends. Returns whether it had more than white space and control characters.
fn discard_input(input: BorrowedFd<'_>, pause: Duration) -> bool {
    let pause = PollTimeout::try_from(pause).unwrap_or(PollTimeout::ZERO);
    let mut buffer = Zeroizing::new([0; 1024]);
    let mut has_text = false;
    while poll(&mut [PollFd::new(input, PollFlags::POLLIN)], pause) == Ok(1)
        && let Ok(bytes @ 1..) = nix::unistd::read(input, buffer.as_mut_slice())
    {
        has_text |= buffer.iter().take(bytes).any(|byte| *byte > b' ');
    }
    has_text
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
            assert_eq!(discard_input(terminal.as_fd(), Duration::ZERO), has_text, "{input:?}");
            assert!(!discard_input(terminal.as_fd(), Duration::ZERO), "it was discarded");
        }
    }
}
