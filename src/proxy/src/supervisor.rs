//! The HTTP proxy's process, from the daemon's side: starts, adopts, configures, replaces and stops it.

use std::{borrow::Cow, io, os::fd::RawFd, path::PathBuf};

use fizz_subprocess::{Build, Launcher, Listeners, Subprocess};

use super::{
    client::Client,
    config::{Certificates, Listen, Routes},
    control::{PROXY, Request},
    limits::CLIENT_SILENCE_TIMEOUT,
    tcp,
};

/// Keeps a proxy running. If it is dropped, the proxy continues, and the next supervisor of the directory adopts it.
#[derive(Debug)]
pub struct Supervisor {
    launcher: Launcher,
    listeners: Listeners,
    /// The certificates that were given last. A restarted proxy gets them even if the daemon can no longer decrypt them
    /// by then.
    certificates: Option<Certificates>,
    /// Taken out during each call, so that a failed or cancelled call leaves no half-used channel.
    proxy: Option<Proxy>,
}

/// The result of [`Supervisor::apply`].
#[derive(Debug)]
pub struct Applied {
    /// The id of the proxy's process.
    pub process: u32,
    /// The addresses that could not be bound. The next call tries them again.
    pub unbound: Vec<(Listen, io::Error)>,
}

impl Supervisor {
    /// Uses a program for the process, and a directory for its files, which a reboot may empty.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>, directory: impl Into<PathBuf>) -> Self {
        Self {
            launcher: Launcher::new(&PROXY, program.into(), directory.into()),
            listeners: Listeners::new(|socket| tcp::configure(socket, CLIENT_SILENCE_TIMEOUT)),
            certificates: None,
            proxy: None,
        }
    }

    /// A handle for queries to whichever proxy is current.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(self.launcher.control_socket())
    }

    /// Makes a proxy of this build (the same binary file) listen at exactly these addresses, with these routes. Without
    /// `certificates`, the proxy keeps its own or its predecessor's. Once this returns, it sends no new request to an
    /// unlisted backend.
    ///
    /// If nothing has changed, this costs one round trip, which detects a dead or hung proxy. It is cancel safe.
    pub async fn apply(
        &mut self,
        listen: &[Listen],
        routes: &Routes,
        certificates: Option<&Certificates>,
    ) -> io::Result<Applied> {
        let mut current = self.proxy.take();
        if certificates.is_some() && certificates != self.certificates.as_ref() {
            self.certificates = certificates.cloned();
            current.iter_mut().for_each(|proxy| proxy.has_certificates = false);
        }
        let mut predecessor = None;
        if current.is_none() {
            let build = self.launcher.build()?;
            match self.adopt().await? {
                Some((proxy, its_build)) if its_build == build => current = Some(proxy),
                other => predecessor = other.map(|(proxy, _)| proxy),
            }
        }
        let addresses: Vec<_> = listen.iter().map(|listen| listen.address).collect();
        let (mut bound, mut unbound) = (vec![], vec![]);
        for (listen, socket) in listen.iter().zip(self.listeners.reconcile(&addresses)) {
            match socket {
                Ok(socket) => bound.push((*listen, socket)),
                Err(error) => unbound.push((*listen, error)),
            }
        }
        if let Some(proxy) = &mut current
            && let Err(error) = proxy.update(&bound, routes, self.certificates.as_ref()).await
        {
            proxy.process.kill_if_hung(&error).await;
            current = None;
        }
        let proxy = match current {
            Some(proxy) => proxy,
            None => self.take_over(predecessor, &bound, routes).await?,
        };
        let process = proxy.process.id();
        self.proxy = Some(proxy);
        Ok(Applied { process, unbound })
    }

    /// Closes the listening sockets. The proxy, also one of an earlier daemon, finishes its requests and exits.
    pub async fn stop(&mut self) -> io::Result<()> {
        self.certificates = None;
        let proxy = match self.proxy.take() {
            Some(proxy) => Some(proxy),
            None => self.adopt().await?.map(|(proxy, _)| proxy),
        };
        self.listeners.reconcile(&[]);
        if let Some(proxy) = proxy {
            proxy.drain().await;
        }
        self.launcher.remove_sockets()
    }

    /// Connects to the running proxy, if one answers, and takes copies of its listening sockets.
    async fn adopt(&mut self) -> io::Result<Option<(Proxy, Build)>> {
        let adopted = self.launcher.adopt(&Request::Identify, &mut self.listeners).await?;
        Ok(adopted.map(|(process, build)| (Proxy::new(process), build)))
    }

    /// Starts a proxy and makes it the current one. If that fails, the predecessor continues.
    async fn take_over(
        &mut self,
        mut predecessor: Option<Proxy>,
        sockets: &[(Listen, RawFd)],
        routes: &Routes,
    ) -> io::Result<Proxy> {
        if let (Some(predecessor), None) = (&mut predecessor, &self.certificates) {
            let json =
                predecessor.process.channel.call::<String>(&Request::ExportCertificates).await;
            self.certificates = json.ok().and_then(|json| serde_json::from_str(&json).ok());
        }
        let (process, candidate) = self.launcher.start().await?;
        let mut proxy = Proxy::new(process);
        let configured = proxy.update(sockets, routes, self.certificates.as_ref()).await;
        self.launcher.promote(candidate, configured)?;
        if let Some(predecessor) = predecessor {
            predecessor.drain().await;
        }
        Ok(proxy)
    }
}

/// A running proxy, and what it was sent on this channel.
#[derive(Debug)]
struct Proxy {
    process: Subprocess,
    listen: Option<Vec<Listen>>,
    routes: Option<Routes>,
    has_certificates: bool,
}

impl Proxy {
    fn new(process: Subprocess) -> Self {
        Self { process, listen: None, routes: None, has_certificates: false }
    }

    /// Sends what has changed. The sockets are last, so that a new proxy accepts no request that it cannot route yet.
    async fn update(
        &mut self,
        sockets: &[(Listen, RawFd)],
        routes: &Routes,
        certificates: Option<&Certificates>,
    ) -> io::Result<()> {
        if let Some(certificates) = certificates.filter(|_| !self.has_certificates) {
            self.process
                .channel
                .call::<()>(&Request::SetCertificates(Cow::Borrowed(certificates)))
                .await?;
            self.has_certificates = true;
        }
        if self.routes.as_ref() != Some(routes) {
            self.process.channel.call::<()>(&Request::SetRoutes(Cow::Borrowed(routes))).await?;
            self.routes = Some(routes.clone());
        }
        let (listen, descriptors): (Vec<Listen>, Vec<RawFd>) = sockets.iter().copied().unzip();
        if self.listen.as_ref() != Some(&listen) {
            let request = Request::Listen(listen.iter().map(|listen| listen.scheme).collect());
            self.process.channel.call_with_sockets::<()>(&request, &descriptors).await?;
            self.listen = Some(listen);
        }
        self.process.channel.call(&Request::Ping).await
    }

    async fn drain(mut self) {
        if let Err(error) = self.process.channel.call::<()>(&Request::Drain).await {
            self.process.kill_if_hung(&error).await;
        }
    }
}
