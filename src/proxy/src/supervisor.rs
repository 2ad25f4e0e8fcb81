//! The HTTP proxy's process, from the daemon's side: starts, adopts, configures, replaces and stops it.
//!
//! A new proxy starts with its own control socket, and is configured before it gets the listening sockets. Then its
//! control socket is renamed over its predecessor's. A proxy whose control socket is gone drains by itself. So if the
//! daemon dies between any two steps, it leaves no orphaned proxy.

use std::{
    borrow::Cow,
    fs::{self, DirBuilder, OpenOptions},
    io,
    os::{
        fd::RawFd,
        unix::fs::{DirBuilderExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{
    process::{Child, Command},
    time::{sleep, timeout},
};

use super::{
    client::Client,
    config::{Certificates, Listen, Routes},
    control::{Build, Channel, PROXY_ARGUMENTS, Request},
    listener::Listeners,
};

/// The control sockets of the current proxy and of one that is starting, and the file for a proxy's fatal error.
const CONTROL_SOCKET: &str = "control.sock";
const NEXT_SOCKET: &str = "next.sock";
const ERROR_LOG: &str = "proxy.log";

/// How long a process may take to start, and the interval of the checks whether it has.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Keeps a proxy running. If it is dropped, the proxy continues, and the next supervisor of the directory adopts it.
#[derive(Debug)]
pub struct Supervisor {
    program: PathBuf,
    directory: PathBuf,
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
            program: program.into(),
            directory: directory.into(),
            listeners: Listeners::default(),
            certificates: None,
            proxy: None,
        }
    }

    /// A handle for queries to whichever proxy is current.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(self.directory.join(CONTROL_SOCKET))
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
            let build = Build::of_program(&self.program)?;
            match self.adopt().await? {
                Some((proxy, its_build)) if its_build == build => current = Some(proxy),
                other => predecessor = other.map(|(proxy, _)| proxy),
            }
        }
        let bindings = self.listeners.reconcile(listen);
        if let Some(proxy) = &mut current
            && let Err(error) =
                proxy.update(&bindings.bound, routes, self.certificates.as_ref()).await
        {
            proxy.kill_if_hung(&error).await;
            current = None;
        }
        let proxy = match current {
            Some(proxy) => proxy,
            None => self.take_over(predecessor, &bindings.bound, routes).await?,
        };
        let process = proxy.process.as_raw().unsigned_abs();
        self.proxy = Some(proxy);
        Ok(Applied { process, unbound: bindings.unbound })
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
        remove_if_exists(&self.directory.join(NEXT_SOCKET))?;
        remove_if_exists(&self.directory.join(CONTROL_SOCKET))
    }

    /// Connects to the running proxy, if one answers, and takes copies of its listening sockets.
    async fn adopt(&mut self) -> io::Result<Option<(Proxy, Build)>> {
        let Some(mut proxy) = Proxy::connect(&self.directory.join(CONTROL_SOCKET)).await? else {
            return Ok(None);
        };
        match proxy.channel.call_with_sockets(&Request::Identify, &[]).await {
            Ok((build, sockets)) => {
                self.listeners.adopt(sockets);
                Ok(Some((proxy, build)))
            }
            Err(error) => {
                proxy.kill_if_hung(&error).await;
                Ok(None)
            }
        }
    }

    /// Starts a proxy and makes it the current one. If that fails, the predecessor continues.
    async fn take_over(
        &mut self,
        mut predecessor: Option<Proxy>,
        sockets: &[(Listen, RawFd)],
        routes: &Routes,
    ) -> io::Result<Proxy> {
        if let (Some(predecessor), None) = (&mut predecessor, &self.certificates) {
            let json = predecessor.channel.call::<String>(&Request::ExportCertificates).await;
            self.certificates = json.ok().and_then(|json| serde_json::from_str(&json).ok());
        }
        let next = self.directory.join(NEXT_SOCKET);
        let mut child = self.spawn(&next)?;
        let start = async {
            let mut proxy =
                timeout(START_TIMEOUT, wait_until_listening(&mut child, &next)).await??;
            proxy.update(sockets, routes, self.certificates.as_ref()).await?;
            fs::rename(&next, self.directory.join(CONTROL_SOCKET))?;
            Ok(proxy)
        };
        // tokio reaps a dropped child when it exits.
        let proxy = start.await.map_err(|error| {
            let _ = child.start_kill();
            self.explain_failed_start(&error)
        })?;
        if let Some(predecessor) = predecessor {
            predecessor.drain().await;
        }
        Ok(proxy)
    }

    fn spawn(&self, control: &Path) -> io::Result<Child> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        remove_if_exists(control)?;
        let mut options = OpenOptions::new();
        options.create(true).write(true).truncate(true).mode(0o600);
        let log = options.open(self.directory.join(ERROR_LOG))?;
        let mut command = Command::new(&self.program);
        command.arg0("fizz").args(PROXY_ARGUMENTS).arg(std::path::absolute(control)?);
        command.env_clear().current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command.spawn()
    }

    fn explain_failed_start(&self, error: &io::Error) -> io::Error {
        let log = fs::read_to_string(self.directory.join(ERROR_LOG)).unwrap_or_default();
        let reason = log.lines().next_back().map_or_else(|| error.to_string(), str::to_owned);
        io::Error::new(error.kind(), format!("the HTTP proxy did not start: {reason}"))
    }
}

/// A running proxy, and what it was sent on this channel.
#[derive(Debug)]
struct Proxy {
    channel: Channel,
    process: Pid,
    listen: Option<Vec<Listen>>,
    routes: Option<Routes>,
    has_certificates: bool,
}

impl Proxy {
    /// Returns `None` if no process listens at the path.
    async fn connect(control: &Path) -> io::Result<Option<Self>> {
        use io::ErrorKind::{ConnectionRefused, NotFound};
        let channel = match Channel::connect(control).await {
            Ok(channel) => channel,
            Err(error) if matches!(error.kind(), NotFound | ConnectionRefused) => return Ok(None),
            Err(error) => return Err(error),
        };
        let process = channel.peer()?;
        Ok(Some(Self { channel, process, listen: None, routes: None, has_certificates: false }))
    }

    /// Sends what has changed. The sockets are last, so that a new proxy accepts no request that it cannot route yet.
    async fn update(
        &mut self,
        sockets: &[(Listen, RawFd)],
        routes: &Routes,
        certificates: Option<&Certificates>,
    ) -> io::Result<()> {
        if let Some(certificates) = certificates.filter(|_| !self.has_certificates) {
            self.channel.call::<()>(&Request::SetCertificates(Cow::Borrowed(certificates))).await?;
            self.has_certificates = true;
        }
        if self.routes.as_ref() != Some(routes) {
            self.channel.call::<()>(&Request::SetRoutes(Cow::Borrowed(routes))).await?;
            self.routes = Some(routes.clone());
        }
        let (listen, descriptors): (Vec<Listen>, Vec<RawFd>) = sockets.iter().copied().unzip();
        if self.listen.as_ref() != Some(&listen) {
            let request = Request::Listen(listen.iter().map(|listen| listen.scheme).collect());
            self.channel.call_with_sockets::<()>(&request, &descriptors).await?;
            self.listen = Some(listen);
        }
        self.channel.call(&Request::Ping).await
    }

    async fn drain(mut self) {
        if let Err(error) = self.channel.call::<()>(&Request::Drain).await {
            self.kill_if_hung(&error).await;
        }
    }

    /// Kills the process if a call timed out. After other errors it has exited or drains, and its PID may be reused.
    async fn kill_if_hung(&mut self, error: &io::Error) {
        if error.kind() == io::ErrorKind::TimedOut && kill(self.process, Signal::SIGKILL).is_ok() {
            // Waits for the exit: the call fails once the process has closed its sockets.
            let _ = self.channel.call::<()>(&Request::Drain).await;
        }
    }
}

async fn wait_until_listening(child: &mut Child, control: &Path) -> io::Result<Proxy> {
    loop {
        if let Some(proxy) = Proxy::connect(control).await? {
            return Ok(proxy);
        }
        if let Some(status) = child.try_wait()? {
            return Err(io::Error::other(status.to_string()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

fn remove_if_exists(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}
