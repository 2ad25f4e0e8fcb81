//! The relay's process, from the daemon's side: what it is sent, and what outlasts it.

use std::{borrow::Cow, io, net::SocketAddr, path::PathBuf};

use fizz_federation::{GatewayConfig, PrivateKey};
use fizz_subprocess::{self as subprocess, Channel, Program, Protocol};
use socket2::SockRef;

use crate::{
    Report,
    control::{Peers, RELAY, Request},
    link,
};

/// The addresses at which a relay listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listen {
    /// For neighbours, if this cluster has invited any.
    pub neighbours: Option<SocketAddr>,
    /// For the clients of imports, if there are any. The address need not be assigned yet.
    pub import_clients: Option<SocketAddr>,
}

/// Keeps a relay running. If it is dropped, the relay continues, and the next supervisor of the directory adopts it.
#[derive(Debug)]
pub struct Supervisor {
    process: subprocess::Supervisor<Control>,
    protocol: Control,
}

impl Supervisor {
    /// Uses a program for the process, a directory for its files, which a reboot may empty, and a key for its TLS.
    #[must_use]
    pub fn new(
        program: impl Into<PathBuf>,
        directory: impl Into<PathBuf>,
        key: PrivateKey,
    ) -> Self {
        let process = subprocess::Supervisor::new(program.into(), directory.into(), |socket| {
            SockRef::from(socket).set_freebind_v4(true)?;
            link::configure(socket)
        });
        Self { process, protocol: Control { key } }
    }

    /// Makes a relay of this build run with a configuration. Returns its report, and the addresses that could not be
    /// bound, which the next call tries again. It is cancel safe.
    pub async fn apply(
        &mut self,
        listen: Listen,
        config: &GatewayConfig,
    ) -> io::Result<(Report, Vec<(SocketAddr, io::Error)>)> {
        let neighbours = listen.neighbours.map(|address| (Peers::Neighbours, address));
        let clients = listen.import_clients.map(|address| (Peers::ImportClients, address));
        let listen: Vec<_> = neighbours.into_iter().chain(clients).collect();
        let applied = self.process.apply(&mut self.protocol, &listen, config).await?;
        let unbound = applied.unbound.into_iter().map(|((_, address), error)| (address, error));
        Ok((applied.report, unbound.collect()))
    }

    /// Ends the relay and its connections, also if an earlier daemon has started it.
    pub async fn stop(&mut self) -> io::Result<()> {
        self.process.kill().await
    }
}

#[derive(Debug)]
struct Control {
    key: PrivateKey,
}

impl Protocol for Control {
    type Request = Request<'static>;
    type Config = GatewayConfig;
    type Role = Peers;
    type Report = Report;

    const PROGRAM: Program = RELAY;
    const IDENTIFY: Self::Request = Request::Identify;
    const DRAIN: Self::Request = Request::Drain;
    const REPORT: Self::Request = Request::Report;

    fn listen(peers: Vec<Peers>) -> Self::Request {
        Request::Listen(peers)
    }

    async fn configure(
        &mut self,
        channel: &mut Channel,
        config: &GatewayConfig,
        sent: &mut Option<GatewayConfig>,
    ) -> io::Result<()> {
        if sent.as_ref() != Some(config) {
            let request = Request::Configure(Cow::Borrowed(&self.key), Cow::Borrowed(config));
            channel.call::<()>(&request).await?;
            *sent = Some(config.clone());
        }
        Ok(())
    }
}
