//! `fizz context`: commands from a user's laptop through the real `ssh` and `sshd`.
//!
//! Everything runs in the engine's namespaces: the laptop, an `sshd` for each node on the loopback address, and the
//! background connections, which end with the namespaces.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        OnceLock,
        atomic::{AtomicU16, Ordering},
    },
};

use crate::{
    daemon::machine::Machine,
    harness::{Engine, stderr_text, text},
    wait::poll_until,
};

const FIZZ: &str = env!("CARGO_BIN_EXE_fizz");

/// The binary on the laptops. `FIZZ_E2E_CLIENT` is the path of one that is only a client.
fn client() -> String {
    std::env::var("FIZZ_E2E_CLIENT").unwrap_or_else(|_| FIZZ.to_owned())
}

const SHOP: &str = r#"
services:
  web:
    build: .
    command: [sh, -c, "while cat /greeting; do sleep 0.2; done"]
    stop_grace_period: 0s
"#;

/// Users of the nodes: `ops` may use the daemon, and `guest` may not. Within the namespaces, they replace the machine's
/// own users of these names.
const USERS: &str = r#"
for file in passwd shadow group; do cp -p /etc/$file .; sed -i -E '/^(ops|guest):/d' $file; done
printf 'ops:x:4711:4711::/tmp:/bin/sh\nguest:x:4712:4712::/tmp:/bin/sh\n' >> passwd
printf 'ops:*:19000::::::\nguest:*:19000::::::\n' >> shadow
printf 'ops:x:4711:\nguest:x:4712:\n' >> group
for file in passwd shadow group; do mount --bind $file /etc/$file; done
mkdir -p /run/sshd
chmod 711 .
mkdir -m 755 bin
touch bin/fizz
mount --bind "$fizz" bin/fizz
chown 0:4711 fizz.sock
chmod 660 fizz.sock
"#;

/// The machine whose daemon all laptops use.
fn machine() -> &'static Machine {
    static SHARED: OnceLock<Machine> = OnceLock::new();
    SHARED.get_or_init(|| {
        let machine = Machine::start();
        let directory = machine.engine().dir().display();
        machine.engine().shell(&format!("set -e; cd {directory}; fizz={FIZZ}; {USERS}"));
        machine
    })
}

fn engine() -> &'static Engine {
    machine().engine()
}

/// A laptop with a key for `node1` and `node2`, which both lead to the same machine.
struct Laptop {
    home: PathBuf,
    number: u16,
}

impl Laptop {
    fn new() -> Self {
        static COUNT: AtomicU16 = AtomicU16::new(0);
        let number = COUNT.fetch_add(1, Ordering::Relaxed);
        let home = engine().dir().join(format!("laptop-{number}"));
        fs::create_dir(&home).unwrap();
        let laptop = Self { home, number };
        laptop.run_script(
            "umask 022; chmod 755 .; mkdir -m 700 $XDG_RUNTIME_DIR
            for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done",
        );
        let (home, directory) = (laptop.home.display(), engine().dir().display());
        let mut config = format!(
            "HostName 127.0.0.1\nUser ops\nIdentityFile {home}/user\nIdentitiesOnly yes\n\
             UserKnownHostsFile {home}/known\nStrictHostKeyChecking accept-new\n"
        );
        for node in ["node1", "node2"] {
            let port = laptop.port(node);
            config.push_str(&format!("Host {node}\nPort {port}\n"));
            let server = format!(
                "ListenAddress 127.0.0.1:{port}\nHostKey {home}/host\nAuthorizedKeysFile {home}/user.pub\n\
                 PidFile {home}/{node}.pid\nStrictModes no\nUsePAM no\nSetEnv PATH={directory}/bin:/usr/bin:/bin\n"
            );
            fs::write(laptop.home.join(format!("{node}.conf")), server).unwrap();
        }
        fs::write(laptop.home.join("ssh.conf"), config).unwrap();
        laptop
    }

    /// A laptop that uses a context with both nodes, whose `sshd` run.
    fn ready() -> Self {
        let laptop = Self::new();
        laptop.start_sshd("node1");
        laptop.start_sshd("node2");
        laptop.create("prod", "node1,node2");
        laptop.run("context use prod");
        laptop
    }

    fn port(&self, node: &str) -> u16 {
        2200 + 2 * self.number + u16::from(node == "node2")
    }

    /// Creates a context for the machine, which is in no cluster.
    fn create(&self, name: &str, nodes: &str) {
        let socket = machine().socket();
        let socket = socket.display();
        self.run(&format!(
            "context create {name} --ssh {nodes} --socket {socket} --ssh-config ssh.conf --cluster none"
        ));
    }

    fn start_sshd(&self, node: &str) {
        self.run_script(&format!("$(command -v sshd) -f $PWD/{node}.conf -E $PWD/{node}.log"));
        let is_listening = || self.log(node).contains("Server listening");
        assert!(poll_until(is_listening), "{}", self.log(node));
    }

    /// Kills a node's `sshd` and its connections.
    fn stop_sshd(&self, node: &str) {
        // Each connection has one process as root and one as the logged-in user.
        self.run_script(&format!(
            "server=$(cat {node}.pid); for connection in $(pgrep -P $server); do pkill -9 -P $connection || true; \
             kill -9 $connection || true; done; kill -9 $server"
        ));
    }

    fn log(&self, node: &str) -> String {
        fs::read_to_string(self.home.join(format!("{node}.log"))).unwrap_or_default()
    }

    /// The number of logins to both nodes.
    fn logins(&self) -> usize {
        let logs = self.log("node1") + &self.log("node2");
        logs.matches("Accepted publickey").count()
    }

    /// Runs a shell script on the laptop, where `fizz` is the binary under test.
    fn run_script(&self, script: &str) -> String {
        engine().shell(&format!(
            "cd {home}; unset FIZZ_HOST FIZZ_CONTEXT; export HOME=$PWD XDG_CONFIG_HOME=$PWD/config \
             XDG_RUNTIME_DIR=/run/laptop-{number}; fizz() {{ timeout 300 {client} \"$@\"; }}\n{script}",
            home = self.home.display(),
            number = self.number,
            client = client(),
        ))
    }

    /// Runs a command that must succeed. Returns its output and errors.
    fn run(&self, args: &str) -> String {
        self.run_script(&format!("fizz {args} 2>&1"))
    }

    /// Runs a command that must succeed. Returns its standard error.
    fn run_for_stderr(&self, args: &str) -> String {
        stderr_text(self.run_script(&format!("fizz {args} 2>&1 >/dev/null")).as_bytes())
    }

    /// Runs a command that must fail with status 1. Returns its output and errors.
    fn expect_error(&self, args: &str) -> String {
        self.run_script(&format!("fizz {args} 2>&1; test $? = 1"))
    }
}

fn assert_contains_all(output: &str, expected: &[&str]) {
    for text in expected {
        assert!(output.contains(text), "no `{text}` in: {output}");
    }
}

#[test]
fn all_commands_work_where_sshd_forbids_forwarding() {
    let laptop = Laptop::new();
    laptop.run_script("echo 'AllowTcpForwarding no' >> node1.conf");
    laptop.start_sshd("node1");
    laptop.create("prod", "node1,node2");
    laptop.run("context use prod");
    use_project(&laptop);
    // Ctrl-C signals the whole process group. The container takes a moment to stop.
    let interrupt = format!(
        r#"sed -i s/0s/1s/ shop/compose.yaml; python3 -c '
import os, signal, subprocess
up = subprocess.Popen(["{}", "-f", "shop/compose.yaml", "up"], start_new_session=True, text=True,
    stdout=subprocess.PIPE, stderr=subprocess.STDOUT, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL))
next(line for line in up.stdout if "hello" in line)
os.killpg(up.pid, signal.SIGINT)
print(up.stdout.read(), "status", up.wait())'"#,
        client()
    );
    let output = laptop.run_script(&interrupt);
    assert!(!output.contains("error") && output.ends_with("status 130"), "{output}");
    assert_contains_all(&laptop.run("-f shop/compose.yaml ps -a"), &["Exited"]);
    laptop.run("-f shop/compose.yaml down");
    assert_eq!(laptop.logins(), 1);
}

/// As on Windows.
#[test]
fn without_a_control_master_each_command_logs_in_once() {
    let laptop = Laptop::new();
    laptop.start_sshd("node2");
    laptop.create("prod", "node1,node2");
    laptop.create("guest", "guest@node2");
    let run = |args: &str| {
        laptop.run_script(&format!("export FIZZ_SSH_MULTIPLEX=0; fizz {args} 2>&1 || true"))
    };
    let skipped = ["can't log in to node1: ", "Connection refused; trying node2", "Node here"];
    assert_contains_all(&run("--context prod doctor --all"), &skipped);
    assert_eq!(laptop.logins(), 1);
    assert_contains_all(&run("--context guest ls"), &["on guest@node2, ", "permission denied for"]);
    assert_eq!(laptop.run_script("ls $XDG_RUNTIME_DIR"), "");
}

#[test]
fn a_jump_host_gets_no_time_limit_from_fizz() {
    let laptop = Laptop::ready();
    laptop.run_script("printf 'Host inner\\nPort %s\\nProxyJump node1\\n' $(awk '/^Port/ {port = $2} END {print port}' ssh.conf) >> ssh.conf");
    laptop.create("inner", "inner");
    let ssh = r#"mkdir spy; printf '#!/bin/sh\necho "$*" >> %s/spy/log; exec /usr/bin/ssh "$@"' $PWD > spy/ssh; chmod +x spy/ssh"#;
    laptop.run_script(&format!("{ssh}; PATH=$PWD/spy:$PATH; fizz --context inner ls; fizz ls"));
    let log = laptop.run_script("grep -e '^-f -N' spy/log");
    let limits: Vec<bool> = log.lines().map(|line| line.contains("ConnectTimeout")).collect();
    assert_eq!(limits, [false, true], "{log}");
}

/// Builds and deploys a project, and uses the commands that stream data.
fn use_project(laptop: &Laptop) {
    let name = format!("shop{}", laptop.number);
    fs::create_dir(laptop.home.join("shop")).unwrap();
    for (file, content) in [
        ("compose.yaml", format!("name: {name}{SHOP}").as_str()),
        ("Dockerfile", "FROM busybox\nCOPY greeting /greeting\n"),
        ("greeting", "hello from afar\n"),
    ] {
        fs::write(laptop.home.join("shop").join(file), content).unwrap();
    }
    laptop.run("-f shop/compose.yaml up --build --wait");
    assert_contains_all(&laptop.run("-f shop/compose.yaml ps"), &[&format!("{name}-web-1")]);
    assert_eq!(
        laptop.run_script("fizz -f shop/compose.yaml logs -f --no-log-prefix | grep -m 1 hello"),
        "hello from afar"
    );
    let terminal = format!(
        "script -qec '{} -f shop/compose.yaml exec web tty' /dev/null </dev/null",
        client()
    );
    assert_contains_all(&laptop.run_script(&terminal), &["/dev/pts/"]);
    assert_eq!(
        laptop.run_script("echo piped | fizz -f shop/compose.yaml exec -T web cat"),
        "piped"
    );
    laptop.run("-f shop/compose.yaml cp shop/greeting web:/copy");
    laptop.run("-f shop/compose.yaml cp web:/copy back");
    assert_eq!(laptop.run_script("cat back"), "hello from afar");
    laptop.run("-f shop/compose.yaml watch");
    // Commands about the daemon's machine do not use the laptop's.
    assert_contains_all(&laptop.run("nodes"), &["here *"]);
    assert_contains_all(
        &laptop.expect_error("leave"),
        &["`fizz leave` applies to a single node", "node1, node2"],
    );
    laptop.run("-f shop/compose.yaml down -v");
    let audit = laptop.run(&format!("audit {name}"));
    assert_contains_all(
        &audit,
        &["(ssh)   127.0.0.1", &format!("GET /v1/containers/{name}-web-1/archive path=/copy")],
    );
}

#[test]
fn a_hundred_parallel_commands_log_in_once() {
    let laptop = Laptop::ready();
    // A command that waits for the login for long prints a message, so the output is only shown on failure.
    let failed = laptop.run_script(
        "for number in $(seq 100); do { output=$(fizz ls 2>&1) || echo \"failed: $output\"; } & done; wait",
    );
    assert_eq!((failed.as_str(), laptop.logins()), ("", 1));
}

#[test]
fn an_unreachable_node_is_skipped_and_reported() {
    let laptop = Laptop::new();
    laptop.start_sshd("node2");
    laptop.create("prod", "node1,node2");
    let skipped = ["can't log in to node1: ", "Connection refused; trying node2"];
    assert_contains_all(&laptop.run_for_stderr("--context prod ls"), &skipped);
    assert_eq!(laptop.run_for_stderr("--context prod ls"), "");
    assert_eq!(laptop.logins(), 1);

    // The pattern does not match the command line of the shell that runs `pgrep`.
    let socket_pattern = format!("laptop-{}/fizz/[0-9a-f]*[.]ctl", laptop.number);
    laptop.run_script(&format!("kill -9 $(pgrep -f '{socket_pattern}')"));
    assert_contains_all(&laptop.run_for_stderr("--context prod ls"), &skipped);
    assert_eq!(laptop.logins(), 2);

    laptop.start_sshd("node1");
    laptop.stop_sshd("node2");
    assert_eq!(laptop.run_for_stderr("--context prod ls"), "");
    laptop.stop_sshd("node1");
    let output = laptop.expect_error("--context prod ls");
    assert_contains_all(&output, &["error: can't log in to node2: ", "check that `ssh -F "]);
    assert_contains_all(&laptop.expect_error("--context prod doctor"), &["can't log in to node2"]);
}

#[test]
fn two_addresses_of_a_standalone_machine_are_compared_by_the_first_command() {
    let laptop = Laptop::ready();
    laptop.run("context update prod --cluster auto");
    assert_contains_all(&laptop.run_for_stderr("ls"), &["node1 is in no cluster", "trying node2"]);
    assert_eq!((laptop.run_for_stderr("ls").as_str(), laptop.logins()), ("", 2));
    assert_contains_all(&laptop.run("context inspect"), &[r#""cluster": "none""#]);
}

#[test]
fn missing_permission_and_a_missing_daemon_are_reported() {
    let laptop = Laptop::new();
    laptop.start_sshd("node1");
    laptop.create("guest", "guest@node1");
    let output = laptop.expect_error("--context guest ls");
    let no_permission = "can't connect to the Fizz daemon on guest@node1: permission denied for";
    assert_contains_all(&output, &[no_permission, "usermod -aG fizz"]);
    laptop.run("context create none --ssh node1 --socket /run/none.sock --ssh-config ssh.conf");
    let output = laptop.expect_error("--context none ls");
    assert_contains_all(
        &output,
        &["is not running on node1: socket /run/none.sock does not exist"],
    );
}

#[test]
fn contexts_are_managed_without_a_daemon() {
    let home = std::env::temp_dir().join(format!("fizz-e2e-contexts-{}", std::process::id()));
    fs::create_dir_all(home.join("run")).unwrap();
    let fizz = |variables: &[(&str, &str)], args: &str| {
        let mut command = Command::new(FIZZ);
        command.env_remove("FIZZ_HOST").env_remove("FIZZ_CONTEXT");
        command.env("XDG_CONFIG_HOME", &home).env("XDG_RUNTIME_DIR", home.join("run"));
        let output =
            command.envs(variables.iter().copied()).args(args.split(' ')).output().unwrap();
        (output.status.code().unwrap(), text(&output.stdout), text(&output.stderr))
    };
    let stdout = |args: &str| {
        let (code, stdout, stderr) = fizz(&[], args);
        assert_eq!(code, 0, "{args}: {stderr}");
        stdout
    };
    assert_eq!(
        stdout("context ls"),
        "NAME        ENDPOINT\ndefault *   unix:///run/fizz/fizz.sock"
    );
    assert_eq!(stdout("context create prod --ssh ops@node1,ops@node2"), "prod");
    assert_eq!(stdout("context use prod"), "prod");
    let table = "NAME      ENDPOINT\ndefault   unix:///run/fizz/fizz.sock\nprod *    ssh://ops@node1, ssh://ops@node2";
    assert_eq!((stdout("context ls"), stdout("context show")), (table.into(), "prod".into()));
    let listed: serde_json::Value =
        serde_json::from_str(&stdout("context ls --format json")).unwrap();
    assert_eq!((&listed[1]["current"], &listed[1]["ssh"][1]), (&true.into(), &"ops@node2".into()));
    assert_eq!(fizz(&[("FIZZ_CONTEXT", "default")], "context show").1, "default");

    let both: &[_] = &[("FIZZ_HOST", "/run/x"), ("FIZZ_CONTEXT", "prod")];
    let none = &both[..0];
    for (variables, args, expected) in [
        (both, "ps", "FIZZ_HOST=/run/x and FIZZ_CONTEXT=prod both select a daemon"),
        (none, "--host /run/x --context prod ps", "`--host /run/x` and `--context prod` both"),
        (none, "--context prdo ps", "context `prdo` does not exist; did you mean `prod`?"),
        (none, "context rm prod", "`prod` is the current context"),
        (none, "context create prod --ssh a", "context `prod` already exists"),
        (none, "context update prdo --ssh a", "context `prdo` does not exist"),
        (none, "context update prod --at a", "`--at` needs an access token"),
        (none, "context create here --socket /run/x --cluster none", "`--cluster` applies only"),
        (none, "--host ssh://ops@node1 ps", "fizz context create NAME --ssh ssh://ops@node1"),
    ] {
        let (code, _, stderr) = fizz(variables, args);
        assert!(code == 1 && stderr.contains(expected), "{args}: no `{expected}` in {stderr}");
    }
    stdout("context update prod --ssh ops@node3 --cluster 0123456789abcdef0123456789abcdef");
    assert!(stdout("context ls").ends_with("prod *    ssh://ops@node3"));
    stdout("context rm --force prod");
    assert!(!home.join("fizz/prod.cluster").exists());
    assert_eq!(stdout("context show"), "default");
    assert_broken_contexts_are_reported(&home, fizz(&[], "version --short").1.as_str(), |args| {
        fizz(&[], args)
    });
    fs::remove_dir_all(home).unwrap();
}

mod smoke {
    use super::*;

    #[test]
    fn a_project_is_built_deployed_and_used_from_a_laptop() {
        let laptop = Laptop::ready();
        use_project(&laptop);
        assert_eq!(laptop.logins(), 1);
    }
}

/// A broken context file is reported, and commands that need no daemon still work.
fn assert_broken_contexts_are_reported(
    home: &Path,
    version: &str,
    fizz: impl Fn(&str) -> (i32, String, String),
) {
    fs::write(home.join("fizz/contexts.yaml"), "contexts:\n  prod: {ssh: 'a b'}\n").unwrap();
    let (code, _, stderr) = fizz("ps");
    assert!(
        code == 1
            && stderr.contains(
                "contexts.yaml:2:15: contexts.prod.ssh: `a b` is not a valid SSH destination"
            ),
        "{stderr}"
    );
    assert_eq!(fizz("version --short").1, version);
}
