//! One SSH login that all commands share, with a local socket that `ssh` forwards to the daemon's socket on a node.
//!
//! The user's own `ssh` logs in, with the keys, agents, jump hosts and prompts of the user's configuration. It stays in
//! the background as the control master (ssh_config(5), `ControlMaster`), and exits after ten idle minutes. The first
//! command logs in under a lock, for which others wait. So a hundred commands at once need one login. If a node does
//! not answer or is not in the context's cluster, the next one is tried. If its `sshd` forbids forwarding, commands use a
//! [tunnel](super::stdio) through the same login.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, IsTerminal, Read, Seek, Write},
    os::unix::{
        fs::{DirBuilderExt, MetadataExt, OpenOptionsExt},
        process::ExitStatusExt,
    },
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use hyper::HeaderMap;
use nix::{sys::signal::Signal, unistd::geteuid};
use serde::{Deserialize, Serialize};
use tokio::{
    net::UnixStream,
    process::Command,
    time::{sleep, timeout},
};

use super::{
    cluster_check::{ClusterCheck, Rejection},
    control_files::{ConnectionFiles, SocketState, explain_unresponsive_daemon},
    file::Context,
    ssh::{CANNOT_RUN, login_failed, login_options},
    stdio::Tunnel,
};
use crate::{
    error::Error,
    notice::{Notice, Notifier},
};

/// The environment variable whose value 0 makes each command log in itself.
const MULTIPLEX_VARIABLE: &str = "FIZZ_SSH_MULTIPLEX";

/// How long a tunnel through a new login may take to open.
const TUNNEL_TIMEOUT: Duration = Duration::from_secs(20);

/// The timeout of a command to the control master.
const CONTROL_TIMEOUT: Duration = Duration::from_secs(10);

/// How long the control master may take to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// The interval of retries and checks.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How often a connection is retried while the backlog of the socket is full.
const CONNECT_RETRIES_MAX: u32 = 250;

/// How often a command starts over because another one has replaced the login in the meantime.
const ATTEMPTS_MAX: u32 = 5;

/// After this time a command reports that it waits for the login of another command.
const LOCK_NOTE_DELAY: Duration = Duration::from_secs(3);

/// How a command reaches the daemon through the shared login.
pub(super) enum Access {
    /// By this connection to the forwarded socket.
    Socket(UnixStream),
    /// By a tunnel to this node.
    Tunnel(String),
}

/// The locked file of the login result.
struct LoginLock {
    file: File,
    /// Whether another command held the lock.
    has_waited: bool,
}

/// The shared login of a context.
#[derive(Debug)]
pub(super) struct ControlMaster {
    /// The name of the context: the user's saved settings for this daemon, as in `docker context`.
    name: String,
    context: Context,
    files: ConnectionFiles,
    /// Gets warnings about nodes that do not answer. Without it no user can answer prompts, so no login is tried.
    notifier: Option<Notifier>,
}

/// The result of a login, for the commands that waited for it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum LoginResult {
    /// The login to this node succeeded.
    Node(String),
    /// The login to this node succeeded, but its socket cannot be forwarded.
    Tunnel(String),
    /// The login failed at every node.
    Failed {
        #[serde(rename = "what")]
        message: String,
        hint: String,
    },
}

impl ControlMaster {
    /// The shared login of a context, unless the user has turned sharing off.
    pub(super) fn for_context(
        name: &str,
        context: &Context,
        notifier: Option<Notifier>,
    ) -> Result<Option<Self>, Error> {
        if std::env::var_os(MULTIPLEX_VARIABLE).is_some_and(|value| value == "0") {
            return Ok(None);
        }
        let name = name.to_owned();
        let files = connection_files(context)?;
        Ok(Some(Self { name, context: context.clone(), files, notifier }))
    }

    /// Opens a connection to a daemon of the context's cluster. Logs in, if no login to one exists.
    pub(super) async fn connect(&self, check: &ClusterCheck) -> Result<Access, Error> {
        if let Some(LoginResult::Node(node)) = self.login_result()
            && check.is_valid_for(&node)
            && let Ok(stream) = self.open_socket().await
        {
            return Ok(Access::Socket(stream));
        }
        for _ in 0..ATTEMPTS_MAX {
            let previous_id = self.socket_id();
            if let Some(LoginResult::Tunnel(node)) = self.login_result()
                && self.run_ssh(self.files.check_args()).await == Some(0)
            {
                return Ok(Access::Tunnel(node));
            }
            // While another command logs in, the node is not known yet.
            let node = self.node().unwrap_or_else(|| self.context.ssh_nodes.join(" or "));
            if let Err(rejection) = self.probe(&node, check).await {
                let Some(notifier) = &self.notifier else {
                    return Err(Error::Failed(format!("not logged in to `{}`", self.name)));
                };
                let LoginLock { file: lock, has_waited } = self.lock_login(notifier).await?;
                if has_waited
                    && let Some(LoginResult::Failed { message, hint }) = read_login_result(&lock)
                {
                    return Err(Error::Daemon { message, hint });
                }
                let is_tunnel = matches!(read_login_result(&lock), Some(LoginResult::Tunnel(_)));
                let has_answered = !matches!(rejection, Rejection::Silent);
                if self.socket_id() != previous_id || (has_waited && (is_tunnel || has_answered)) {
                    // Another command has logged in in the meantime.
                    continue;
                }
                let rejected = has_answered.then(|| (node.as_str(), rejection.into_error(&node)));
                if let LoginResult::Tunnel(node) =
                    self.log_in(notifier, lock, check, rejected).await?
                {
                    return Ok(Access::Tunnel(node));
                }
            }
            if let Ok(stream) = self.open_socket().await {
                return Ok(Access::Socket(stream));
            }
        }
        Err(Error::Daemon {
            message: format!("the SSH connection for context `{}` keeps closing", self.name),
            hint: format!("check its log: {}", self.files.log.display()),
        })
    }

    /// The path of the control master's socket.
    pub(super) fn control_path(&self) -> &Path {
        &self.files.control
    }

    /// Ends the SSH connection, if there is one.
    pub(super) async fn close(&self, notifier: &Notifier) -> Result<(), Error> {
        let lock = self.lock_login(notifier).await?.file;
        self.end_control_master().await;
        write_login_result(&lock, None)
    }

    /// The node of the last login, if that succeeded.
    pub(super) fn node(&self) -> Option<String> {
        match self.login_result()? {
            LoginResult::Node(node) | LoginResult::Tunnel(node) => Some(node),
            LoginResult::Failed { .. } => None,
        }
    }

    fn login_result(&self) -> Option<LoginResult> {
        read_login_result(&File::open(&self.files.login).ok()?)
    }

    /// Connects to the forwarded socket. Its backlog may be full for a moment when many commands start at once.
    async fn open_socket(&self) -> io::Result<UnixStream> {
        let mut retries = 0;
        loop {
            match UnixStream::connect(&self.files.socket).await {
                Err(error)
                    if error.kind() == io::ErrorKind::WouldBlock
                        && retries < CONNECT_RETRIES_MAX =>
                {
                    retries += 1;
                    sleep(POLL_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    /// Checks that a daemon of the context's cluster answers at the forwarded socket.
    async fn probe(&self, node: &str, check: &ClusterCheck) -> Result<(), Rejection> {
        let stream = self.open_socket().await.map_err(|_| Rejection::Silent)?;
        check.verify(node, stream, HeaderMap::new()).await
    }

    /// Identifies the forwarded socket by its inode and its time of change. Each login creates a new socket.
    fn socket_id(&self) -> Option<(u64, i64, i64)> {
        let metadata = fs::symlink_metadata(&self.files.socket).ok()?;
        Some((metadata.ino(), metadata.ctime(), metadata.ctime_nsec()))
    }

    /// Locks the file of the login result.
    async fn lock_login(&self, notifier: &Notifier) -> Result<LoginLock, Error> {
        let path = self.files.login.display();
        let lock_error = || Error::io(format!("can't lock {path}"));
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(&self.files.login).map_err(lock_error())?;
        if file.try_lock().is_ok() {
            return Ok(LoginLock { file, has_waited: false });
        }
        let mut waiting = tokio::task::spawn_blocking(move || file.lock().map(|()| file));
        let result = match timeout(LOCK_NOTE_DELAY, &mut waiting).await {
            Ok(result) => result,
            Err(_) => {
                notifier.notify(Notice::Waiting("Waiting for another command to log in over SSH"));
                waiting.await
            }
        };
        let file =
            result.map_err(|error| Error::Failed(error.to_string()))?.map_err(lock_error())?;
        Ok(LoginLock { file, has_waited: true })
    }

    /// Logs in to the first node where a daemon of the context's cluster answers. `rejected` is the node of the last
    /// login and its error, if its daemon has answered. That error is reported without another login.
    async fn log_in(
        &self,
        notifier: &Notifier,
        lock: File,
        check: &ClusterCheck,
        rejected: Option<(&str, Error)>,
    ) -> Result<LoginResult, Error> {
        // An interrupted login has no result.
        write_login_result(&lock, None)?;
        self.end_control_master().await;
        let (first, mut known_error) = rejected.unzip();
        let others = self.context.ssh_nodes.iter().map(String::as_str);
        let nodes: Vec<&str> =
            first.into_iter().chain(others.filter(|it| first != Some(*it))).collect();
        let mut nodes = nodes.into_iter().peekable();
        while let Some(node) = nodes.next() {
            let result = match known_error.take() {
                Some(error) => Err(error),
                None => self.log_in_to(node, check).await,
            };
            match result {
                Ok(result) => return write_login_result(&lock, Some(&result)).map(|()| result),
                Err(Error::Daemon { message, hint }) => match nodes.peek() {
                    Some(next) => {
                        notifier.notify(Notice::Warning(&format!("{message}; trying {next}")))
                    }
                    None => {
                        let result =
                            LoginResult::Failed { message: message.clone(), hint: hint.clone() };
                        write_login_result(&lock, Some(&result))?;
                        return Err(Error::Daemon { message, hint });
                    }
                },
                Err(error) => return Err(error),
            }
        }
        Err(Error::Usage(format!("context `{}` has no nodes", self.name)))
    }

    /// Starts the control master, which logs in to a node.
    pub(super) async fn start(&self, node: &str) -> Result<(), Error> {
        drop(fs::remove_file(&self.files.log));
        // `ssh` prompts on the terminal itself. A pipe would stay open for as long as the control master runs.
        let messages = if io::stderr().is_terminal() { Stdio::inherit() } else { Stdio::null() };
        let status = Command::new("ssh")
            .args(self.files.login_args(login_options(&self.context, node).await, node))
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(messages)
            .status()
            .await
            .map_err(Error::io(CANNOT_RUN))?;
        if status.signal() == Some(Signal::SIGINT as i32) {
            return Err(Error::Interrupted);
        }
        if !status.success() {
            let log = fs::read_to_string(&self.files.log).unwrap_or_default();
            return Err(login_failed(&self.context, node, &log));
        }
        Ok(())
    }

    /// Logs in to a node, and finds a way to its daemon.
    async fn log_in_to(&self, node: &str, check: &ClusterCheck) -> Result<LoginResult, Error> {
        self.start(node).await?;
        let error = match self.reach_daemon(node, check).await {
            Ok(result) => return Ok(result),
            Err(Rejection::Silent) => self.explain_silence(node).await,
            Err(rejection) => rejection.into_error(node),
        };
        self.end_control_master().await;
        Err(error)
    }

    async fn reach_daemon(
        &self,
        node: &str,
        check: &ClusterCheck,
    ) -> Result<LoginResult, Rejection> {
        if self.run_ssh(self.files.forward_args(self.context.socket())).await == Some(0) {
            match self.probe(node, check).await {
                Err(Rejection::Silent) => {}
                result => return result.map(|()| LoginResult::Node(node.to_owned())),
            }
        }
        // A refusal by `sshd` and a daemon that is not running look the same so far.
        let tunnel = Tunnel::open(&self.context, node, Some(self.control_path()));
        let Ok(Ok(tunnel)) = timeout(TUNNEL_TIMEOUT, tunnel).await else {
            return Err(Rejection::Silent);
        };
        tunnel.verify(check).await.map(|()| LoginResult::Tunnel(node.to_owned()))
    }

    /// The error for a node where the login has succeeded, but no daemon answers.
    async fn explain_silence(&self, node: &str) -> Error {
        let socket = self.context.socket();
        let state = SocketState {
            exists: self.test_socket("-S", socket).await,
            is_writable: self.test_socket("-w", socket).await,
        };
        let (message, hint) = explain_unresponsive_daemon(node, socket, state);
        Error::Daemon { message, hint }
    }

    /// Runs `test` with a flag on the node's socket. `None` if that gives no answer.
    async fn test_socket(&self, flag: &str, socket: &str) -> Option<bool> {
        match self.run_ssh(self.files.test_args(flag, socket)).await {
            Some(0) => Some(true),
            Some(1) => Some(false),
            Some(_) | None => None,
        }
    }

    /// Ends the control master, and removes the files that it left. A control master that was killed leaves files, too.
    pub(super) async fn end_control_master(&self) {
        if self.run_ssh(self.files.exit_args()).await == Some(0) {
            // Waits until the old control master has removed its socket. Otherwise it could remove its successor's.
            let is_gone = async {
                while self.files.control.exists() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            drop(timeout(EXIT_TIMEOUT, is_gone).await);
        }
        for file in [&self.files.control, &self.files.socket, &self.files.log] {
            drop(fs::remove_file(file));
        }
    }

    /// Runs `ssh` with these arguments for the control master. Returns its exit status, if it exited in time.
    async fn run_ssh(&self, args: Vec<String>) -> Option<i32> {
        let mut command = Command::new("ssh");
        command.args(args).current_dir("/").kill_on_drop(true);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        timeout(CONTROL_TIMEOUT, command.status()).await.ok()?.ok()?.code()
    }
}

/// Reads the result of the last login. `None` if the file has none.
fn read_login_result(mut file: &File) -> Option<LoginResult> {
    let mut text = String::new();
    file.rewind().ok()?;
    file.read_to_string(&mut text).ok()?;
    serde_json::from_slice(text.as_bytes()).ok()
}

/// Replaces the result of the last login. `None` empties the file.
fn write_login_result(mut file: &File, login: Option<&LoginResult>) -> Result<(), Error> {
    let text = login.and_then(|login| serde_json::to_string(login).ok()).unwrap_or_default();
    let result = file.set_len(0).and_then(|()| file.rewind());
    let result = result.and_then(|()| file.write_all(text.as_bytes()));
    result.map_err(Error::io("can't record which node is in use"))
}

/// The files of a context's connection, in a directory that only the user can access.
fn connection_files(context: &Context) -> Result<ConnectionFiles, Error> {
    let runtime = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    // After `sudo -E` this is the directory of another user.
    let runtime = runtime.filter(|path| path.is_absolute() && is_owned_by_user(path));
    let runtime = runtime.map(|path| path.join("fizz"));
    if let Some(directory) = runtime
        && let Some(files) = ConnectionFiles::in_directory(&directory, context)
        && create_private_directory(&directory).is_ok()
    {
        return Ok(files);
    }
    let directory = PathBuf::from(format!("/tmp/fizz-{}", geteuid()));
    create_private_directory(&directory).map_err(Error::io(format!(
        "no safe directory for SSH sockets; set XDG_RUNTIME_DIR, or fix {}",
        directory.display()
    )))?;
    ConnectionFiles::in_directory(&directory, context)
        .ok_or_else(|| Error::Failed(format!("the path {} is too long", directory.display())))
}

fn is_owned_by_user(directory: &Path) -> bool {
    fs::symlink_metadata(directory)
        .is_ok_and(|metadata| metadata.is_dir() && metadata.uid() == geteuid().as_raw())
}

/// Creates a directory that only the user can access. An existing one is checked, as another user may have created it,
/// or a symbolic link in its place.
fn create_private_directory(directory: &Path) -> io::Result<()> {
    match DirBuilder::new().mode(0o700).create(directory) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let is_private = fs::symlink_metadata(directory)?.mode() & 0o077 == 0;
    if is_owned_by_user(directory) && is_private {
        Ok(())
    } else {
        Err(io::Error::other("other users can access it, or you don't own it"))
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;

    #[test]
    fn a_directory_that_others_can_access_is_refused() {
        let root = std::env::temp_dir().join(format!("fizz-forward-{}", std::process::id()));
        fs::create_dir_all(&root).unwrap();
        let directory = root.join("fizz");
        create_private_directory(&directory).unwrap();
        create_private_directory(&directory).unwrap();
        assert_eq!(fs::metadata(&directory).unwrap().mode() & 0o777, 0o700);
        fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).unwrap();
        assert!(create_private_directory(&directory).is_err());
        symlink(&directory, root.join("link")).unwrap();
        assert!(create_private_directory(&root.join("link")).is_err());
        assert!(create_private_directory(&root.join("none/fizz")).is_err());
        fs::remove_dir_all(root).unwrap();
    }

    #[test]
    fn the_login_result_is_read_as_written() {
        let path = std::env::temp_dir().join(format!("fizz-outcome-{}", std::process::id()));
        let mut options = OpenOptions::new();
        let file = options.read(true).write(true).create(true).truncate(true).open(&path).unwrap();
        assert_eq!(read_login_result(&file), None);
        let failed = LoginResult::Failed { message: "no way to node1".into(), hint: "look".into() };
        for result in [failed, LoginResult::Node("node2".into())] {
            write_login_result(&file, Some(&result)).unwrap();
            assert_eq!(read_login_result(&file), Some(result));
        }
        write_login_result(&file, None).unwrap();
        assert_eq!(read_login_result(&file), None);
        fs::remove_file(path).unwrap();
    }
}
