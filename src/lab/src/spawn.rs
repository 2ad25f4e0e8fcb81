//! Starts the processes that keep the namespaces of a lab's nodes and of its switch alive. They run this binary.

use std::{
    fs::{self, File},
    io,
    os::unix::process::CommandExt,
    path::{Path, PathBuf},
    process::Command,
    thread::sleep,
    time::Duration,
};

use fizz_client::Error;

use super::{
    model::Role,
    record::{LabPaths, Lock},
};

/// The interval of checking a process that was just started.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The directory in a node with the programs that replace those of the machine.
pub(crate) const NODE_PROGRAMS: &str = "/run/fizz-lab-bin";

/// The path of this binary. It is valid even if the file was replaced or deleted.
pub(crate) fn own_binary() -> PathBuf {
    let path = std::env::current_exe().ok().filter(|path| path.is_file());
    path.unwrap_or_else(|| "/proc/self/exe".into())
}

/// The `PATH` of a node's programs: its own, the caller's, the usual directories of root, which sudo may have removed, and
/// this binary's directory, for a `fizz` that is not installed.
pub fn search_path() -> std::ffi::OsString {
    let mut path = std::ffi::OsString::from(format!("{NODE_PROGRAMS}:"));
    path.push(std::env::var_os("PATH").unwrap_or_default());
    path.push(":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    if let Some(dir) = own_binary().parent() {
        path.push(":");
        path.push(dir);
    }
    path
}

/// Starts a process that holds this thread's namespaces. It outlives this command, and the machine's init process reaps
/// it. Its standard input is the lab's lock, which it holds until other commands can find it by its command line.
pub(crate) fn spawn_namespace_holder(
    paths: &LabPaths,
    lock: &Lock,
    role: Role,
    log: &Path,
) -> Result<(), Error> {
    let log = empty_log(log).and_then(|file| Ok((file.try_clone()?, file)));
    let (stdout, stderr) = log.map_err(Error::io(format!("can't write the log of {role}")))?;
    let mut command = Command::new(own_binary());
    command
        .arg0("fizz")
        .args(["lab", "machine", paths.name.as_str(), &role.to_string()])
        .current_dir("/")
        .stdin(lock.share()?)
        .stdout(stdout)
        .stderr(stderr);
    for (name, _) in std::env::vars_os() {
        if name.to_str().is_some_and(|name| name.starts_with("FIZZ_")) {
            command.env_remove(name);
        }
    }
    let mut child = command.spawn().map_err(Error::io(format!("can't start {role}")))?;
    // The kernel reads a process's command line from its memory, and reports the start a moment before it is there:
    // until then, proc_pid_cmdline(5) is empty.
    let command_line = format!("/proc/{}/cmdline", child.id());
    while fs::read(&command_line).is_ok_and(|bytes| bytes.is_empty())
        && matches!(child.try_wait(), Ok(None))
    {
        sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Empties a log, or creates it, and opens it for appending. Then it can also be emptied while a process writes to it.
pub(crate) fn empty_log(path: &Path) -> io::Result<File> {
    File::create(path)?;
    File::options().append(true).open(path)
}
