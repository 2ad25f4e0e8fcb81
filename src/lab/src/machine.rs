//! `fizz lab machine`: the init process of a node, started in new namespaces. It sets the namespaces up like a machine,
//! starts the runtime and the daemon, and reaps processes that have ended. When it is killed, the kernel kills all
//! processes of the node (pid_namespaces(7)). The switch has such a process, too, which keeps its namespace alive, runs the [`resolver`],
//! and [reboots](reboot) nodes.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::{fd::AsRawFd, unix::process::CommandExt},
    path::Path,
    process::{Command, Stdio},
};

use fizz_client::Error;
use nix::{
    mount::{MsFlags, mount},
    sys::wait::{WaitPidFlag, WaitStatus, waitpid},
    unistd::{Pid, dup2_stdin, getpid, sethostname, setsid},
};
use tokio::signal::unix::{SignalKind, signal};

use super::{
    cgroups,
    model::{Engine, LabName, LabNode, Role},
    reboot,
    record::{LabPaths, LabRecord},
    resolver,
    spawn::{empty_log, own_binary, search_path},
    wan,
};

/// The text in a node's log that reports that its daemon or its runtime
/// has ended. Commands that wait for the node search the log for it.
pub(crate) const PROGRAM_ENDED_MARKER: &str = " has ended: ";

/// The file system in which eBPF programs and maps are pinned (bpf(2)).
const BPF_FS: &str = "/sys/fs/bpf";

/// Runs this process as the init process of a node or of the switch. `log` gets the lines for the node's log.
pub async fn run(name: LabName, role: Role, log: &dyn Fn(&str)) -> Result<(), Error> {
    // Standard input is the lab's lock. Other commands can find this
    // process by its command line now, so release the lock.
    let dev_null = File::open("/dev/null").map_err(Error::io("can't open /dev/null"))?;
    dup2_stdin(dev_null).map_err(|error| Error::io("can't release the lock")(error.into()))?;
    // In its own session, the process gets no SIGINT from the terminal. The call fails if it leads a session already.
    let _ = setsid();
    let paths = LabPaths::new(name);
    match role {
        Role::Switch => {
            let resolve = async {
                if let Err(error) = resolver::serve().await {
                    log(&format!("the resolver has failed: {error}"));
                }
            };
            let serve_reboots = async {
                if let Err(error) = reboot::serve(&paths).await {
                    log(&format!("nodes can't reboot: {error}"));
                }
            };
            tokio::join!(resolve, serve_reboots);
            std::future::pending().await
        }
        Role::Wan(number) => wan::carry(&paths, number).await,
        Role::Node(node) if getpid() == Pid::from_raw(1) => {
            let record = paths
                .record()?
                .ok_or_else(|| Error::Failed(format!("lab `{}` has no record", paths.name)))?;
            set_up_namespaces(&paths, node, record)?;
            Machine { log, paths, node, record, programs: Vec::new() }.run().await
        }
        Role::Node(_) => Err(Error::Usage(
            "`fizz lab machine` only runs as the init process of a new node; use `fizz lab up`"
                .to_owned(),
        )),
    }
}

/// The temporary files of the daemon and of containerd are here, so that they go with a node that is killed.
const TEMPORARY_DIR: &str = "/run/tmp";

/// Gives the node its own host name, control groups and mounts, and lets it forward packets.
fn set_up_namespaces(paths: &LabPaths, node: LabNode, record: LabRecord) -> Result<(), Error> {
    let failed = |message: &'static str| move |error: nix::Error| Error::io(message)(error.into());
    sethostname(node.to_string()).map_err(failed("can't set the host name"))?;
    cgroups::create_and_enter(&paths.name, node)?;
    mount_run(&paths.node_run_dir(node)).map_err(Error::io("can't mount /run"))?;
    reboot::install_command(paths, node).map_err(Error::io("can't install `reboot`"))?;
    resolver::select(record.number).map_err(Error::io("can't replace /etc/resolv.conf"))?;
    for dir in record.runtime.private_dirs() {
        mount_private_dir(Path::new(dir)).map_err(Error::io(format!("can't mount {dir}")))?;
    }
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    // What is pinned there is removed with the node, and other nodes do not see it.
    if Path::new(BPF_FS).is_dir() {
        mount(Some("bpf"), BPF_FS, Some("bpf"), flags, Some("mode=700"))
            .map_err(failed("can't mount /sys/fs/bpf"))?;
    }
    mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>)
        .map_err(failed("can't mount /proc"))?;
    // Containers may have mounts with shared propagation, which the mounts of the node must have, too.
    let shared = MsFlags::MS_REC | MsFlags::MS_SHARED;
    mount(None::<&str>, "/", None::<&str>, shared, None::<&str>)
        .map_err(failed("can't share the machine's mounts"))?;
    for file in ["/proc/sys/net/ipv4/ip_forward", "/proc/sys/net/ipv6/conf/all/forwarding"] {
        match fs::write(file, "1") {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(Error::io(format!("can't write {file}"))(error));
            }
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Mounts an empty `/run`, in which only the node's own directory stays visible.
fn mount_run(dir: &Path) -> io::Result<()> {
    let node_dir = File::open(dir)?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
    mount(Some("tmpfs"), "/run", Some("tmpfs"), flags, Some("mode=755"))?;
    for new_dir in [dir, Path::new("/run/lock"), Path::new("/run/netns"), Path::new(TEMPORARY_DIR)]
    {
        fs::create_dir_all(new_dir)?;
    }
    fs::set_permissions(TEMPORARY_DIR, std::os::unix::fs::PermissionsExt::from_mode(0o755))?;
    let node_dir = format!("/proc/self/fd/{}", node_dir.as_raw_fd());
    mount(Some(node_dir.as_str()), dir, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    Ok(())
}

/// Mounts an empty directory of the node over one that all nodes would share.
fn mount_private_dir(dir: &Path) -> io::Result<()> {
    let source = Path::new("/run/own").join(dir.strip_prefix("/").unwrap_or(dir));
    fs::create_dir_all(&source)?;
    fs::create_dir_all(dir)?;
    mount(Some(&source), dir, None::<&str>, MsFlags::MS_BIND, None::<&str>)?;
    Ok(())
}

/// A running node, as its init process sees it.
struct Machine<'a> {
    /// Gets the lines for the node's log.
    log: &'a dyn Fn(&str),
    paths: LabPaths,
    node: LabNode,
    record: LabRecord,
    /// The programs that were started and have not ended, with the names of their logs.
    programs: Vec<(&'static str, Pid)>,
}

impl Machine<'_> {
    /// Runs the node until this process is killed. SIGHUP restarts the programs that have ended.
    async fn run(mut self) -> Result<(), Error> {
        let listen = |kind| signal(kind).map_err(Error::io("can't listen for signals"));
        let mut child_signals = listen(SignalKind::child())?;
        let mut restart_signals = listen(SignalKind::hangup())?;
        for socket in [self.paths.runtime_socket(self.node), self.paths.socket(self.node)] {
            // A node that was killed has left its sockets.
            drop(fs::remove_file(socket));
        }
        self.start_all()?;
        loop {
            tokio::select! {
                _ = child_signals.recv() => self.reap(),
                _ = restart_signals.recv() => {
                    self.reap();
                    // Commands that wait for the node must not take an earlier end for a failure to start.
                    empty_log(&self.paths.log_file(self.node, "machine"))
                        .map_err(Error::io("can't truncate the log"))?;
                    self.start_all()?;
                }
            }
        }
    }

    /// Starts the runtime and the daemon, unless they run.
    fn start_all(&mut self) -> Result<(), Error> {
        if let Some(runtime) = self.record.runtime.command(&self.paths, self.node) {
            self.start("runtime", runtime)?;
        }
        let mut daemon = Command::new(own_binary());
        daemon.arg0("fizz").args(["daemon", "--config"]).arg(self.paths.config_file(self.node));
        self.start("fizz", daemon)
    }

    /// Starts a program with its output in the log of that name, unless it runs.
    fn start(&mut self, name: &'static str, mut command: Command) -> Result<(), Error> {
        if self.programs.iter().any(|(program, _)| *program == name) {
            return Ok(());
        }
        let path = self.paths.log_file(self.node, name);
        let log = OpenOptions::new().create(true).append(true).open(&path);
        let log = log.and_then(|log| Ok((log.try_clone()?, log)));
        let (stdout, stderr) = log.map_err(Error::io(format!("can't write {}", path.display())))?;
        // The environment of the command that booted the node would take precedence over the node's configuration.
        command.env_clear().env("PATH", search_path()).env("HOME", "/root");
        // Engines are written in Go, and start programs for each container that spend much of their time on garbage collection.
        command.envs(std::env::var_os("GOGC").map(|percent| ("GOGC", percent)));
        // Podman would keep whole images there, which is in memory.
        if name == "fizz" || self.record.runtime != Engine::Podman {
            command.env("TMPDIR", TEMPORARY_DIR);
        }
        let child = command.stdin(Stdio::null()).stdout(stdout).stderr(stderr).spawn();
        let child = child.map_err(Error::io(format!("can't start {name}")))?;
        let pid = i32::try_from(child.id()).map_err(|_| Error::Exit(1))?;
        self.programs.push((name, Pid::from_raw(pid)));
        Ok(())
    }

    /// Reaps all processes that have ended, including orphans, whose parent becomes this process.
    fn reap(&mut self) {
        while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            let (pid, outcome) = match status {
                WaitStatus::Exited(pid, code) => (pid, format!("exit status {code}")),
                WaitStatus::Signaled(pid, signal, _) => (pid, signal.to_string()),
                WaitStatus::Stopped(..)
                | WaitStatus::PtraceEvent(..)
                | WaitStatus::PtraceSyscall(_)
                | WaitStatus::Continued(_) => continue,
                WaitStatus::StillAlive => return,
            };
            if let Some(index) = self.programs.iter().position(|program| program.1 == pid) {
                let (name, _) = self.programs.swap_remove(index);
                (self.log)(&format!("{name}{PROGRAM_ENDED_MARKER}{outcome}"));
            }
        }
    }
}
