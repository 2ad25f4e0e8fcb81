//! The relay's process, from the daemon's side: starts, adopts, configures, replaces and stops it.

use std::{borrow::Cow, io, net::SocketAddr, os::fd::RawFd, path::PathBuf};

use fizz_federation::{GatewayConfig, PrivateKey};
use fizz_subprocess::{Launcher, Listeners, Subprocess};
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
    launcher: Launcher,
    listeners: Listeners,
    key: PrivateKey,
    /// Taken out during each call, so that a failed or cancelled call leaves no half-used channel.
    relay: Option<Running>,
}

impl Supervisor {
    /// Uses a program for the process, a directory for its files, which a reboot may empty, and a key for its TLS.
    #[must_use]
    pub fn new(
        program: impl Into<PathBuf>,
        directory: impl Into<PathBuf>,
        key: PrivateKey,
    ) -> Self {
        let listeners = Listeners::new(|socket| {
            SockRef::from(socket).set_freebind_v4(true)?;
            link::configure(socket)
        });
        Self {
            launcher: Launcher::new(&RELAY, program.into(), directory.into()),
            listeners,
            key,
            relay: None,
        }
    }

    /// Makes a relay of this build run with a configuration. Returns its report, and the addresses that could not be
    /// bound, which the next call tries again. It is cancel safe.
    pub async fn apply(
        &mut self,
        listen: Listen,
        config: &GatewayConfig,
    ) -> io::Result<(Report, Vec<(SocketAddr, io::Error)>)> {
        let (mut current, mut predecessor) = (self.relay.take(), None);
        if current.is_none() {
            let build = self.launcher.build()?;
            match self.launcher.adopt(&Request::Identify, &mut self.listeners).await? {
                Some((process, its_build)) if its_build == build => {
                    current = Some(Running::new(process))
                }
                other => predecessor = other.map(|(process, _)| process),
            }
        }
        let wanted =
            [(Peers::Neighbours, listen.neighbours), (Peers::ImportClients, listen.import_clients)];
        let (peers, addresses): (Vec<_>, Vec<_>) =
            wanted.into_iter().filter_map(|it| Some((it.0, it.1?))).unzip();
        let (mut bound, mut unbound) = (vec![], vec![]);
        for (index, socket) in self.listeners.reconcile(&addresses).into_iter().enumerate() {
            match socket {
                Ok(socket) => bound.push((peers[index], socket)),
                Err(error) => unbound.push((addresses[index], error)),
            }
        }
        if let Some(mut relay) = current {
            match relay.update(&bound, &self.key, config).await {
                Ok(report) => {
                    self.relay = Some(relay);
                    return Ok((report, unbound));
                }
                Err(error) => relay.process.kill_if_hung(&error).await,
            }
        }
        let (process, candidate) = self.launcher.start().await?;
        let (mut relay, mut report) = (Running::new(process), Report::default());
        let configured = relay.update(&bound, &self.key, config).await.map(|it| report = it);
        self.launcher.promote(candidate, configured)?;
        if let Some(mut predecessor) = predecessor
            && let Err(error) = predecessor.channel.call::<()>(&Request::Drain).await
        {
            predecessor.kill_if_hung(&error).await;
        }
        self.relay = Some(relay);
        Ok((report, unbound))
    }

    /// Ends the relay and its connections, also if an earlier daemon has started it.
    pub async fn stop(&mut self) -> io::Result<()> {
        self.relay = None;
        // The process is looked up again, as the id of one that has exited may be another's by now.
        if let Some((mut process, _)) =
            self.launcher.adopt(&Request::Identify, &mut self.listeners).await?
        {
            process.kill().await;
        }
        self.listeners.reconcile(&[]);
        self.launcher.remove_sockets()
    }
}

/// A running relay, and what it was sent on this channel.
#[derive(Debug)]
struct Running {
    process: Subprocess,
    sockets: Option<Vec<(Peers, RawFd)>>,
    config: Option<GatewayConfig>,
}

impl Running {
    fn new(process: Subprocess) -> Self {
        Self { process, sockets: None, config: None }
    }

    /// Sends what has changed. The sockets are last, so that a new relay accepts no connection that it can't route yet.
    async fn update(
        &mut self,
        sockets: &[(Peers, RawFd)],
        key: &PrivateKey,
        config: &GatewayConfig,
    ) -> io::Result<Report> {
        let channel = &mut self.process.channel;
        if self.config.as_ref() != Some(config) {
            channel
                .call::<()>(&Request::Configure(Cow::Borrowed(key), Cow::Borrowed(config)))
                .await?;
            self.config = Some(config.clone());
        }
        if self.sockets.as_deref() != Some(sockets) {
            let (peers, descriptors): (Vec<Peers>, Vec<RawFd>) = sockets.iter().copied().unzip();
            channel.call_with_sockets::<()>(&Request::Listen(peers), &descriptors).await?;
            self.sockets = Some(sockets.to_vec());
        }
        channel.call(&Request::Report).await
    }
}
