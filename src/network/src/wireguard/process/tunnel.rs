//! Starts the `gotatun` device that works on the link, and replaces it when its key or its port changes.
//!
//! gotatun 0.10 can change both in place. But it restarts its tasks for that, and often takes the end of the old ones for a
//! fatal error, which can't be told from a real one. The link outlasts the replacement, with its addresses and routes.

use std::io;

use gotatun::{
    device::{self, Device, DeviceBuilder},
    x25519::StaticSecret,
};

use super::{
    gso_socket::GsoSocketFactory,
    tun::{Reader, Tun, Writer},
};

pub(super) type Transports = (GsoSocketFactory, Writer, Reader);

/// Starts a device, which has no tasks until it gets its key or its port.
pub(super) async fn start(tun: &Tun) -> io::Result<Device<Transports>> {
    let (writer, reader) = tun.start();
    let builder = DeviceBuilder::new().with_udp(GsoSocketFactory).with_ip_pair(writer, reader);
    builder.build().await.map_err(io_error)
}

/// Replaces a device with one that has the same peers, and the new key or port. Its sessions end.
pub(super) async fn replace(
    device: &mut Device<Transports>,
    tun: &Tun,
    secret: Option<StaticSecret>,
    port: Option<u16>,
) -> io::Result<()> {
    device.suspend().await;
    let secret = device.read(async |old| secret.or_else(|| old.private_key().cloned())).await;
    let port = device.read(async |old| port.unwrap_or_else(|| old.listen_port())).await;
    let peers = device.peers().await;
    *device = start(tun).await?;
    let configured = device.write(async |new| {
        new.set_listen_port(port);
        if let Some(secret) = secret {
            new.set_private_key(secret).await;
            new.add_peers(peers.into_iter().map(|it| it.peer));
        }
    });
    configured.await.map_err(io_error)
}

/// Keeps the error number, which is all that a client learns.
pub(super) fn io_error(error: device::Error) -> io::Error {
    if let device::Error::Bind(error, _) | device::Error::IoError(error) = error {
        error
    } else {
        io::Error::other(error)
    }
}
