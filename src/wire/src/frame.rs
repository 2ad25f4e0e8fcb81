//! The frames of an upgraded connection (`Upgrade: fizz-session`), for exec and attach. A frame consists of its kind
//! (one byte), the length of its payload (four bytes, big endian), and the payload of at most [`BYTES_MAX`] bytes.

/// Client to daemon: bytes for standard input.
pub const STDIN: u8 = 0;
/// Daemon to client: bytes of standard output.
pub const STDOUT: u8 = 1;
/// Daemon to client: bytes of standard error.
pub const STDERR: u8 = 2;
/// Client to daemon: the terminal's new columns and rows, two big-endian `u16`.
pub const RESIZE: u8 = 3;
/// Client to daemon: standard input has ended. The payload is empty.
pub const STDIN_END: u8 = 4;
/// Daemon to client: the process has ended. The payload is its exit code as a big-endian `i64`. This is the last frame.
pub const EXIT: u8 = 5;
/// Daemon to client: the session has failed. The payload is a [`super::Problem`] as JSON. This is the last frame.
pub const ERROR: u8 = 6;
/// Client to daemon: end the session without hanging up the command's terminal. The payload is empty. The daemon then
/// closes the connection. Release 0.6, which never hangs up, sends [`ERROR`] first.
pub const DETACH: u8 = 7;
/// The maximum size of a payload.
pub const BYTES_MAX: usize = 64 << 10;
/// The value of the `Upgrade` header.
pub const PROTOCOL: &str = "fizz-session";
