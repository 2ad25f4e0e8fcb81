//! Keeps a program running, from the daemon's side: starts, adopts, configures, replaces and stops its process.
//!
//! A new process starts with its own control socket, and is configured. Then its control socket is renamed over its
//! predecessor's. A process whose control socket is gone drains by itself. So if the daemon dies between any two steps,
//! it leaves no orphan.

use std::{
    fmt::Debug,
    fs::{self, DirBuilder},
    io,
    net::SocketAddr,
    os::{
        fd::{OwnedFd, RawFd},
        unix::fs::DirBuilderExt,
    },
    path::PathBuf,
};

use fizz_io::{atomic_file, platform::options_with_mode};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    Build, Channel, Program,
    listeners::Listeners,
    process::{self, Process},
};

/// The control sockets of the current process and of one that is starting.
const CONTROL_SOCKET: &str = "control.sock";
const NEXT_SOCKET: &str = "next.sock";

/// The requests with which a [`Supervisor`] controls a program. A value holds what outlasts a process, such as its keys.
pub trait Protocol: Send {
    /// A request to the process.
    type Request: Serialize + Send + Sync;
    /// What the process is configured with.
    type Config: Debug + Send + Sync;
    /// What a listening socket is for.
    type Role: Copy + Debug + PartialEq + Send + Sync;
    /// The answer to [`Self::REPORT`].
    type Report: DeserializeOwned + Send;

    /// The program.
    const PROGRAM: Program;
    /// Asks a process of any build for its [`Build`] and its listening sockets.
    const IDENTIFY: Self::Request;
    /// Asks a process of any build to finish its work and exit.
    const DRAIN: Self::Request;
    /// Ends each update, so that a dead or hung process is detected even if nothing has changed.
    const REPORT: Self::Request;

    /// The request that replaces the listening sockets.
    fn listen(roles: Vec<Self::Role>) -> Self::Request;

    /// Sends what differs from `sent`, and updates `sent`, which is `None` on a new channel.
    fn configure(
        &mut self,
        channel: &mut Channel,
        config: &Self::Config,
        sent: &mut Option<Self::Config>,
    ) -> impl Future<Output = io::Result<()>> + Send;

    /// Takes what is worth keeping from a process of another build, before that is replaced.
    fn inherit(&mut self, _predecessor: &mut Channel) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// An address to listen at, with its role.
type Endpoint<P> = (<P as Protocol>::Role, SocketAddr);

/// Keeps a process running. If it is dropped, the process continues, and the next supervisor of the directory adopts it.
#[derive(Debug)]
pub struct Supervisor<P: Protocol> {
    binary: PathBuf,
    directory: PathBuf,
    listeners: Listeners,
    /// Taken out during each call, so that a failed or cancelled call leaves no half-used channel.
    current: Option<Running<P>>,
}

/// The result of [`Supervisor::apply`].
pub struct Applied<P: Protocol> {
    /// The id of the process.
    pub process: u32,
    /// Its report.
    pub report: P::Report,
    /// The addresses that could not be bound. The next call tries them again.
    pub unbound: Vec<(Endpoint<P>, io::Error)>,
}

impl<P: Protocol> Supervisor<P> {
    /// Uses a binary for the process, and a directory for its files, which a reboot may empty. `configure` sets the options
    /// of each new listening socket, which its connections inherit.
    #[must_use]
    pub fn new(
        binary: PathBuf,
        directory: PathBuf,
        configure: fn(&OwnedFd) -> io::Result<()>,
    ) -> Self {
        Self { binary, directory, listeners: Listeners::new(configure), current: None }
    }

    /// The path of the current process's control socket.
    #[must_use]
    pub fn control_socket(&self) -> PathBuf {
        self.directory.join(CONTROL_SOCKET)
    }

    /// Makes a process of this build listen at exactly these addresses, with this configuration. If a new process does not
    /// start, its predecessor continues. It is cancel safe.
    pub async fn apply(
        &mut self,
        protocol: &mut P,
        listen: &[Endpoint<P>],
        config: &P::Config,
    ) -> io::Result<Applied<P>> {
        let mut current = self.current.take();
        let mut predecessor = None;
        if current.is_none() {
            let build = Build::of_binary(&self.binary)?;
            match self.adopt().await? {
                Some((process, its)) if its == build => current = Some(Running::new(process)),
                other => predecessor = other.map(|(process, _)| process),
            }
        }
        let addresses: Vec<_> = listen.iter().map(|(_, address)| *address).collect();
        let mut bound = vec![];
        let mut unbound = vec![];
        for (endpoint, socket) in listen.iter().zip(self.listeners.reconcile(&addresses)) {
            match socket {
                Ok(socket) => bound.push((*endpoint, socket)),
                Err(error) => unbound.push((*endpoint, error)),
            }
        }
        if let Some(mut running) = current {
            match running.update(protocol, &bound, config).await {
                Ok(report) => return Ok(Applied { process: self.keep(running), report, unbound }),
                Err(error) => running.process.kill_if_hung(&error).await,
            }
        }
        if let Some(predecessor) = &mut predecessor {
            protocol.inherit(&mut predecessor.channel).await;
        }
        let (running, report) = self.start(protocol, &bound, config).await?;
        if let Some(predecessor) = predecessor {
            predecessor.dismiss(&P::DRAIN).await;
        }
        Ok(Applied { process: self.keep(running), report, unbound })
    }

    /// Closes the listening sockets. The process, also one of an earlier daemon, finishes its work and exits.
    pub async fn drain(&mut self) -> io::Result<()> {
        let process = match self.current.take() {
            Some(running) => Some(running.process),
            None => self.adopt().await?.map(|(process, _)| process),
        };
        self.listeners.reconcile(&[]);
        if let Some(process) = process {
            process.dismiss(&P::DRAIN).await;
        }
        self.remove_control_sockets()
    }

    /// Ends the process and its connections, also if an earlier daemon has started it.
    pub async fn kill(&mut self) -> io::Result<()> {
        self.current = None;
        // The process is looked up again, as the id of one that has exited may be another's by now.
        if let Some((process, _)) = self.adopt().await? {
            process.kill().await;
        }
        self.listeners.reconcile(&[]);
        self.remove_control_sockets()
    }

    /// Connects to the current process, if one answers, and takes copies of its listening sockets.
    async fn adopt(&mut self) -> io::Result<Option<(Process, Build)>> {
        let Some(mut process) = Process::connect(&self.control_socket()).await? else {
            return Ok(None);
        };
        match process.channel.call_with_sockets(&P::IDENTIFY, &[]).await {
            Ok((build, sockets)) => {
                self.listeners.adopt(sockets);
                Ok(Some((process, build)))
            }
            Err(error) => {
                process.kill_if_hung(&error).await;
                Ok(None)
            }
        }
    }

    /// Starts and configures a process, and gives it the control socket. Kills it if any of that fails.
    async fn start(
        &self,
        protocol: &mut P,
        sockets: &[(Endpoint<P>, RawFd)],
        config: &P::Config,
    ) -> io::Result<(Running<P>, P::Report)> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let next = self.directory.join(NEXT_SOCKET);
        atomic_file::remove(&next)?;
        let log_path = self.directory.join(P::PROGRAM.error_log);
        let log =
            options_with_mode(0o600).create(true).write(true).truncate(true).open(&log_path)?;
        let mut child = process::spawn(&P::PROGRAM, &self.binary, &next, log)?;
        let promote = async {
            let mut running = Running::new(Process::connect_to_child(&mut child, &next).await?);
            let report = running.update(protocol, sockets, config).await?;
            fs::rename(&next, self.control_socket())?;
            Ok((running, report))
        };
        promote.await.map_err(|error: io::Error| {
            // tokio reaps a dropped child when it exits.
            let _ = child.start_kill();
            let log = fs::read_to_string(log_path).unwrap_or_default();
            let reason = log.lines().next_back().map_or_else(|| error.to_string(), str::to_owned);
            io::Error::new(error.kind(), format!("{} did not start: {reason}", P::PROGRAM.title))
        })
    }

    /// Keeps a process for the next call, and returns its id.
    fn keep(&mut self, running: Running<P>) -> u32 {
        self.current.insert(running).process.id.as_raw().unsigned_abs()
    }

    /// Makes any other process of this directory drain, too.
    fn remove_control_sockets(&self) -> io::Result<()> {
        atomic_file::remove(&self.directory.join(NEXT_SOCKET))?;
        atomic_file::remove(&self.control_socket())
    }
}

/// A process, and what it was sent on this channel.
#[derive(Debug)]
struct Running<P: Protocol> {
    process: Process,
    config: Option<P::Config>,
    listen: Option<Vec<Endpoint<P>>>,
}

impl<P: Protocol> Running<P> {
    fn new(process: Process) -> Self {
        Self { process, config: None, listen: None }
    }

    /// Sends what has changed. The sockets are last, so that a new process accepts no connection that it can't route yet.
    async fn update(
        &mut self,
        protocol: &mut P,
        sockets: &[(Endpoint<P>, RawFd)],
        config: &P::Config,
    ) -> io::Result<P::Report> {
        let channel = &mut self.process.channel;
        protocol.configure(channel, config, &mut self.config).await?;
        let (listen, descriptors): (Vec<_>, Vec<_>) = sockets.iter().copied().unzip();
        if self.listen.as_ref() != Some(&listen) {
            let request = P::listen(listen.iter().map(|(role, _)| *role).collect());
            channel.call_with_sockets::<()>(&request, &descriptors).await?;
            self.listen = Some(listen);
        }
        channel.call(&P::REPORT).await
    }
}
