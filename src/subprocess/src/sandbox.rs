//! A subprocess, from its own side: drops its privileges, and serves its control socket until it is time to drain.

use std::{
    fs::{File, OpenOptions},
    io::{self, Write},
    num::NonZero,
    os::{
        fd::AsRawFd,
        unix::{
            fs::{MetadataExt, OpenOptionsExt},
            net::UnixListener,
        },
    },
    path::Path,
    process::ExitCode,
    sync::Arc,
    thread,
    time::Duration,
};

use nix::{
    libc,
    sys::{
        resource::{Resource, getrlimit, setrlimit},
        stat::{Mode, umask},
    },
    unistd::setsid,
};
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::{Mutex, MutexGuard},
    task::JoinSet,
    time::sleep,
};
use tokio_util::sync::CancellationToken;

use crate::{Build, Channel, Program, privileges};

/// The descriptors that are kept for listeners, event loops and control connections.
const RESERVED_DESCRIPTORS: u64 = 256;

/// How often the process checks whether it is still wanted.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// What a subprocess keeps after it has dropped its privileges.
pub struct Sandbox {
    /// The number of cores that it can use.
    pub cores: usize,
    /// The number of connections that it can have open.
    pub descriptors: u64,
    build: Build,
    socket_file: File,
    acceptors: Mutex<Acceptors>,
    /// Cancelled when the daemon has asked the process to drain.
    stop: CancellationToken,
}

/// The listening sockets, and a task for each.
#[derive(Default)]
pub struct Acceptors {
    listeners: Vec<Arc<dyn AsRawFd + Send + Sync>>,
    tasks: JoinSet<()>,
}

impl Acceptors {
    /// Starts the task that accepts the connections at a socket, on the current runtime.
    pub fn add(
        &mut self,
        listener: Arc<dyn AsRawFd + Send + Sync>,
        accept: impl Future<Output = ()> + Send + 'static,
    ) {
        self.listeners.push(listener);
        self.tasks.spawn(accept);
    }
}

impl Sandbox {
    /// Drops all privileges, and calls `main` with the bound control socket. Writes a fatal error to the log.
    ///
    /// The calling process must have one thread, and must not use any descriptor but the standard streams.
    pub fn run(
        program: &Program,
        control: &Path,
        main: impl FnOnce(&'static Self, UnixListener) -> io::Result<()>,
    ) -> ExitCode {
        let entered = Self::enter(program, control);
        match entered.and_then(|(sandbox, listener)| main(Box::leak(Box::new(sandbox)), listener)) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                let _ = writeln!(io::stderr(), "{error}");
                ExitCode::FAILURE
            }
        }
    }

    fn enter(program: &Program, control: &Path) -> io::Result<(Self, UnixListener)> {
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        privileges::close_inherited_descriptors()?;
        // Leave the daemon's process group, to avoid its signals. This fails if the process is a group leader already.
        let _ = setsid();
        umask(Mode::S_IRWXG | Mode::S_IRWXO);
        let build = Build::of_binary(Path::new("/proc/self/exe"))?;
        let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard)?;
        let listener = UnixListener::bind(control)?;
        listener.set_nonblocking(true)?;
        // Unlike a descriptor of the directory, this one is no way out of the chroot.
        let socket_file = OpenOptions::new().read(true).custom_flags(libc::O_PATH).open(control)?;
        privileges::drop_all(&control.with_file_name("empty"), program.process_name)?;
        let descriptors = hard.saturating_sub(RESERVED_DESCRIPTORS);
        let acceptors = Mutex::default();
        let stop = CancellationToken::new();
        Ok((Self { cores, descriptors, build, socket_file, acceptors, stop }, listener))
    }

    /// Runs a `session` for each connection to the control socket, and calls `is_wanted` every two seconds. Returns when the
    /// daemon says so, on `SIGTERM`, when the socket's file is deleted or replaced, and when `is_wanted` returns false.
    ///
    /// By then, the listening sockets and the control connections are closed, so the daemon starts a successor.
    pub async fn serve<Session: Future<Output = io::Result<()>> + Send + 'static>(
        &self,
        listener: UnixListener,
        session: impl Fn(Channel) -> Session,
        is_wanted: impl Fn() -> bool,
    ) -> io::Result<()> {
        let listener = tokio::net::UnixListener::from_std(listener)?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut sessions = JoinSet::new();
        let accept = async {
            loop {
                match listener.accept().await {
                    Ok((stream, _)) => drop(sessions.spawn(session(Channel::new(stream)))),
                    Err(_) => sleep(CHECK_INTERVAL).await,
                }
                while sessions.try_join_next().is_some() {}
            }
        };
        let check = async {
            // No daemon can reach a process whose socket has no name.
            while self.socket_file.metadata().is_ok_and(|file| file.nlink() > 0) && is_wanted() {
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::select! {
            () = accept => {}
            () = check => {}
            () = self.stop.cancelled() => {}
            _ = terminate.recv() => {}
        }
        drop(listener);
        sessions.shutdown().await;
        drop(self.close_listeners().await);
        Ok(())
    }

    /// Answers [`Protocol::IDENTIFY`](crate::Protocol::IDENTIFY).
    pub async fn identify(&self, channel: &mut Channel) -> io::Result<()> {
        let acceptors = self.acceptors.lock().await;
        let sockets: Vec<_> = acceptors.listeners.iter().map(|it| it.as_raw_fd()).collect();
        channel.send_with_sockets(&self.build, &sockets).await
    }

    /// Answers [`Protocol::DRAIN`](crate::Protocol::DRAIN), and ends [`Self::serve`].
    pub async fn drain(&self, channel: &mut Channel) -> io::Result<()> {
        let _stop_after_answer = self.stop.drop_guard_ref();
        drop(self.close_listeners().await);
        channel.send(&()).await
    }

    /// Closes the listening sockets, and lets the caller add others. Connections that were accepted stay open.
    pub async fn close_listeners(&self) -> MutexGuard<'_, Acceptors> {
        let mut acceptors = self.acceptors.lock().await;
        acceptors.tasks.shutdown().await;
        acceptors.listeners.clear();
        acceptors
    }
}
