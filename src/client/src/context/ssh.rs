//! The options with which Fizz runs the user's own `ssh`, and the messages for its failures.

use std::{path::Path, process::Stdio};

use tokio::process::Command;

use super::file::Context;
use crate::error::Error;

/// The keepalive: `ssh` ends the connection after two unanswered messages, which are five seconds apart.
const SERVER_ALIVE: [&str; 2] = ["ServerAliveInterval=5", "ServerAliveCountMax=2"];

/// How many seconds a node may take to accept the connection.
const CONNECT_TIMEOUT: &str = "ConnectTimeout=10";

/// How many lines of the log of a failed login are shown.
const LOG_LINES_MAX: usize = 20;

/// The exit status of `ssh` for its own errors, as opposed to those of the remote command.
pub(super) const SSH_FAILED: i32 = 255;

pub(super) const CANNOT_RUN: &str = "can't run `ssh` (Debian package: openssh-client)";

/// The options for a login to a node. The user's configuration applies except for its forwardings and its command, which
/// belong to the user's own sessions.
pub(super) async fn login_options(context: &Context, node: &str) -> Vec<String> {
    let mut args: Vec<String> =
        context.ssh_config.iter().flat_map(|file| ["-F".to_owned(), file.clone()]).collect();
    let mut query = Command::new("ssh");
    let output = query.args(&args).args(["-G", "--", node]).stdin(Stdio::null()).output().await;
    // If this fails, so does the login, and that reports why.
    let config = output.map(|output| output.stdout).unwrap_or_default();
    let options = default_options(&String::from_utf8_lossy(&config));
    for option in options.into_iter().chain(["ClearAllForwardings=yes", "RemoteCommand=none"]) {
        args.extend(["-o".to_owned(), option.to_owned()]);
    }
    args
}

/// The time limits that the user's configuration does not set. `config` is the output of `ssh -G`.
fn default_options(config: &str) -> Vec<&'static str> {
    let is_set = |name: &str| {
        let mut settings = config.lines().filter_map(|line| line.trim_end().split_once(' '));
        settings.any(|(key, value)| key == name && !["none", "0"].contains(&value))
    };
    let mut options = vec![];
    // The limit would include the login to a jump host, which may wait for a second factor.
    if !["connecttimeout", "proxyjump", "proxycommand"].into_iter().any(is_set) {
        options.push(CONNECT_TIMEOUT);
    }
    if !is_set("serveraliveinterval") {
        options.extend(SERVER_ALIVE);
    }
    options
}

/// An `ssh` that runs a command on a node, with or without a terminal. It uses the control master at `control` if that
/// has a session left, and otherwise logs in.
pub(super) async fn session(
    context: &Context,
    (node, control): (&str, Option<&Path>),
    has_terminal: bool,
    command: &str,
) -> Command {
    let mut ssh = Command::new("ssh");
    ssh.args(login_options(context, node).await).args(["-o", "ControlMaster=no"]);
    if let Some(control) = control {
        ssh.arg("-S").arg(control);
    }
    ssh.args([if has_terminal { "-t" } else { "-T" }, "--", node, command]).kill_on_drop(true);
    ssh
}

/// The error for a failed login. `log` has the messages of `ssh`.
pub(super) fn login_failed(context: &Context, node: &str, log: &str) -> Error {
    Error::Daemon {
        message: format!("can't log in to {node}: {}", login_error(log)),
        hint: format!("check that `{}` works", ssh_command(context, node)),
    }
}

/// The `ssh` command line for a node, as the user would type it: `ssh ops@node1`.
pub(super) fn ssh_command(context: &Context, node: &str) -> String {
    match &context.ssh_config {
        Some(file) => format!("ssh -F {file} {node}"),
        None => format!("ssh {node}"),
    }
}

/// The reason why a login failed, from the log of `ssh`.
pub(super) fn login_error(log: &str) -> String {
    let lines: Vec<&str> = log
        .lines()
        .map(str::trim_end)
        .filter(|line| {
            !line.trim().is_empty()
                && !line.starts_with("Warning: Permanently added ")
                && !line.starts_with("debug")
        })
        .collect();
    let last_lines = lines.get(lines.len().saturating_sub(LOG_LINES_MAX)..).unwrap_or_default();
    if last_lines.is_empty() { "ssh gave no reason".to_owned() } else { last_lines.join("\n    ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_users_time_limits_win_and_a_jump_host_has_none() {
        let options = |config: &str| default_options(config).join(" ");
        let all = "ConnectTimeout=10 ServerAliveInterval=5 ServerAliveCountMax=2";
        assert_eq!(options("connecttimeout none\r\nserveraliveinterval 0\r\n"), all);
        for line in ["connecttimeout 90", "proxyjump bastion", "proxycommand nc %h %p"] {
            assert_eq!(options(&format!("{line}\nserveraliveinterval 60\n")), "", "{line}");
        }
    }

    #[test]
    fn the_error_of_a_failed_login_quotes_ssh() {
        let log = "Warning: Permanently added 'a' (ED25519) to the list of known hosts.\r\n\
                   ops@a: Permission denied (publickey).\r\n";
        assert_eq!(login_error(log), "ops@a: Permission denied (publickey).");
        assert_eq!(login_error(""), "ssh gave no reason");
        assert_eq!(login_error(&"x\n".repeat(50)).lines().count(), LOG_LINES_MAX);
    }
}
