//! The terminal on Windows: the console and its modes (`SetConsoleMode`).

use std::{io, time::Duration};

use crossterm_winapi::{Console, ConsoleMode, Handle, InputRecord};
use terminal_size::terminal_size;
use tokio::time::sleep;

const PROCESSED_INPUT: u32 = 0x1;
const LINE_INPUT: u32 = 0x2;
const ECHO_INPUT: u32 = 0x4;
const VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
const VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;

/// How often the size is checked. The console reports a change only to a program that reads its events.
const RESIZE_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Clone, Debug)]
pub(super) struct Modes(u32);

pub(super) fn modes() -> io::Result<Modes> {
    ConsoleMode::from(Handle::current_in_handle()?).mode().map(Modes)
}

pub(super) fn set_modes(modes: &Modes) -> io::Result<()> {
    ConsoleMode::from(Handle::current_in_handle()?).set_mode(modes.0)
}

pub(super) fn make_raw(modes: &mut Modes) {
    modes.0 = (modes.0 & !(PROCESSED_INPUT | LINE_INPUT | ECHO_INPUT)) | VIRTUAL_TERMINAL_INPUT;
}

pub(super) fn hide_input(modes: &mut Modes) {
    modes.0 &= !ECHO_INPUT;
}

/// Makes the console interpret escape sequences. Without a console there is nothing to do.
pub(crate) fn enable_escape_sequences() {
    if let Ok(console) = Handle::current_out_handle().map(ConsoleMode::from) {
        drop(console.mode().and_then(|mode| console.set_mode(mode | VIRTUAL_TERMINAL_PROCESSING)));
    }
}

/// The changes of the terminal's size.
pub(crate) struct Resizes(Option<(terminal_size::Width, terminal_size::Height)>);

impl Resizes {
    pub(crate) fn new() -> io::Result<Self> {
        Ok(Self(terminal_size()))
    }

    pub(crate) async fn next(&mut self) {
        while self.0 == terminal_size() {
            sleep(RESIZE_INTERVAL).await;
        }
        self.0 = terminal_size();
    }
}

/// Reads until the input pauses. Returns whether it had more than white space and control characters.
pub(super) fn discard_pending_input(pause: Duration) -> bool {
    let Ok(console) = Handle::current_in_handle().map(Console::from) else { return false };
    let mut has_text = false;
    loop {
        std::thread::sleep(pause);
        match console.read_console_input() {
            Ok(records) if !records.is_empty() => has_text |= records.iter().any(is_text),
            Ok(_) | Err(_) => return has_text,
        }
    }
}

fn is_text(record: &InputRecord) -> bool {
    matches!(record, InputRecord::KeyEvent(key) if key.key_down && key.u_char > u16::from(b' '))
}
