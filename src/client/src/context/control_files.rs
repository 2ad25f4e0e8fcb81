//! The files of a control master, the arguments of `ssh` that use them, and the messages for a daemon that does not answer.
//!
//! One `ssh` is the control master (ssh_config(5), `ControlMaster`): it logs in, and runs in the background. All others
//! use its connection, and never log in. They forward the daemon's socket, inspect the node, and end the control
//! master.

use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::file::{Context, SOCKET_PATH_BYTES_MAX, is_literal};

/// How long the control master keeps an idle connection.
const CONTROL_PERSIST: &str = "ControlPersist=10m";

/// The length of the suffix that `ssh` adds to the path of the control socket while it creates that.
const TEMPORARY_SUFFIX_BYTES: usize = 17;

/// The files of one SSH connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConnectionFiles {
    /// The local socket that is forwarded to the daemon's socket.
    pub(super) socket: PathBuf,
    /// The control master's socket.
    pub(super) control: PathBuf,
    /// The log of the control master.
    pub(super) log: PathBuf,
    /// The result of the last login. The command that logs in locks the file.
    pub(super) login: PathBuf,
}

impl ConnectionFiles {
    /// The files in a directory for the connection of a context. Contexts with the same nodes and options share a
    /// connection. `None` if the directory's path is too long for a socket, or has characters that `ssh` would expand.
    pub(super) fn in_directory(directory: &Path, context: &Context) -> Option<Self> {
        let mut hash = Sha256::new();
        for option in [&context.socket, &context.ssh_config].into_iter().map(Option::as_deref) {
            hash.update(option.unwrap_or_default());
            hash.update([0_u8]);
        }
        for node in &context.ssh_nodes {
            hash.update(node);
            hash.update([0_u8]);
        }
        let name = hex::encode(&hash.finalize()[..8]);
        let file = |kind: &str| directory.join(format!("{name}.{kind}"));
        let files = Self {
            socket: file("sock"),
            control: file("ctl"),
            log: file("log"),
            login: file("login"),
        };
        let fits = |path: &Path| {
            path.to_str().is_some_and(|path| {
                is_literal(path) && path.len() + TEMPORARY_SUFFIX_BYTES <= SOCKET_PATH_BYTES_MAX
            })
        };
        (fits(&files.control) && fits(&files.socket)).then_some(files)
    }

    /// The arguments that log in to a node, and then run `ssh` in the background. `options` are those of the login.
    pub(super) fn login_args(&self, options: Vec<String>, node: &str) -> Vec<String> {
        let control = path_text(&self.control);
        let log = path_text(&self.log);
        let own = ["-f", "-N", "-M", "-S", &control, "-E", &log];
        let own = own.into_iter().chain(["-o", CONTROL_PERSIST, "-o", "StreamLocalBindUnlink=yes"]);
        own.map(str::to_owned).chain(options).chain(["--".to_owned(), node.to_owned()]).collect()
    }

    /// The arguments that ask whether the control master runs.
    pub(super) fn check_args(&self) -> Vec<String> {
        self.control_args(&["-O", "check"])
    }

    /// The arguments that forward the local socket to the daemon's socket at the path `remote`.
    pub(super) fn forward_args(&self, remote: &str) -> Vec<String> {
        let forwarding = format!("{}:{remote}", path_text(&self.socket));
        self.control_args(&["-O", "forward", "-L", &forwarding])
    }

    /// The arguments that end the control master.
    pub(super) fn exit_args(&self) -> Vec<String> {
        self.control_args(&["-O", "exit"])
    }

    /// The arguments that run test(1) for a file on the node.
    pub(super) fn test_args(&self, flag: &str, path: &str) -> Vec<String> {
        let mut args = self.control_args(&[]);
        args.extend(["test", flag, path].map(str::to_owned));
        args
    }

    /// The arguments of an `ssh` that uses the control master. Without a control master, `ProxyCommand=false` prevents
    /// a login.
    fn control_args(&self, args: &[&str]) -> Vec<String> {
        let control = path_text(&self.control);
        let options =
            ["-F", "/dev/null", "-o", "BatchMode=yes", "-o", "ProxyCommand=false", "-S", &control];
        options.iter().chain(args).chain(&["control-master"]).map(|arg| (*arg).to_owned()).collect()
    }
}

fn path_text(path: &Path) -> String {
    path.display().to_string()
}

/// The state of a daemon's socket that does not answer. `None` where the check on the node failed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SocketState {
    /// Whether the socket exists.
    pub(super) exists: Option<bool>,
    /// Whether the user may write to the socket, as connecting requires.
    pub(super) is_writable: Option<bool>,
}

/// The message and the hint for a node where the login succeeds, but no daemon answers.
pub(super) fn explain_unresponsive_daemon(
    node: &str,
    socket: &str,
    state: SocketState,
) -> (String, String) {
    let start_hint = "start it on that node with `sudo systemctl start fizz`; if it uses another socket, create the \
         context with `--socket`";
    let (message, hint) = match state {
        SocketState { exists: Some(false), .. } => (
            format!("the Fizz daemon is not running on {node}: socket {socket} does not exist"),
            start_hint,
        ),
        SocketState { exists: Some(true), is_writable: Some(false) } => (
            format!("can't connect to the Fizz daemon on {node}: permission denied for {socket}"),
            "join the group `fizz` on that node: `sudo usermod -aG fizz \"$USER\"`",
        ),
        SocketState { exists: Some(true), is_writable: Some(true) } => (
            format!("no response from {socket} on {node}"),
            "on that node, check that the daemon is running (`systemctl status fizz`); if sshd_config(5) forbids \
             forwarding (`AllowTcpForwarding`, `AllowStreamLocalForwarding`), the node needs Fizz 0.3 or newer",
        ),
        SocketState { .. } => (
            format!("no Fizz daemon is responding at {socket} on {node}"),
            "on that node, check that it is running (`systemctl status fizz`) and that you are in the group `fizz`",
        ),
    };
    (message, hint.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prod() -> Context {
        Context { ssh_nodes: vec!["ops@node1".into(), "node2".into()], ..Context::default() }
    }

    fn files() -> ConnectionFiles {
        ConnectionFiles::in_directory(Path::new("/run/user/1000/fizz"), &prod()).unwrap()
    }

    #[test]
    fn a_login_starts_a_control_master() {
        let control = path_text(&files().control);
        let line = files().login_args(vec!["-4".to_owned()], "ops@node1").join(" ");
        assert!(line.starts_with(&format!("-f -N -M -S {control} -E ")), "{line}");
        assert!(
            line.ends_with(" -4 -- ops@node1") && line.contains("ControlPersist=10m"),
            "{line}"
        );
    }

    #[test]
    fn other_commands_use_the_control_master_and_never_log_in() {
        let files = files();
        let socket = path_text(&files.socket);
        let forward_end = format!("-O forward -L {socket}:/run/fizz/fizz.sock control-master");
        for (args, end) in [
            (files.forward_args("/run/fizz/fizz.sock"), forward_end.as_str()),
            (files.exit_args(), "-O exit control-master"),
            (files.test_args("-S", "/run/x"), "control-master test -S /run/x"),
        ] {
            let line = args.join(" ");
            assert!(line.ends_with(end), "{line}");
            assert!(line.contains("-o ProxyCommand=false") && line.starts_with("-F /dev/null"));
        }
    }

    #[test]
    fn contexts_with_other_nodes_socket_or_configuration_have_other_connections() {
        let directory = Path::new("/run/user/1000/fizz");
        let socket_of =
            |context: &Context| ConnectionFiles::in_directory(directory, context).unwrap().socket;
        let contexts = [
            prod(),
            Context { ssh_nodes: vec!["ops@node1".into()], ..Context::default() },
            Context { socket: Some("/a".into()), ..prod() },
            Context { ssh_config: Some("/a".into()), ..prod() },
        ];
        let sockets: std::collections::BTreeSet<PathBuf> = contexts.iter().map(socket_of).collect();
        assert_eq!(sockets.len(), contexts.len());
        assert_eq!(socket_of(&prod()), socket_of(&prod()));
    }

    #[test]
    fn a_directory_where_ssh_cannot_create_sockets_is_not_used() {
        let fits = |path: &str| ConnectionFiles::in_directory(Path::new(path), &prod()).is_some();
        assert!(fits(&format!("/{}", "a".repeat(67))));
        assert!(!fits(&format!("/{}", "a".repeat(68))));
        for path in ["/run/a:b", "/run/a b", "/run/%h", "/run/ü"] {
            assert!(!fits(path), "{path}");
        }
    }

    #[test]
    fn the_error_for_a_silent_daemon_has_a_hint() {
        let explain = |exists, is_writable| {
            let state = SocketState { exists, is_writable };
            let (message, hint) = explain_unresponsive_daemon("node1", "/run/fizz.sock", state);
            format!("{message}: {hint}")
        };
        for (text, expected) in [
            (
                explain(Some(false), None),
                "is not running on node1: socket /run/fizz.sock does not exist",
            ),
            (explain(Some(true), Some(false)), "usermod -aG fizz"),
            (explain(Some(true), Some(true)), "AllowStreamLocalForwarding"),
            (explain(None, None), "no Fizz daemon is responding at /run/fizz.sock on node1"),
        ] {
            assert!(text.contains(expected), "no `{expected}` in {text}");
        }
    }
}
