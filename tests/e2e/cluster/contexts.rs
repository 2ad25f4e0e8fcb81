//! `fizz context` with clusters: the command line as a remote client with an access token, and the cluster that a context
//! remembers.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Command, Stdio},
};

use super::{
    TempFile,
    access::{BackgroundCommand, api_address},
    nodes::Nodes,
};
use crate::{harness::busybox_archive, wait::poll_until};

const FIZZ: &str = env!("CARGO_BIN_EXE_fizz");

const SHOP: &str = r#"
name: shop
services:
  web:
    image: busybox
    command: ["sh", "-c", "while echo hello; do sleep 0.2; done"]
    stop_grace_period: 0s
"#;

/// A user in the network of node `a`, with a home directory of their own, who can't open the daemon's socket.
struct Client<'a> {
    nodes: &'a Nodes,
    home: TempFile,
}

impl<'a> Client<'a> {
    fn new(nodes: &'a Nodes) -> Self {
        let home = TempFile::new("home");
        fs::create_dir(&home.0).unwrap();
        fs::write(format!("{}/shop.yaml", home.0), SHOP).unwrap();
        Self { nodes, home }
    }

    /// Creates an access token on a node, and writes it to `NAME.token` in the user's home directory.
    fn create_token(&self, node: &str, name: &str, args: &[&str]) {
        let create = ["access", "create", name, "--ttl", "1h"];
        let token = self.nodes.run(node, &[&create, args].concat());
        fs::write(format!("{}/{name}.token", self.home.0), token + "\n").unwrap();
    }

    /// A shell script with a function `fizz` for this build, run in the user's home directory.
    fn script(&self, script: &str) -> String {
        format!(
            "cd {}; unset FIZZ_HOST FIZZ_CONTEXT FIZZ_TOKEN_FILE; export HOME=$PWD XDG_CONFIG_HOME=$PWD/config \
             XDG_RUNTIME_DIR=/run; fizz() {{ timeout 300 {FIZZ} \"$@\"; }}\n{script}",
            self.home.0
        )
    }

    /// Runs a script, and returns its output. Panics if it fails.
    fn run_script(&self, script: &str) -> String {
        self.nodes.shell("a", &self.script(script))
    }

    /// Runs `fizz`, and returns its output and its messages. Panics if it fails.
    fn run(&self, args: &str) -> String {
        self.run_script(&format!("fizz {args} 2>&1"))
    }

    /// Runs `fizz`, and returns its output and its messages. Panics if its exit code is not 1.
    fn expect_error(&self, args: &str) -> String {
        self.run_script(&format!("fizz {args} 2>&1; test $? = 1"))
    }
}

impl Drop for Client<'_> {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.home.0));
    }
}

fn assert_contains_all(output: &str, expected: &[&str]) {
    for text in expected {
        assert!(output.contains(text), "no `{text}` in: {output}");
    }
}

#[test]
fn a_project_is_deployed_with_a_token_until_it_is_revoked() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a".into(), "b".into()]);
    let client = Client::new(&nodes);
    client.create_token("a", "ci", &["--role", "deploy", "--project", "shop"]);
    let b_address = api_address(&nodes, "b");
    client.run(&format!("context create prod --token-file ci.token --at localhost:1,{b_address}"));
    client.run_script("rm ci.token");
    let token_file = format!("{}/config/fizz/prod.token", client.home.0);
    assert_eq!(fs::metadata(&token_file).unwrap().permissions().mode() & 0o777, 0o600);
    let secret = fs::read_to_string(&token_file).unwrap();
    assert_contains_all(
        &client.run("context ls"),
        &[&format!("https://localhost:1, https://{b_address}")],
    );
    assert!(!client.run("context inspect prod").contains(secret.trim()));

    client.run("context use prod");
    let list = "if fizz ls >/dev/null 2>&1; then echo yes; fi";
    nodes.wait_until("b knows the token", || client.run_script(list) == "yes");
    let next_address =
        ["no Fizz daemon is responding at localhost:1: ", &format!("; trying {b_address}")];
    assert_contains_all(&client.run("-f shop.yaml up --wait"), &next_address);
    assert_contains_all(&client.run("-p shop ps"), &["shop-web-1"]);
    assert_eq!(
        client.run_script("fizz -p shop logs -f --no-log-prefix 2>/dev/null | grep -m 1 hello"),
        "hello"
    );
    let terminal = format!("script -qec '{FIZZ} -p shop exec web tty' /dev/null </dev/null");
    assert_contains_all(&client.run_script(&terminal), &["/dev/pts/"]);
    assert_eq!(client.run_script("echo piped | fizz -p shop exec -T web cat 2>/dev/null"), "piped");
    let error = client.expect_error("-f shop.yaml -p blog up -d");
    assert_contains_all(&error, &["for the project `blog`, but the access token is for `shop`"]);
    assert_contains_all(
        &client.expect_error("access ls"),
        &["requires the role `admin`", "role `deploy`"],
    );

    let log = Path::new(&client.home.0).join("log");
    let mut logs = follow_logs(&client, &log);
    nodes.run("a", &["access", "revoke", "ci"]);
    assert!(
        poll_until(|| logs.0.try_wait().unwrap().is_some()),
        "the logs did not end with the token"
    );
    let revoked = ["error: the access token was revoked", &format!("save it to {token_file}")];
    assert_contains_all(&fs::read_to_string(log).unwrap(), &revoked);
    assert_contains_all(&client.expect_error("-p shop ps"), &revoked);
    client.run("context rm --force prod");
    assert!(!Path::new(&token_file).exists());
}

#[test]
fn a_pipeline_deploys_its_own_images_and_none_of_other_projects() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a".into(), "b".into()]);
    let client = Client::new(&nodes);
    client.create_token("a", "shop", &["--role", "deploy", "--project", "shop"]);
    client.create_token("a", "blog", &["--role", "deploy", "--project", "blog", "--trusted"]);
    client.create_token("a", "all", &["--role", "deploy"]);
    let address = api_address(&nodes, "a");
    let with = |token: &str, args: &str| {
        format!(
            "export FIZZ_HOST=https://{address} FIZZ_TOKEN_FILE={token}.token; fizz {args} 2>&1"
        )
    };
    let run = |token: &str, args: &str| client.run_script(&with(token, args));
    let fail = |token: &str, args: &str| client.run_script(&(with(token, args) + "; test $? = 1"));
    let write =
        |file: &str, text: &str| fs::write(format!("{}/{file}", client.home.0), text).unwrap();

    write("Dockerfile", "FROM busybox\nRUN echo built > /word\n");
    write("blog.yaml", &SHOP.replace("shop", "blog").replace("image: busybox", "build: ."));
    run("blog", "-f blog.yaml up --build --wait");
    assert_eq!(run("blog", "-p blog exec -T web cat /word"), "built");
    // The node that builds does not know the token.
    assert_contains_all(&fail("all", "-f blog.yaml build --on b"), &["--allow build"]);

    let own = "fizz.internal/project/shop/web:1";
    let foreign = SHOP.replace("shop", "blog").replace("busybox", &format!("{own}\n    build: ."));
    write("foreign.yaml", &foreign);
    assert_contains_all(&fail("blog", "-f foreign.yaml build --on b"), &["for another project"]);
    fs::write(format!("{}/image.tar", client.home.0), busybox_archive()).unwrap();
    assert_contains_all(&fail("shop", "image load image.tar"), &["must begin with"]);
    run("shop", &format!("image load --name {own} image.tar"));
    write("shop.yaml", &format!("{}    deploy: {{mode: global}}\n", SHOP.replace("busybox", own)));
    run("shop", "-f shop.yaml up --wait");
    let (shop_images, blog_images) = (run("shop", "image ls"), run("blog", "image ls"));
    assert!(shop_images.contains(own) && !shop_images.contains("blog"), "{shop_images}");
    assert!(blog_images.contains("blog-web") && !blog_images.contains("shop"), "{blog_images}");

    write("shop.yaml", &SHOP.replace("busybox", "blog-web"));
    assert_contains_all(&fail("shop", "-f shop.yaml up -d"), &["belongs to another project"]);
    write("other.yaml", &SHOP.replace("shop", "other").replace("busybox", own));
    assert_contains_all(&fail("all", "-f other.yaml up -d"), &["another project's image"]);

    // Only node a has this image of the host. A token has it shared only if it could push it.
    let private = "127.0.0.1:9/private:1";
    nodes.shell("a", &format!("docker tag busybox {private}"));
    let is_shared = || nodes.run("a", &["image", "ls"]).contains(private);
    let on_a = SHOP.replace("busybox", private) + "    x-fizz: {placement: {nodes: [a]}}\n";
    write("shop.yaml", &on_a);
    run("shop", "-f shop.yaml up --wait");
    assert!(!is_shared(), "the token is not trusted");
    write("blog.yaml", &on_a.replace("shop", "blog"));
    run("blog", "-f blog.yaml up --wait");
    assert!(!is_shared(), "another project uses the name");
}

/// Starts two SSH servers on each of the nodes `b` and `c`, which let the client log in as root. Those with the
/// names `b-strict` and `c-strict` forbid forwarding.
fn start_ssh_servers(client: &Client<'_>) {
    client.run_script("for key in host user; do ssh-keygen -q -t ed25519 -N '' -f $key; done");
    let home = &client.home.0;
    let programs = Path::new(FIZZ).parent().unwrap().display();
    let mut config = format!(
        "User root\nIdentityFile {home}/user\nIdentitiesOnly yes\nUserKnownHostsFile {home}/known\n\
         StrictHostKeyChecking accept-new\nServerAliveInterval 2\nConnectTimeout 5\n"
    );
    for node in ["b", "c"] {
        // Each node has a `/run` of its own.
        let socket = format!("/run/fizz-lab/{}/{node}/fizz.sock", client.nodes.name);
        client
            .nodes
            .shell(node, &format!("mkdir -p /run/sshd /run/fizz; ln -s {socket} /run/fizz"));
        for (suffix, port, forwarding) in [("", 22, "yes"), ("-strict", 23, "no")] {
            let address = client.nodes.ip(node);
            config.push_str(&format!("Host {node}{suffix}\nHostName {address}\nPort {port}\n"));
            client.nodes.shell(
                node,
                &format!(
                    "$(command -v sshd) -f /dev/null -p {port} -h {home}/host -o PidFile=none \
                     -o AuthorizedKeysFile={home}/user.pub -o StrictModes=no -o AllowTcpForwarding={forwarding} \
                     -o SetEnv=PATH={programs}:/usr/bin:/bin </dev/null >/dev/null 2>&1; \
                     until ss -ltn | grep -q ':{port} '; do sleep 0.1; done"
                ),
            );
        }
    }
    fs::write(format!("{home}/ssh.conf"), config).unwrap();
}

/// Follows the project's logs into a file. Returns once the first line has arrived.
fn follow_logs(client: &Client<'_>, log: &Path) -> BackgroundCommand {
    let script = client.script("exec 2>&1; fizz -p shop logs -f");
    let mut command = client.nodes.lab_command("exec", &["a", "--", "sh", "-c", &script]);
    let file = fs::File::create(log).unwrap();
    let command = command.stdin(Stdio::null()).stdout(file).stderr(Stdio::null());
    let running = BackgroundCommand(command.spawn().unwrap());
    assert!(poll_until(|| fs::read_to_string(log).is_ok_and(|text| text.contains("hello"))));
    running
}

#[test]
fn a_remote_daemon_is_trusted_by_its_tokens_cluster_or_by_the_machines_certificates() {
    let nodes = Nodes::standalone(2);
    nodes.run("a", &["init"]);
    nodes.run("b", &["init"]);
    let client = Client::new(&nodes);
    client.create_token("a", "a", &["--role", "read"]);
    client.create_token("b", "b", &["--role", "read"]);
    let (a_address, b_address) = (api_address(&nodes, "a"), api_address(&nodes, "b"));
    let list_nodes = |token: &str, address: &str| {
        client.run_script(&format!(
            "export FIZZ_TOKEN_FILE={token}.token; fizz --host https://{address} nodes 2>&1 || :"
        ))
    };
    nodes.wait_until("a answers", || list_nodes("a", &a_address).contains("a *"));
    nodes.wait_until("b answers", || list_nodes("b", &b_address).contains("b *"));
    let not_trusted = format!(
        "{b_address} is not trusted: its certificate was not issued by the access token's cluster or"
    );
    assert_contains_all(
        &list_nodes("a", &b_address),
        &[&not_trusted, "hint: check that the address and the token"],
    );
    // The next address is used. The token was sent to that one only.
    assert_contains_all(
        &list_nodes("a", &format!("{b_address},{a_address}")),
        &[&not_trusted, &format!("; trying {a_address}"), "a *"],
    );

    // A certificate of the user's own authority, for a name that resolves to node b.
    let host = b_address.replace(":7782", "");
    client.run_script(
        "openssl req -x509 -newkey ed25519 -nodes -keyout ca.key -out ca.crt -subj /CN=own -days 9 2>&1; \
         openssl req -newkey ed25519 -nodes -keyout api.key -out api.csr -subj /CN=x 2>&1; \
         echo subjectAltName=IP:10.0.0.1,DNS:fizz.example > names; \
         openssl x509 -req -in api.csr -CA ca.crt -CAkey ca.key -set_serial 1 -days 9 -extfile names -out api.crt 2>&1",
    );
    let _daemon = restart_with_own_certificate(&client, &b_address);
    nodes.wait_until("b has its own certificate", || {
        list_nodes("b", &b_address).contains("is not trusted")
    });
    let list_nodes_with_authority = |address: &str| {
        client.run_script(&format!(
            "export SSL_CERT_FILE=ca.crt FIZZ_TOKEN_FILE=b.token; fizz --host https://{address} nodes 2>&1 || :"
        ))
    };
    assert_contains_all(&list_nodes_with_authority(&host), &["is not trusted: ", "fizz.example"]);
    client.run_script(&format!("cp /etc/hosts hosts; echo {host} fizz.example >> hosts"));
    let nodes_by_name = client.run_script(&format!(
        "export SSL_CERT_FILE=ca.crt FIZZ_TOKEN_FILE=b.token; \
         unshare -m sh -c 'mount --bind hosts /etc/hosts && {FIZZ} --host https://fizz.example nodes' 2>&1"
    ));
    assert_contains_all(&nodes_by_name, &["b *"]);
}

mod deep {
    use super::*;

    #[test]
    fn a_context_skips_a_node_that_has_left_its_cluster() {
        let nodes = Nodes::cluster(3, "none");
        let client = Client::new(&nodes);
        start_ssh_servers(&client);
        client.create_token("a", "ci", &["--role", "read"]);
        let tls_nodes = format!("{},{}", api_address(&nodes, "b"), api_address(&nodes, "c"));
        client.run(&format!("context create tls --token-file ci.token --at {tls_nodes}"));
        for (name, ssh) in [
            ("shared", "b,c"),
            ("tunnel", "b-strict,c-strict"),
            ("own", "b,c"),
            ("unused", "root@b,root@c"),
            ("only-b", "b"),
        ] {
            client.run(&format!("context create {name} --ssh {ssh} --ssh-config ssh.conf"));
        }
        let status = |context: &str| {
            let is_shared = u8::from(context != "own");
            client.run_script(&format!(
                "export FIZZ_SSH_MULTIPLEX={is_shared}; fizz --context {context} cluster status 2>&1 || echo failed"
            ))
        };
        let used = ["shared", "tunnel", "own", "tls"];
        for context in used {
            nodes.wait_until(&format!("{context} uses b"), || {
                status(context).contains("Node      b")
            });
        }

        let left = client.run("--context only-b leave");
        assert_contains_all(&left, &["run `fizz context update shared --ssh c`"]);
        assert_contains_all(&status("only-b"), &["Node `b` is not in a cluster"]);
        for context in used.into_iter().chain(["unused"]) {
            assert_contains_all(&status(context), &["warning: ", "; trying ", "Node      c"]);
        }

        // The context of the standalone node follows it into its own cluster. The others do not, even without `c`.
        client.run("--context only-b init");
        assert_contains_all(&status("only-b"), &["Members   1 alive"]);
        nodes.lab("kill", &["c"]);
        for context in used.into_iter().chain(["unused"]) {
            let output = status(context);
            assert!(
                output.ends_with("failed") && !output.contains("Members"),
                "{context}: {output}"
            );
        }
        client.run("context update shared --ssh b");
        let other_cluster = [
            "b is not in the cluster of context `shared`: it belongs to another one",
            "--ssh USER@HOST,",
        ];
        assert_contains_all(&status("shared"), &other_cluster);
        client.run("context update shared --cluster auto");
        assert_contains_all(&status("shared"), &["Members   1 alive"]);
    }
}

/// Restarts the daemon of node `b` with the certificate in the client's home directory, and with its API at all addresses, as
/// the guide describes it. The DNS server must find a port beside the API's.
fn restart_with_own_certificate(client: &Client<'_>, address: &str) -> BackgroundCommand {
    let (nodes, home) = (client.nodes, &client.home.0);
    let config = fs::read_to_string(nodes.config_path("b")).unwrap();
    let api = format!("api:\n  certificate: {home}/api.crt\n  key: {home}/api.key");
    let config = config.replace("api:", &api).replace(address, "0.0.0.0:7782");
    let file = format!("{home}/config.yaml");
    fs::write(&file, config).unwrap();
    let old_pid = nodes.lab_status("b")["daemon"].to_string();
    assert!(Command::new("kill").arg(&old_pid).status().unwrap().success());
    assert!(poll_until(|| fs::read_link(format!("/proc/{old_pid}/exe")).is_err()));
    let mut command = nodes.lab_command("exec", &["b", "--", FIZZ, "daemon", "--config", &file]);
    let command = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let daemon = BackgroundCommand(command.spawn().unwrap());
    nodes.wait_until("the API and the DNS server listen", || {
        let ports = nodes.shell("b", "ss -ltn");
        ports.contains(" 0.0.0.0:7782 ") && ports.contains(":7753 ")
    });
    daemon
}
