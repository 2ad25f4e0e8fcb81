//! The entry point of the process. This binary contains several programs, and the command line selects one of them.
//!
//! It is not in `main.rs`, so that the library contains all compiled code, and the binary only links it.

use std::process::ExitCode;

use fizz_cli::{self as cli, MainAction};
use fizz_daemon::{self as daemon, args::DaemonArgs};
use fizz_network::wireguard;
use fizz_proxy as proxy;
use fizz_relay as relay;
use fizz_runtime as runtime;
use fizz_storage::rsync;

/// Runs the program that the command line selects, and returns its exit status.
pub fn run() -> ExitCode {
    // containerd and rsync start this binary, too, with arguments that are not a command for users: to write a
    // container's log, to copy its files, or as the remote shell of rsync.
    let arguments: Vec<String> = std::env::args_os()
        .skip(1)
        .map(|argument| argument.to_string_lossy().into_owned())
        .collect();
    if let Some(code) =
        runtime::run_container_subprogram(&arguments).or_else(|| rsync::remote_shell(&arguments))
    {
        return code;
    }
    // The proxy and the relay run for long, and would keep the memory that parsing the command line takes.
    if let Some(control) = proxy::control_socket(std::env::args_os().skip(1)) {
        return proxy::serve(&control);
    }
    if let Some(control) = relay::control_socket(std::env::args_os().skip(1)) {
        return relay::serve(&control);
    }
    if let Some(code) = daemon::run_oci_hook(std::env::args_os().skip(1)) {
        return code;
    }
    if let Some(code) = daemon::run_loader(std::env::args_os().skip(1)) {
        return code;
    }
    if let Some(code) = daemon::run_fence(std::env::args_os().skip(1)) {
        return code;
    }
    match cli::invoke::<DaemonArgs>(std::env::args_os(), daemon::doctor::examine_without_daemon) {
        MainAction::Done(code) => code,
        MainAction::Daemon(args) => daemon::run(&args),
        MainAction::Reset(args) => daemon::reset(&args),
        MainAction::WireguardDevice { name, control } => wireguard::serve(&name, &control),
    }
}
