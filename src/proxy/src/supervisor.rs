//! The HTTP proxy's process, from the daemon's side: what it is sent, and what outlasts it.

use std::{borrow::Cow, io, path::PathBuf};

use fizz_subprocess::{self as subprocess, Channel, Program, Protocol};

use super::{
    client::Client,
    config::{Certificates, Listen, Routes, Scheme},
    control::{PROXY, Request},
    limits::CLIENT_SILENCE_TIMEOUT,
    tcp,
};

/// Keeps a proxy running. If it is dropped, the proxy continues, and the next supervisor of the directory adopts it.
#[derive(Debug)]
pub struct Supervisor {
    process: subprocess::Supervisor<Control>,
    protocol: Control,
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
        let process = subprocess::Supervisor::new(program.into(), directory.into(), |socket| {
            tcp::configure(socket, CLIENT_SILENCE_TIMEOUT)
        });
        Self { process, protocol: Control::default() }
    }

    /// A handle for queries to whichever proxy is current.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(self.process.control_socket())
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
        if certificates.is_some() && certificates != self.protocol.certificates.as_ref() {
            self.protocol = Control { certificates: certificates.cloned(), are_sent: false };
        }
        let listen: Vec<_> = listen.iter().map(|listen| (listen.scheme, listen.address)).collect();
        let applied = self.process.apply(&mut self.protocol, &listen, routes).await?;
        let unbound = applied.unbound.into_iter();
        let unbound = unbound.map(|((scheme, address), error)| (Listen { scheme, address }, error));
        Ok(Applied { process: applied.process, unbound: unbound.collect() })
    }

    /// Closes the listening sockets. The proxy, also one of an earlier daemon, finishes its requests and exits.
    pub async fn stop(&mut self) -> io::Result<()> {
        self.protocol.certificates = None;
        self.process.drain().await
    }
}

#[derive(Debug, Default)]
struct Control {
    /// The certificates that were given last. A restarted proxy gets them even if the daemon can no longer decrypt them
    /// by then.
    certificates: Option<Certificates>,
    /// Whether they were sent since they changed.
    are_sent: bool,
}

impl Protocol for Control {
    type Request = Request<'static>;
    type Config = Routes;
    type Role = Scheme;
    type Report = ();

    const PROGRAM: Program = PROXY;
    const IDENTIFY: Self::Request = Request::Identify;
    const DRAIN: Self::Request = Request::Drain;
    const REPORT: Self::Request = Request::Ping;

    fn listen(schemes: Vec<Scheme>) -> Self::Request {
        Request::Listen(schemes)
    }

    async fn configure(
        &mut self,
        channel: &mut Channel,
        routes: &Routes,
        sent: &mut Option<Routes>,
    ) -> io::Result<()> {
        if let Some(certificates) = &self.certificates
            && (sent.is_none() || !self.are_sent)
        {
            channel.call::<()>(&Request::SetCertificates(Cow::Borrowed(certificates))).await?;
            self.are_sent = true;
        }
        if sent.as_ref() != Some(routes) {
            channel.call::<()>(&Request::SetRoutes(Cow::Borrowed(routes))).await?;
            *sent = Some(routes.clone());
        }
        Ok(())
    }

    async fn inherit(&mut self, predecessor: &mut Channel) {
        if self.certificates.is_none() {
            let json = predecessor.call::<String>(&Request::ExportCertificates).await;
            self.certificates = json.ok().and_then(|json| serde_json::from_str(&json).ok());
        }
    }
}
