//! The released function that opens the API's socket.

use fizz_daemon::socket::{self as inner, ApiSocket, SocketError};

use super::config::ApiSettings;

/// Opens the API's socket. Replaces the stale file of a killed daemon, but not a socket on which another process listens.
pub fn listen(api: &ApiSettings) -> Result<ApiSocket, SocketError> {
    inner::listen(&api.clone().into_inner())
}
