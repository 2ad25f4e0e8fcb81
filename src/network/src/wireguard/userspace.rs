//! Userspace WireGuard devices, each run by a separate process. This is the daemon's side: it starts a device's
//! process, finds a running one, and configures it.
//!
//! Messages call it the mesh device: it connects this node to all others.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io,
    os::unix::fs::{DirBuilderExt, OpenOptionsExt},
    path::PathBuf,
    process::Stdio,
    time::Duration,
};

use fizz_io::atomic_file;
use nix::{
    fcntl::{Flock, FlockArg},
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    process::{Child, Command},
    time::{sleep, timeout},
};

use super::{
    diff::{Change, DeviceStatus},
    uapi::{MESSAGE_BYTES_MAX, Request, parse_response},
};
use crate::{
    Namespace, NetworkError,
    links::{self, LinkKind},
};

/// The largest MTU: the buffers of `gotatun`, the WireGuard library, have 4,096 bytes, which include its own header.
pub(super) const MTU_MAX: u32 = 4_000;

/// How long a response may take. A process that does not respond is killed, and its tunnel with it. So this is long enough
/// for a very busy machine.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// How long a process may take to start, and to exit.
const START_TIMEOUT: Duration = Duration::from_secs(20);
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval of the checks whether it has started or exited.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Manages devices in processes.
#[derive(Clone, Debug)]
pub struct Userspace {
    /// The path of this binary. `/proc/self/exe` names the running one, even if the file was replaced.
    program: PathBuf,
    /// The directory of the processes' sockets, PID files and logs.
    directory: PathBuf,
}

impl Userspace {
    /// Uses a program for the processes, and a directory for their files, which a reboot may empty.
    #[must_use]
    pub fn new(program: impl Into<PathBuf>, directory: impl Into<PathBuf>) -> Self {
        Self { program: program.into(), directory: directory.into() }
    }

    /// Checks whether a process can provide a device.
    pub(super) fn probe(&self, host: &Namespace) -> Result<(), NetworkError> {
        let operation = "create a userspace WireGuard device".to_owned();
        if !cfg!(feature = "userspace-wireguard") {
            let feature = "such devices in a build without the `userspace-wireguard` feature";
            return Err(NetworkError::Unsupported { operation, feature });
        }
        host.run(|| OpenOptions::new().read(true).write(true).open("/dev/net/tun").map(drop))
            .map_err(|error| {
                let error = io::Error::new(error.kind(), format!("/dev/net/tun: {error}"));
                NetworkError::Refused { operation, error }
            })
    }

    /// Starts the process of a device if none runs. Returns whether one was started.
    pub(super) async fn create_device(
        &self,
        host: &Namespace,
        name: &str,
    ) -> Result<bool, NetworkError> {
        let operation = format!("start the WireGuard process for {name}");
        let refused = |error| NetworkError::Refused { operation: operation.clone(), error };
        let link = host
            .with_netlink(&operation, async |handle| {
                links::find_fizz_link(handle, name, LinkKind::Tun).await
            })
            .await?;
        if self.read_status(name).await.is_ok() && link.is_some() {
            return Ok(false);
        }
        // The process does not respond, or its link was removed.
        self.stop(name).await.map_err(refused)?;
        if !wait_until_removed(host, name, &operation).await? {
            let name = name.to_owned();
            let expected = "Fizz TUN device";
            return Err(NetworkError::NameTaken { operation, name, expected });
        }
        let child = self.start(host, name).map_err(refused)?;
        self.wait_for(name, child).await.map_err(refused)?;
        Ok(true)
    }

    fn start(&self, host: &Namespace, name: &str) -> io::Result<Child> {
        DirBuilder::new().recursive(true).mode(0o700).create(&self.directory)?;
        let mut options = OpenOptions::new();
        options.create(true).write(true).truncate(true).mode(0o600);
        let log = options.open(self.file(name, "log"))?;
        let mut command = Command::new(&self.program);
        command.arg0("fizz").arg("wireguard-device").args(["--name", name]).arg("--control");
        command.arg(self.file(name, "sock")).env_clear().current_dir("/").kill_on_drop(false);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        host.run(|| command.spawn())
    }

    /// Waits until a process responds. Fails if it exits.
    async fn wait_for(&self, name: &str, mut child: Child) -> io::Result<()> {
        let response = async {
            loop {
                match self.read_status(name).await {
                    Ok(_) => return Ok(()),
                    Err(error) if is_not_listening(&error) => {}
                    Err(error) => return Err(error),
                }
                if let Some(status) = child.try_wait()? {
                    let log = fs::read_to_string(self.file(name, "log")).unwrap_or_default();
                    let last_line = log.lines().next_back().unwrap_or("no output");
                    return Err(io::Error::other(format!("it exited ({status}): {last_line}")));
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        timeout(START_TIMEOUT, response).await?
    }

    /// Reads the status of a device.
    pub(super) async fn read_status(&self, name: &str) -> io::Result<DeviceStatus> {
        self.exchange(name, &Request::Get).await
    }

    /// Changes a device.
    pub(super) async fn apply(&self, name: &str, changes: &[Change]) -> io::Result<()> {
        for change in changes {
            self.exchange(name, &Request::Set(change.clone())).await?;
        }
        Ok(())
    }

    async fn exchange(&self, name: &str, request: &Request) -> io::Result<DeviceStatus> {
        let exchange = async {
            let mut stream = UnixStream::connect(self.file(name, "sock")).await?;
            stream.write_all(request.text().as_bytes()).await?;
            let mut response = Vec::new();
            let mut limited_stream = (&mut stream).take(MESSAGE_BYTES_MAX as u64 * 16);
            while !response.ends_with(b"\n\n") {
                if limited_stream.read_buf(&mut response).await? == 0 {
                    return Err(io::ErrorKind::UnexpectedEof.into());
                }
            }
            parse_response(&String::from_utf8_lossy(&response))
        };
        timeout(RESPONSE_TIMEOUT, exchange).await?
    }

    /// Stops the process of a device, and waits until its link is removed with it.
    pub(super) async fn remove(&self, host: &Namespace, name: &str) -> Result<(), NetworkError> {
        let operation = format!("stop the WireGuard process for {name}");
        let refused = |error| NetworkError::Refused { operation: operation.clone(), error };
        let was_running = self.stop(name).await.map_err(refused)?;
        // Without a process, a link of this name belongs to another program.
        if was_running && !wait_until_removed(host, name, &operation).await? {
            return Err(refused(io::ErrorKind::TimedOut.into()));
        }
        Ok(())
    }

    /// Stops the process of a device and removes its files. Returns whether there was one.
    async fn stop(&self, name: &str) -> io::Result<bool> {
        let mut was_running = false;
        for signal in [Signal::SIGTERM, Signal::SIGKILL] {
            let Some(process) = self.process(name)? else { break };
            was_running = true;
            match kill(process, signal) {
                Ok(()) | Err(nix::Error::ESRCH) => {}
                Err(error) => return Err(error.into()),
            }
            let exited = async {
                while self.process(name)?.is_some() {
                    sleep(POLL_INTERVAL).await;
                }
                io::Result::Ok(())
            };
            if let Ok(exited) = timeout(EXIT_TIMEOUT, exited).await {
                exited?;
                break;
            }
        }
        for extension in ["sock", "pid", "log"] {
            atomic_file::remove(&self.file(name, extension))?;
        }
        Ok(was_running)
    }

    /// The running process of a device: the one that holds the lock on its PID file.
    fn process(&self, name: &str) -> io::Result<Option<Pid>> {
        let file = match File::open(self.file(name, "pid")) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error),
        };
        match Flock::lock(file, FlockArg::LockSharedNonblock) {
            Ok(_) => Ok(None),
            Err((_, nix::Error::EWOULDBLOCK)) => {
                let pid = fs::read_to_string(self.file(name, "pid"))?;
                let pid = pid.trim().parse().map(Pid::from_raw);
                pid.map(Some).map_err(|_| io::Error::other("its process id is not recorded yet"))
            }
            Err((_, error)) => Err(error.into()),
        }
    }

    fn file(&self, name: &str, extension: &str) -> PathBuf {
        self.directory.join(format!("{name}.{extension}"))
    }
}

/// Waits until a link is removed: a process that exits releases its lock before its link. Returns false if it takes too long.
async fn wait_until_removed(
    host: &Namespace,
    name: &str,
    operation: &str,
) -> Result<bool, NetworkError> {
    let removed = host.with_netlink(operation, async |handle| {
        while links::find(handle, name).await?.is_some() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    });
    match timeout(EXIT_TIMEOUT, removed).await {
        Ok(removed) => removed.map(|()| true),
        Err(_) => Ok(false),
    }
}

/// Whether an error means that no process listens on a socket.
fn is_not_listening(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
}
