//! Runs restic. Credentials reach it through its environment, never through its arguments.

use std::{
    collections::BTreeMap,
    ffi::OsStr,
    fs::{self, DirBuilder},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{DirBuilderExt, PermissionsExt},
    },
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use nix::sys::{prctl::set_pdeathsig, signal::Signal};
use rand_core::{OsRng, RngCore};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    process::Command,
    time::timeout,
};
use zeroize::Zeroizing;

use crate::model::{
    spec::{BackupCredential, BackupRepository, BackupRepositoryKind},
    url::percent_encode,
};

/// The values of the secrets that open a repository.
pub type Credentials = BTreeMap<BackupCredential, Zeroizing<Vec<u8>>>;

/// The environment variables that restic inherits from the daemon.
const INHERITED_VARIABLES: [&str; 11] = [
    "PATH",
    "HOME",
    "TMPDIR",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "NO_PROXY",
    "http_proxy",
    "https_proxy",
    "no_proxy",
];

/// How much of restic's standard output and standard error is kept.
const STDOUT_BYTES_MAX: u64 = 64 << 20;
const STDERR_BYTES_MAX: u64 = 1 << 20;

/// The number of trailing lines of restic's standard error that an error message includes.
const MESSAGE_LINES_MAX: usize = 5;

/// The exit status of `restic backup` if it made a snapshot, but could not read all files.
pub(super) const EXIT_INCOMPLETE: i32 = 3;

/// Why restic failed.
#[derive(Debug, thiserror::Error)]
pub enum ResticError {
    /// The program was not found.
    #[error("restic is not installed; install the package `restic` there")]
    NotInstalled,
    /// The repository needs a credential that is not there.
    #[error("the repository needs {0}")]
    MissingCredential(&'static str),
    /// No repository was found at the location.
    #[error("restic: {0}")]
    NoRepository(String),
    /// Another process has a conflicting lock on the repository.
    #[error("restic: {0}")]
    Locked(String),
    /// restic was killed after its time limit.
    #[error("restic did not end within {} s", .0.as_secs())]
    TimedOut(Duration),
    /// restic failed with this message.
    #[error("restic: {0}")]
    Failed(String),
    /// restic could not be started, or its output not be read.
    #[error("can't run restic: {0}")]
    Io(#[from] io::Error),
}

/// The result of a run of restic that has not failed.
pub(super) struct Output {
    pub(super) status: i32,
    pub(super) stdout: Vec<u8>,
    /// The last lines of its standard error.
    pub(super) message: String,
}

/// Starts restic for one repository.
pub(super) struct Launcher {
    variables: Vec<(&'static str, Zeroizing<Vec<u8>>)>,
    /// Options for every run.
    options: Vec<String>,
    /// restic's working directory, with the files for `ssh`. It is removed with this value.
    directory: PathBuf,
    /// The password in the repository's URL, as `:PASSWORD@`.
    url_password: Option<Zeroizing<String>>,
}

impl Launcher {
    /// `run_dir` should be in memory, as an SSH key is written below it.
    pub(super) fn new(
        repository: &BackupRepository,
        credentials: &Credentials,
        cache_dir: &Path,
        run_dir: &Path,
    ) -> Result<Self, ResticError> {
        // As in restic's password files, white space around a value does not count.
        let value = |credential| {
            let value = credentials.get(&credential).map(|value| value.trim_ascii());
            value.filter(|value| !value.is_empty()).map(|value| Zeroizing::new(value.to_vec()))
        };
        let require =
            |credential, name| value(credential).ok_or(ResticError::MissingCredential(name));
        let mut launcher = Self {
            variables: vec![
                ("RESTIC_PASSWORD", require(BackupCredential::Password, "a password")?),
                ("RESTIC_CACHE_DIR", cache_dir.as_os_str().as_bytes().to_vec().into()),
            ],
            options: vec!["--cleanup-cache".to_owned()],
            directory: run_dir.join(format!("{:016x}", OsRng.next_u64())),
            url_password: None,
        };
        DirBuilder::new().recursive(true).mode(0o700).create(&launcher.directory)?;
        let mut location = Zeroizing::new(repository.to_string());
        match repository.kind() {
            BackupRepositoryKind::Directory => {}
            // Without keys, restic would use the rights of the machine, from its cloud's metadata service.
            BackupRepositoryKind::S3 => launcher.variables.extend([
                ("AWS_ACCESS_KEY_ID", require(BackupCredential::S3AccessKey, "an access key")?),
                ("AWS_SECRET_ACCESS_KEY", require(BackupCredential::S3SecretKey, "a secret key")?),
            ]),
            BackupRepositoryKind::Rest => {
                if let Some(password) = value(BackupCredential::RestPassword) {
                    let no_user = ResticError::MissingCredential("a user in its URL: USER@HOST");
                    let (user, host) = repository.as_str().split_once('@').ok_or(no_user)?;
                    let password = Zeroizing::new(format!(":{}@", percent_encode(&password)));
                    *location = [user, &password, host].concat();
                    launcher.url_password = Some(password);
                }
            }
            BackupRepositoryKind::Sftp { destination, port } => {
                let mut ssh = "ssh -o BatchMode=yes -o ConnectTimeout=20".to_owned();
                ssh += " -o ServerAliveInterval=30";
                if let Some(key) = value(BackupCredential::SshKey) {
                    launcher.write_file("key", &key)?;
                    ssh += " -o IdentitiesOnly=yes -i key";
                }
                if let Some(hosts) = value(BackupCredential::SshKnownHosts) {
                    launcher.write_file("known_hosts", &hosts)?;
                    ssh += " -o StrictHostKeyChecking=yes -o UserKnownHostsFile=known_hosts";
                }
                ssh.extend(port.map(|port| format!(" -p {port}")));
                launcher.options.push(format!("--option=sftp.command={ssh} {destination} -s sftp"));
            }
        }
        launcher.variables.push(("RESTIC_REPOSITORY", location.as_bytes().to_vec().into()));
        Ok(launcher)
    }

    fn write_file(&self, name: &str, lines: &[u8]) -> io::Result<()> {
        let path = self.directory.join(name);
        fs::write(&path, Zeroizing::new([lines, b"\n"].concat()))?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o600))
    }

    /// Runs restic. It is killed after `time_limit`, when the future is dropped, and when the daemon dies.
    pub(super) async fn run(
        &self,
        arguments: &[&str],
        time_limit: Duration,
    ) -> Result<Output, ResticError> {
        let mut child = self.command(arguments).spawn().map_err(|error| {
            let is_missing = error.kind() == io::ErrorKind::NotFound;
            if is_missing { ResticError::NotInstalled } else { error.into() }
        })?;
        let stdout = read_bounded(child.stdout.take(), STDOUT_BYTES_MAX);
        let stderr = read_bounded(child.stderr.take(), STDERR_BYTES_MAX);
        let ended = timeout(time_limit, async { tokio::try_join!(stdout, stderr, child.wait()) });
        let Ok(ended) = ended.await else {
            child.kill().await?;
            return Err(ResticError::TimedOut(time_limit));
        };
        let (stdout, stderr, status) = ended?;
        let mut stderr = String::from_utf8_lossy(&stderr).into_owned();
        if let Some(password) = &self.url_password {
            stderr = stderr.replace(password.as_str(), ":***@");
        }
        let lines: Vec<&str> = stderr.lines().map(str::trim).filter(|l| !l.is_empty()).collect();
        let message = lines[lines.len().saturating_sub(MESSAGE_LINES_MAX)..].join("; ");
        // restic has exit statuses for the following errors only since 0.17.
        match status.code() {
            Some(status @ (0 | EXIT_INCOMPLETE)) => Ok(Output { status, stdout, message }),
            _ if stderr.contains("Is there a repository at") => {
                Err(ResticError::NoRepository(message))
            }
            _ if stderr.contains("repository is already locked") => {
                Err(ResticError::Locked(message))
            }
            _ if message.is_empty() => Err(ResticError::Failed(status.to_string())),
            _ => Err(ResticError::Failed(message)),
        }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new("restic");
        let inherited = INHERITED_VARIABLES.map(|name| Some((name, std::env::var_os(name)?)));
        command
            .args(&self.options)
            .args(arguments)
            .env_clear()
            .envs(inherited.into_iter().flatten())
            .envs(self.variables.iter().map(|(name, value)| (name, OsStr::from_bytes(value))))
            .current_dir(&self.directory)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true);
        // A restic that outlived the daemon would finish its snapshot after the next daemon has unpaused the containers.
        // SAFETY: The closure makes one system call, prctl(2), and neither allocates nor takes a lock.
        unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
        command
    }
}

impl Drop for Launcher {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            tracing::warn!(%error, "restic's working directory was not removed");
        }
    }
}

/// Reads a pipe to its end, and returns its first bytes.
async fn read_bounded(pipe: Option<impl AsyncRead + Unpin>, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if let Some(mut pipe) = pipe {
        (&mut pipe).take(bytes_max).read_to_end(&mut bytes).await?;
        tokio::io::copy(&mut pipe, &mut tokio::io::sink()).await?;
    }
    Ok(bytes)
}
