//! Kills a command in a container together with its child processes. Docker and Podman have no call to kill a command,
//! and containerd has none to kill its children.

use std::{fs, io};

use nix::{
    errno::Errno,
    sys::signal::{Signal, kill, killpg},
    unistd::Pid,
};

/// Kills a process in a container and its process group. The process leads that group, because runtimes start each
/// command in a new session. If it has ended, nothing is done.
///
/// The runtime may be in another PID namespace, where the same number is another process. So the path of the process's
/// control group must contain the container's id.
pub(super) fn kill_group(container: &str, pid: i64) -> io::Result<()> {
    let pid = match i32::try_from(pid) {
        // killpg(2) takes 0 for this process's own group, and 1 for every process.
        Ok(..=1) | Err(_) => return Ok(()),
        Ok(pid) => pid,
    };
    match fs::read_to_string(format!("/proc/{pid}/cgroup")) {
        Ok(groups) if groups.contains(container) => {}
        Ok(_) => return Err(io::Error::other("its process is outside Fizz's PID namespace")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    }
    let pid = Pid::from_raw(pid);
    let result = match killpg(pid, Signal::SIGKILL) {
        Err(Errno::ESRCH) => kill(pid, Signal::SIGKILL),
        other => other,
    };
    match result {
        Ok(()) | Err(Errno::ESRCH) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_of_another_container_is_not_killed() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        assert!(kill_group("no-such-container", child.id().into()).is_err());
        assert!(child.try_wait().unwrap().is_none());
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(
            kill_group("", 0).is_ok() && kill_group("", 1).is_ok() && kill_group("", -1).is_ok()
        );
    }
}
