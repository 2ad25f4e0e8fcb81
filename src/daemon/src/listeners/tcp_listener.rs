//! TCP listeners for optional services of a node, such as the metrics.
//!
//! A node also works without them. So a port that is in use is not an error at the start, but is tried again, and so is
//! an address that this machine does not have yet, such as the node's address in the mesh.

use std::{io, net::SocketAddr, time::Duration};

use fizz_doctor::Holder;
use tokio::{net::TcpListener, time::sleep};
use tracing::warn;

use crate::{evidence::SharedEvidence, host::port_holders};

/// How long to wait before the next attempt to listen.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// Listens at an address as soon as that is possible. `setting` is the configuration key of the address, for the log and the status.
pub(crate) async fn listen(
    address: SocketAddr,
    setting: &'static str,
    evidence: &SharedEvidence,
) -> TcpListener {
    let mut last_error = None;
    loop {
        let error = match TcpListener::bind(address).await {
            Ok(listener) => {
                evidence.lock().record_listener(setting, None);
                return listener;
            }
            Err(error) => error,
        };
        // Logged once, not for each attempt.
        if last_error != Some(error.kind()) {
            let why = reason(address, &error);
            evidence.lock().record_listener(setting, Some(format!("{address}: {why}")));
            warn!(
                %address,
                why,
                "can't listen on `{setting}`; retrying. It must be a free port on an address of this machine"
            );
            last_error = Some(error.kind());
        }
        sleep(RETRY_INTERVAL).await;
    }
}

/// Why listening failed, with the name of the program that uses the port, if there is one.
fn reason(address: SocketAddr, error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::AddrInUse
        && let Ok(Holder::Other(program)) = port_holders::holder("TCP", address)
    {
        return format!("the port is in use by {program}");
    }
    error.to_string()
}
