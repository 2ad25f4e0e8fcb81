//! The ports at which this daemon is a backend of its own HTTP proxy.

use std::{io, net::Ipv4Addr, time::Duration};

use tokio::{net::TcpListener, time::sleep};
use tracing::warn;

/// The ports to try. They are privileged, so that no user's process can take over the port and receive the tokens while
/// the daemon is down.
const PORTS: std::ops::RangeInclusive<u16> = 782..=799;

const RETRY_INTERVAL: Duration = Duration::from_secs(30);

/// Waits until one of the ports is free.
pub(crate) async fn listen_on_loopback(purpose: &str) -> TcpListener {
    loop {
        let mut error = io::ErrorKind::AddrInUse.into();
        for port in PORTS {
            match TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await {
                Ok(listener) => return listener,
                Err(why) => error = why,
            }
        }
        warn!(%error, purpose, ports = ?PORTS, "can't listen on loopback; retrying");
        sleep(RETRY_INTERVAL).await;
    }
}
