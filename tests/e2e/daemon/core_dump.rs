//! A daemon that crashes writes no core dump, which would contain the cluster's keys and secrets.

use std::{
    fs,
    os::unix::process::ExitStatusExt,
    path::Path,
    process::{Command, Stdio},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::machine::request;
use crate::wait::poll_until;

/// A shell script without a limit on the size of core dumps, not yet started.
fn with_core_dumps(directory: &Path, script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!("ulimit -c unlimited; {script}")]);
    shell.current_dir(directory).stdin(Stdio::null());
    shell
}

#[test]
fn a_daemon_that_aborts_dumps_no_core() {
    let directory = std::env::temp_dir().join(format!("fizz-e2e-{}-core", std::process::id()));
    fs::create_dir(&directory).unwrap();
    let shell = with_core_dumps(&directory, "kill -ABRT $$").status().unwrap();
    let script = format!(
        "exec unshare --net --mount {} daemon --config /dev/null --node-name here --runtime none --log-level error \
         --api-socket $PWD/fizz.sock --data-dir $PWD/data --run-dir $PWD/run",
        env!("CARGO_BIN_EXE_fizz")
    );
    let mut daemon = with_core_dumps(&directory, &script).spawn().unwrap();
    let socket = directory.join("fizz.sock");
    let has_answered = poll_until(|| request(&socket, "GET", "/v1/nodes", None).is_ok());
    kill(Pid::from_raw(daemon.id().try_into().unwrap()), Signal::SIGABRT).unwrap();
    let status = daemon.wait().unwrap();
    fs::remove_dir_all(&directory).unwrap();
    assert!(
        shell.core_dumped(),
        "this machine dumps no cores, so the test proves nothing: {shell}"
    );
    assert!(has_answered, "the daemon did not start: {status}");
    assert_eq!((status.signal(), status.core_dumped()), (Some(Signal::SIGABRT as i32), false));
}
