//! Options of the proxy's TCP sockets (tcp(7)).

use std::{io, os::fd::AsFd, time::Duration};

use nix::sys::socket::{setsockopt, sockopt};

/// Makes a socket send without delay, and fail once its peer has been silent for `silence`. Connections inherit this
/// from a listening socket.
///
/// A host that loses power resets nothing. `TCP_USER_TIMEOUT` ends the wait for its acknowledgements, and keepalive
/// probes ask for one while the proxy has nothing to send. The timeout also ends a connection whose peer keeps its
/// window closed.
pub(super) fn configure(socket: &impl AsFd, silence: Duration) -> io::Result<()> {
    let seconds = u32::try_from(silence.as_secs()).map_err(io::Error::other)?;
    setsockopt(socket, sockopt::TcpNoDelay, &true)?;
    setsockopt(socket, sockopt::TcpUserTimeout, &(seconds * 1_000))?;
    setsockopt(socket, sockopt::TcpKeepIdle, &(seconds / 2))?;
    setsockopt(socket, sockopt::TcpKeepInterval, &(seconds / 6))?;
    Ok(setsockopt(socket, sockopt::KeepAlive, &true)?)
}
