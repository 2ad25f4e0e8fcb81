//! Runs the distribution's rsync(1) over a stream between two daemons, so that no port is opened.
//!
//! The sender's rsync starts this binary as its remote shell (`-e`). That process connects to the daemon's Unix socket,
//! sends the options for the receiving rsync, and then copies all bytes. The receiving daemon starts `rsync --server`
//! itself, in a directory of its choice. The stream carries length-prefixed chunks, and an empty chunk ends them.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    os::{fd::AsFd, unix::fs::DirBuilderExt},
    path::{Path, PathBuf},
    process::{ExitCode, Stdio},
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use nix::{
    sys::signal::{Signal, killpg},
    unistd::Pid,
};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{UnixListener, UnixStream},
    process::{Child, Command},
    time::timeout,
};

use super::{copies::DATA, digest::LOCAL_ATTRIBUTES};

/// The name of the machine's rsync.
pub const RSYNC: &str = "rsync";

/// The first argument of this binary as rsync's remote shell, and the variable with the path of the daemon's socket.
const SHELL_ARGUMENT: &str = "--rsync-shell";
const SOCKET_VARIABLE: &str = "FIZZ_RSYNC_SOCKET";

/// The options of the sender. They keep all attributes, and compare times to the nanosecond. The second `--xattrs`
/// includes the attributes that another rsync has stored in the volume, `user.rsync.%*`.
const OPTIONS: [&str; 10] = [
    "--archive",
    "--hard-links",
    "--acls",
    "--xattrs",
    "--xattrs",
    "--numeric-ids",
    "--delete",
    "--modify-window=-1",
    "--timeout=60",
    "--blocking-io",
];

/// How long the stream may be idle. rsync sends keep-alive messages, and gives up earlier.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

const CHUNK_BYTES_MAX: usize = 64 << 10;

/// How much of rsync's error output is kept.
const ERROR_BYTES_MAX: u64 = 512;

/// rsync's exit statuses if some files were not copied, and if some have vanished.
const PARTIAL: i32 = 23;
const VANISHED: i32 = 24;

/// How the receiver writes files. The two ways must not be combined: rsync 3.1.3 then makes holes in the wrong places,
/// and 3.2.7 keeps the old bytes of a file that now ends in zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteMode {
    /// A small change of a large file is a small write, but new holes are filled with zeros.
    InPlace,
    /// A changed file is rewritten, with holes.
    Sparse,
}

/// The programs that a copy needs.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The rsync program.
    pub rsync: PathBuf,
    /// The path of a Fizz binary, which is rsync's remote shell. It has no quotes in it.
    pub shell: String,
    /// The directory below which the remote shell's socket is created.
    pub run_dir: PathBuf,
}

impl Programs {
    /// The machine's rsync, and the running binary.
    #[must_use]
    pub fn installed(run_dir: &Path) -> Self {
        Self { rsync: RSYNC.into(), shell: own_binary(), run_dir: run_dir.to_owned() }
    }
}

/// The result of a run of rsync that has not failed altogether. The variants are ordered from best to worst.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// All files were copied.
    Complete,
    /// All files were copied, except those that were removed meanwhile.
    SourceFilesVanished,
    /// Some files were not copied, for this reason. Files that change during the run can cause that.
    Partial(String),
}

/// A running rsync with its children. Dropping it kills them.
struct Process(Child);

impl Process {
    fn spawn(command: &mut Command) -> Result<Self, String> {
        let child = command.process_group(0).stderr(Stdio::piped()).kill_on_drop(true).spawn();
        child.map(Self).map_err(|error| {
            if error.kind() == io::ErrorKind::NotFound {
                "rsync is not installed; install the `rsync` package on that node".to_owned()
            } else {
                format!("can't run rsync: {error}")
            }
        })
    }

    async fn wait(&mut self) -> Result<Outcome, String> {
        let mut output = vec![];
        if let Some(mut stderr) = self.0.stderr.take() {
            // Without the output, the status still tells of a failure.
            drop((&mut stderr).take(ERROR_BYTES_MAX).read_to_end(&mut output).await);
            drop(tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await);
        }
        let status =
            self.0.wait().await.map_err(|error| format!("can't wait for rsync: {error}"))?;
        let output = String::from_utf8_lossy(&output);
        let reason =
            format!("rsync failed ({status}): {}", output.lines().next().unwrap_or_default());
        match status.code() {
            Some(0) => Ok(Outcome::Complete),
            Some(VANISHED) => Ok(Outcome::SourceFilesVanished),
            Some(PARTIAL) => Ok(Outcome::Partial(reason)),
            Some(_) | None => Err(reason),
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // `id` is `None` once the child is reaped, so the signal can't reach a process that has reused the id.
        if let Some(id) = self.0.id().and_then(|id| i32::try_from(id).ok()) {
            let _ = killpg(Pid::from_raw(id), Signal::SIGKILL);
        }
    }
}

/// Checks that rsync can be run.
pub async fn check_installed() -> Result<(), String> {
    let mut command = Command::new(RSYNC);
    Process::spawn(command.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()))?
        .wait()
        .await
        .map(drop)
}

/// The sending rsync, which waits for the other side.
pub struct Sender {
    process: Process,
    shell: UnixStream,
    /// The options for [`receive`].
    pub receiver_options: Vec<String>,
}

impl Sender {
    /// Starts rsync for a directory or a file. `mode` says how the receiver writes.
    pub async fn start(
        programs: &Programs,
        source: &Path,
        is_directory: bool,
        mode: WriteMode,
    ) -> Result<Self, String> {
        let failed = |error: io::Error| format!("can't connect to rsync: {error}");
        let socket = Socket::bind(&programs.run_dir).map_err(failed)?;
        let mut source = source.as_os_str().to_owned();
        source.push(if is_directory { "/" } else { "" });
        let mut command = Command::new(&programs.rsync);
        command.args(OPTIONS).arg(match mode {
            WriteMode::InPlace => "--inplace",
            WriteMode::Sparse => "--sparse",
        });
        command.args(attribute_filters("s"));
        command.arg("-e").arg(format!("'{}' {SHELL_ARGUMENT}", programs.shell));
        command.arg(source).arg(format!("node:{DATA}")).env(SOCKET_VARIABLE, &socket.path);
        let mut process = Process::spawn(command.stdin(Stdio::null()).stdout(Stdio::null()))?;
        let connected = async {
            let (mut shell, _) = socket.listener.accept().await?;
            let mut chunk = vec![0; CHUNK_BYTES_MAX];
            let options = serde_json::from_slice(read_chunk(&mut shell, &mut chunk).await?)?;
            Ok((shell, options))
        };
        let (shell, receiver_options) = tokio::select! {
            connected = connected => connected.map_err(failed)?,
            _ = process.0.wait() => {
                return Err(process.wait().await.err().unwrap_or("rsync exited early".to_owned()));
            }
        };
        Ok(Self { process, shell, receiver_options })
    }

    /// Sends the files, and adds the bytes to `sent_bytes`. The outer error is one of the stream, the inner of rsync.
    pub async fn run(
        mut self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin + Send),
        sent_bytes: &AtomicU64,
    ) -> io::Result<Result<Outcome, String>> {
        let (output, input) = self.shell.into_split();
        let ended = async { Ok(self.process.wait().await) };
        Ok(tokio::try_join!(copy_both_ways(stream, output, input, sent_bytes), ended)?.1)
    }
}

/// Receives files into the entry `data` of a directory. The outer error is one of the stream, the inner of rsync.
pub async fn receive(
    rsync: &Path,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin + Send),
    options: &[String],
    directory: &Path,
) -> io::Result<Result<Outcome, String>> {
    let is_allowed = |option: &String| option.starts_with('-') && option != "--sender";
    if options.first().is_none_or(|option| option != "--server") || !options.iter().all(is_allowed)
    {
        return Err(io::Error::other(format!(
            "invalid options for an rsync receiver: {options:?}"
        )));
    }
    let mut command = Command::new(rsync);
    command.args(options).args(attribute_filters("")).args([".", DATA]).current_dir(directory);
    let process = Process::spawn(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
    let mut process = process.map_err(io::Error::other)?;
    let pipes = process.0.stdout.take().zip(process.0.stdin.take());
    let (output, input) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
    let ended = async { Ok(process.wait().await) };
    let sent_bytes = AtomicU64::new(0);
    Ok(tokio::try_join!(copy_both_ways(stream, output, input, &sent_bytes), ended)?.1)
}

/// The rules that leave out the extended attributes of a machine. They replace rsync's own rule for `system.*`.
///
/// Each side sets them itself, and the modifier `s` keeps the sender from passing them on: rsync 3.1.3 would turn them
/// into rules for the names of files.
fn attribute_filters(modifier: &str) -> [String; LOCAL_ATTRIBUTES.len()] {
    LOCAL_ATTRIBUTES.map(|prefix| format!("--filter=-x{modifier} {prefix}*"))
}

/// Connects the output and the input of a local rsync to the stream, until both sides have ended.
async fn copy_both_ways(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin + Send),
    mut output: impl AsyncRead + Unpin + Send,
    mut input: impl AsyncWrite + Unpin + Send,
    sent_bytes: &AtomicU64,
) -> io::Result<()> {
    let (mut from_peer, mut to_peer) = tokio::io::split(stream);
    let send = async {
        let mut chunk = vec![0; 4 + CHUNK_BYTES_MAX];
        loop {
            // The exit status tells why rsync's output has broken off.
            let length = output.read(&mut chunk[4..]).await.unwrap_or(0);
            chunk[..4].copy_from_slice(&(length as u32).to_be_bytes());
            timeout(IDLE_TIMEOUT, to_peer.write_all(&chunk[..4 + length])).await??;
            timeout(IDLE_TIMEOUT, to_peer.flush()).await??;
            sent_bytes.fetch_add(length as u64, Ordering::Relaxed);
            if length == 0 {
                return Ok::<(), io::Error>(());
            }
        }
    };
    // This future owns `input`, so rsync's input is closed when it ends.
    let forward = async move {
        let mut chunk = vec![0; CHUNK_BYTES_MAX];
        loop {
            match read_chunk(&mut from_peer, &mut chunk).await? {
                [] => return Ok(()),
                // If rsync has exited, the remaining chunks are still read: other messages follow on the stream.
                bytes => drop(input.write_all(bytes).await),
            }
        }
    };
    tokio::try_join!(send, forward).map(drop)
}

async fn read_chunk<'a>(
    reader: &mut (impl AsyncRead + Unpin + Send),
    buffer: &'a mut [u8],
) -> io::Result<&'a [u8]> {
    let length = timeout(IDLE_TIMEOUT, reader.read_u32()).await??;
    let chunk = buffer.get_mut(..length as usize).ok_or(io::ErrorKind::InvalidData)?;
    timeout(IDLE_TIMEOUT, reader.read_exact(chunk)).await??;
    Ok(chunk)
}

/// The socket for one remote shell, in a directory that only the daemon's user can enter. Dropping it removes its file.
struct Socket {
    listener: UnixListener,
    path: PathBuf,
}

impl Socket {
    fn bind(run_dir: &Path) -> io::Result<Self> {
        static COUNT: AtomicU64 = AtomicU64::new(0);
        let directory = run_dir.join("rsync");
        fs::create_dir_all(run_dir)?;
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let path = directory.join(COUNT.fetch_add(1, Ordering::Relaxed).to_string());
        super::copies::remove(&path)?;
        Ok(Self { listener: UnixListener::bind(&path)?, path })
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        // The next socket of this name replaces a file that is left.
        drop(fs::remove_file(&self.path));
    }
}

/// A path of the running binary without quotes in it. It is valid even if the file was replaced.
fn own_binary() -> String {
    let path = std::env::current_exe().ok().filter(|path| path.is_file());
    let path = path.and_then(|path| path.into_os_string().into_string().ok());
    path.filter(|path| !path.contains('\''))
        .unwrap_or_else(|| format!("/proc/{}/exe", std::process::id()))
}

/// Runs as rsync's remote shell if the arguments ask for that. Returns `None` otherwise.
#[must_use]
pub fn remote_shell(arguments: &[String]) -> Option<ExitCode> {
    let (_, command) = arguments.split_first().filter(|(first, _)| *first == SHELL_ARGUMENT)?;
    // The command is `HOST rsync OPTIONS . DESTINATION`.
    let options =
        command.iter().skip(2).take_while(|argument| *argument != ".").collect::<Vec<_>>();
    Some(if connect_to_daemon(&options).is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn connect_to_daemon(options: &[&String]) -> io::Result<()> {
    let path = std::env::var_os(SOCKET_VARIABLE).ok_or(io::ErrorKind::NotFound)?;
    let mut socket = std::os::unix::net::UnixStream::connect(path)?;
    let options = serde_json::to_vec(options)?;
    socket.write_all(&(options.len() as u32).to_be_bytes())?;
    socket.write_all(&options)?;
    // As files, standard input and output have no buffers that would hold bytes back.
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    let output = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let to_daemon = socket.try_clone()?;
    std::thread::spawn(move || {
        drop(copy(input, &to_daemon));
        drop(to_daemon.shutdown(std::net::Shutdown::Write));
    });
    copy(socket, output)
}

fn copy(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut chunk = vec![0; CHUNK_BYTES_MAX];
    loop {
        match from.read(&mut chunk)? {
            0 => return Ok(()),
            length => to.write_all(&chunk[..length])?,
        }
    }
}
