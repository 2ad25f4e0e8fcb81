//! Connections to a daemon on this machine, by its Unix socket.

use std::{io, path::Path};

use tokio::io::{AsyncRead, AsyncWrite};

use crate::error::Error;

/// A byte stream to a daemon.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(crate) async fn connect_socket(socket: &Path) -> Result<Box<dyn Stream>, Error> {
    #[cfg(unix)]
    let stream = tokio::net::UnixStream::connect(socket).await;
    #[cfg(not(unix))]
    let stream = Err::<tokio::io::Empty, io::Error>(io::ErrorKind::NotFound.into());
    Ok(Box::new(stream.map_err(|error| connect_error(socket, &error))?))
}

/// The error for a socket to which no connection is possible, with a hint for its cause.
fn connect_error(socket: &Path, error: &io::Error) -> Error {
    let path = socket.display();
    let start_hint = if cfg!(target_os = "linux") {
        "start it with `sudo systemctl start fizz` or `sudo fizz daemon`, or select another daemon with \
         `--host unix:///path` or `--context NAME`"
    } else {
        "the daemon runs on Linux; set up a server with `fizz node add USER@HOST`, or connect to one with \
         `fizz context create` and `fizz context use`"
    };
    let group_hint = "join the group `fizz` (`sudo usermod -aG fizz \"$USER\"`, then log in again), or use \
                sudo";
    let is_kind = |kind| error.kind() == kind;
    let (message, hint) = if is_kind(io::ErrorKind::NotFound) {
        (format!("the Fizz daemon is not running: socket {path} does not exist"), start_hint)
    } else if is_kind(io::ErrorKind::ConnectionRefused) {
        (format!("the Fizz daemon is not running: nothing is listening on {path}"), start_hint)
    } else if is_kind(io::ErrorKind::PermissionDenied) {
        (format!("can't connect to the Fizz daemon: permission denied for {path}"), group_hint)
    } else {
        (format!("can't reach the Fizz daemon at {path}: {error}"), start_hint)
    };
    Error::Daemon { message, hint: hint.to_owned() }
}
