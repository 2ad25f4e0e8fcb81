//! The proxy's process. Its main thread answers the control socket, so that no request waits while a configuration is
//! prepared.

mod workers;

use std::{
    ffi::OsString,
    io::{self, Write},
    num::NonZero,
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::ExitCode,
    thread,
    time::Duration,
};

use fizz_subprocess::{Channel, Sandbox};
use tokio::{
    net::UnixListener,
    runtime,
    signal::unix::{SignalKind, signal},
    sync::Mutex,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use self::workers::{Acceptors, Workers};
use super::{
    control::{PROXY, Request},
    limits::{CONNECTIONS_MAX, DRAIN_TIMEOUT, WORKERS_MAX},
    server::Server,
};

/// How often idle connections to backends are closed, and the control socket's file is checked.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(2);

/// The path of the control socket, if these arguments of the program ask for the proxy.
pub fn control_socket(arguments: impl Iterator<Item = OsString>) -> Option<PathBuf> {
    PROXY.control_socket(arguments)
}

/// Runs the proxy until it has drained. It drains when the daemon says so, on `SIGTERM`, and when the file of its
/// control socket is deleted or replaced.
///
/// The calling process must have one thread, and must not use any descriptor but the standard streams.
#[must_use]
pub fn serve(control: &Path) -> ExitCode {
    match run(control) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    }
}

fn run(control: &Path) -> io::Result<()> {
    let threads = thread::available_parallelism().map_or(1, NonZero::get).min(WORKERS_MAX);
    let (sandbox, listener) = Sandbox::enter(&PROXY, control)?;
    // Each client may have a connection to a backend.
    let clients = u32::try_from(sandbox.descriptors / 2).unwrap_or(u32::MAX);
    let connections_max = clients.clamp(1, CONNECTIONS_MAX);

    // These live as long as the process. References spare each request the shared counters of an `Arc`.
    let server = &*Box::leak(Box::new(Server::new(threads)?));
    let workers = &*Box::leak(Box::new(Workers::start(server, connections_max)?));
    let (acceptors, stop) = (Mutex::default(), CancellationToken::new());
    let process = &*Box::leak(Box::new(Process { sandbox, server, workers, acceptors, stop }));
    runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        process.serve_control(UnixListener::from_std(listener)?).await?;
        process.drain().await;
        Ok(())
    })
}

struct Process {
    sandbox: Sandbox,
    server: &'static Server,
    workers: &'static Workers,
    acceptors: Mutex<Acceptors>,
    /// Cancelled when the daemon has asked the proxy to drain.
    stop: CancellationToken,
}

impl Process {
    /// Answers the daemon until it is time to drain. Then it closes all control connections, so the daemon starts a
    /// successor.
    async fn serve_control(&'static self, listener: UnixListener) -> io::Result<()> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut sessions = JoinSet::new();
        let accept = async {
            loop {
                match listener.accept().await {
                    Ok((stream, _)) => drop(sessions.spawn(self.session(Channel::new(stream)))),
                    Err(_) => sleep(MAINTENANCE_INTERVAL).await,
                }
                while sessions.try_join_next().is_some() {}
            }
        };
        let maintain_until_deleted = async {
            while !self.sandbox.is_orphaned() {
                self.server.close_expired_connections();
                sleep(MAINTENANCE_INTERVAL).await;
            }
        };
        tokio::select! {
            () = accept => {}
            () = maintain_until_deleted => {}
            () = self.stop.cancelled() => {}
            _ = terminate.recv() => {}
        }
        sessions.shutdown().await;
        Ok(())
    }

    async fn session(&self, mut channel: Channel) -> io::Result<()> {
        loop {
            let (request, sockets) = channel.receive().await?;
            self.answer(&mut channel, request, sockets).await?;
        }
    }

    async fn answer(
        &self,
        channel: &mut Channel,
        request: Request<'static>,
        sockets: Vec<OwnedFd>,
    ) -> io::Result<()> {
        match request {
            Request::Identify => {
                let acceptors = self.acceptors.lock().await;
                return channel.send(&self.sandbox.build, &acceptors.descriptors()).await;
            }
            Request::ExportCertificates => {
                return channel.send(&self.server.export_certificates()?, &[]).await;
            }
            Request::Stats => {
                return channel.send(&self.server.stats(self.workers.connections()), &[]).await;
            }
            Request::Log { from, count } => {
                return channel.send(&self.server.read_log(from, count), &[]).await;
            }
            Request::Drain => {
                let _stop_after_answer = self.stop.drop_guard_ref();
                self.acceptors.lock().await.close().await;
                return channel.send(&(), &[]).await;
            }
            Request::Ping => self.workers.ping().await,
            Request::Listen(schemes) => {
                let mut acceptors = self.acceptors.lock().await;
                acceptors.close().await;
                for (socket, scheme) in sockets.into_iter().zip(schemes) {
                    acceptors.add(self.workers, socket.into(), scheme)?;
                }
            }
            Request::SetRoutes(routes) => self.server.set_routes(routes.into_owned()),
            Request::SetCertificates(certificates) => {
                self.server.set_certificates(certificates.into_owned());
            }
        }
        channel.send(&(), &[]).await
    }

    async fn drain(&self) {
        self.acceptors.lock().await.close().await;
        self.server.drain();
        let _ = timeout(DRAIN_TIMEOUT, self.workers.wait_until_idle()).await;
    }
}
