//! The relay's process: answers the control socket, and drains.

use std::{
    ffi::OsString,
    io::{self, Write},
    num::NonZero,
    os::fd::{AsRawFd, OwnedFd},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
    thread,
    time::Duration,
};

use fizz_federation::Event;
use fizz_subprocess::{Channel, Sandbox};
use tokio::{
    net::{TcpListener, UnixListener},
    runtime,
    signal::unix::{SignalKind, signal},
    sync::Mutex,
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;

use crate::{
    control::{Peers, RELAY, Request},
    guest, host, import,
    relay::Relay,
};

const THREADS_MAX: usize = 4;

const TICK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a draining relay keeps its sessions for the clients that it has just accepted.
const SESSIONS_GRACE: Duration = Duration::from_secs(1);

/// How long a draining relay keeps its connections. It gets no configuration any more, so it could not revoke them.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

/// The path of the control socket, if these arguments of the program ask for the relay.
pub fn control_socket(arguments: impl Iterator<Item = OsString>) -> Option<PathBuf> {
    RELAY.control_socket(arguments)
}

/// Runs the relay until it has drained. It drains when the daemon says so, on `SIGTERM`, when the file of its control
/// socket is deleted or replaced, and when its configuration may be out of date.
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
    let threads = thread::available_parallelism().map_or(1, NonZero::get).min(THREADS_MAX);
    let (sandbox, listener) = Sandbox::enter(&RELAY, control)?;
    runtime::Builder::new_multi_thread().worker_threads(threads).enable_all().build()?.block_on(
        async {
            let relay = Relay::new(sandbox.descriptors)?;
            start(&relay);
            let (acceptors, stop) = (Mutex::default(), CancellationToken::new());
            let process = Arc::new(Process { sandbox, relay, acceptors, stop });
            process.serve_control(UnixListener::from_std(listener)?).await?;
            process.drain().await;
            Ok(())
        },
    )
}

/// Starts the tasks that run until a relay has retired.
pub(crate) fn start(relay: &Arc<Relay>) {
    let shared = Arc::clone(relay);
    relay.spawn(relay.retired.clone().run_until_cancelled_owned(async move {
        let tick = async {
            loop {
                shared.handle(Event::Tick);
                sleep(TICK_INTERVAL).await;
            }
        };
        tokio::join!(tick, guest::dial_neighbours(Arc::clone(&shared)))
    }));
}

struct Process {
    sandbox: Sandbox,
    relay: Arc<Relay>,
    acceptors: Mutex<Acceptors>,
    /// Cancelled when the daemon has asked the relay to drain.
    stop: CancellationToken,
}

/// The listening sockets, and a task for each.
#[derive(Default)]
struct Acceptors {
    listeners: Vec<Arc<TcpListener>>,
    tasks: JoinSet<()>,
}

impl Process {
    /// Answers the daemon until it is time to drain.
    async fn serve_control(self: &Arc<Self>, listener: UnixListener) -> io::Result<()> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut channels = JoinSet::new();
        while !self.sandbox.is_orphaned()
            && !self.relay.state().gateway.is_outdated(self.relay.now())
        {
            tokio::select! {
                Ok((stream, _)) = listener.accept() => drop(channels.spawn(Arc::clone(self).answer(Channel::new(stream)))),
                Some(_) = channels.join_next() => {}
                () = sleep(Duration::from_secs(2)) => {}
                () = self.stop.cancelled() => break,
                _ = terminate.recv() => break,
            }
        }
        channels.shutdown().await;
        Ok(())
    }

    async fn answer(self: Arc<Self>, mut channel: Channel) -> io::Result<()> {
        loop {
            match channel.receive().await? {
                (Request::Identify, _) => {
                    let acceptors = self.acceptors.lock().await;
                    let sockets: Vec<_> =
                        acceptors.listeners.iter().map(AsRawFd::as_raw_fd).collect();
                    channel.send(&self.sandbox.build, &sockets).await?;
                }
                (Request::Drain, _) => {
                    let _stop_after_answer = self.stop.drop_guard_ref();
                    self.listen(vec![], vec![]).await?;
                    return channel.send(&(), &[]).await;
                }
                (Request::Configure(key, config), _) => {
                    self.relay.configure(&key, config.into_owned())?;
                    channel.send(&(), &[]).await?;
                }
                (Request::Listen(peers), sockets) => {
                    self.listen(peers, sockets).await?;
                    channel.send(&(), &[]).await?;
                }
                (Request::Report, _) => channel.send(&self.relay.report(), &[]).await?,
            }
        }
    }

    async fn listen(&self, peers: Vec<Peers>, sockets: Vec<OwnedFd>) -> io::Result<()> {
        let mut acceptors = self.acceptors.lock().await;
        acceptors.tasks.shutdown().await;
        acceptors.listeners.clear();
        for (peers, socket) in peers.into_iter().zip(sockets) {
            let (relay, listener) =
                (Arc::clone(&self.relay), Arc::new(TcpListener::from_std(socket.into())?));
            acceptors.listeners.push(Arc::clone(&listener));
            match peers {
                Peers::Neighbours => {
                    acceptors.tasks.spawn(host::accept_neighbours(relay, listener))
                }
                Peers::ImportClients => {
                    acceptors.tasks.spawn(import::accept_clients(relay, listener))
                }
            };
        }
        Ok(())
    }

    async fn drain(&self) {
        let _ = self.listen(vec![], vec![]).await;
        sleep(SESSIONS_GRACE).await;
        self.relay.retired.cancel();
        self.relay.tasks.close();
        let _ = timeout(DRAIN_TIMEOUT, self.relay.tasks.wait()).await;
    }
}
