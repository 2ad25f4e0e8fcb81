//! `fizz volume mv` with the machine's rsync, and its SQLite and PostgreSQL mounted into containers.

use std::{
    fs,
    process::{Command, Stdio},
};

use crate::cluster::{TempFile, nodes::Nodes};

/// The mounts with which a container runs the machine's programs. `/tmp` is shared by all nodes of a lab.
pub(crate) const HOST_PROGRAMS: &str = "'/usr/lib:/lib:ro', '/usr/lib64:/lib64:ro', '/usr/lib:/usr/lib:ro', '/usr/bin:/host:ro', '/tmp:/tmp'";

/// A project whose service `db` keeps inserting rows into a SQLite database in the volume `shop_data`, and logs the
/// number of each row that is committed.
pub(crate) struct Shop {
    pub(crate) nodes: Nodes,
    pub(crate) committed: TempFile,
}

impl Shop {
    /// Starts the project on node `a` of a new cluster. `volume` is the volume's definition, `mounts` are more for `db`.
    pub(crate) fn start(node_count: u8, volume: &str, mounts: &str, more_services: &str) -> Self {
        let nodes = Nodes::cluster_on(node_count, crate::harness::EngineKind::from_env());
        nodes.load_busybox(&["a", "b", "c"].map(str::to_owned)[..usize::from(node_count)]);
        let (file, committed) = (TempFile::new("shop.yaml"), TempFile::new("committed"));
        let compose = format!(
            r#"
name: shop
services:
  db:
    image: busybox
    restart: always
    stop_signal: SIGKILL
    volumes: ['data:/data', {HOST_PROGRAMS}, {mounts}]
    command:
      - sh
      - -c
      - |
        (echo 'CREATE TABLE IF NOT EXISTS t (id INTEGER PRIMARY KEY, b);'
         while sleep 0.02; do echo 'INSERT INTO t (b) VALUES (randomblob(999)); SELECT max(id) FROM t;'; done) |
          /host/sqlite3 -bail -cmd '.output /dev/null' -cmd 'PRAGMA journal_mode=WAL' -cmd .output /data/db >> {}
{more_services}
volumes:
  data: {volume}
"#,
            committed.0
        );
        fs::write(&file.0, compose).unwrap();
        // A new volume is created where the first deployment may run.
        let others = &["b", "c"][..usize::from(node_count) - 1];
        others.iter().for_each(|node| drop(nodes.run("a", &["cordon", node])));
        nodes.wait_until("a knows of the cordons", || {
            nodes.run("a", &["nodes"]).matches("cordoned").count() == others.len()
        });
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
        others.iter().for_each(|node| drop(nodes.run("a", &["uncordon", node])));
        nodes.wait_until("a knows of their end", || {
            !nodes.run("a", &["nodes"]).contains("cordoned")
        });
        let shop = Self { nodes, committed };
        shop.expect_writes_on("a");
        shop
    }

    /// The numbers of the committed rows, in the order of their commits.
    pub(crate) fn committed_rows(&self) -> Vec<u64> {
        let log = fs::read_to_string(&self.committed.0).unwrap_or_default();
        log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.parse().ok()).collect()
    }

    /// Waits until the service commits rows on a node, and checks its database.
    pub(crate) fn expect_writes_on(&self, node: &str) {
        let nodes = &self.nodes;
        nodes.wait_until(&format!("db runs on {node}"), || {
            nodes.running_containers(node, "db").len() == 1
        });
        let count = self.committed_rows().len();
        nodes.wait_until("db commits rows", || count < self.committed_rows().len());
        let check = "/host/sqlite3 -cmd '.timeout 9000' /data/db 'PRAGMA integrity_check; SELECT max(id) - count(*) FROM t'";
        assert_eq!(nodes.retry_exec_in_service(node, "db", check), "ok\n0");
    }

    /// Checks that no number was given twice, as it would be after the loss of a committed row.
    pub(crate) fn expect_no_lost_row(&self) {
        assert_eq!(self.committed_rows().windows(2).find(|rows| rows[1] <= rows[0]), None);
    }

    /// The names of a node's volumes, without the times in them.
    pub(crate) fn volumes_on(&self, node: &str) -> Vec<String> {
        let volumes = self.nodes.run_json(node, &["volume", "ls"]);
        let own = volumes.as_array().unwrap().iter().filter(|volume| volume["node_name"] == node);
        own.map(|volume| volume["name"].as_str().unwrap().split("-2").next().unwrap().to_owned())
            .collect()
    }

    /// Replaces rsync on one node by a script, until the node is powered off. `/run/rsync` is the real one.
    pub(crate) fn replace_rsync(&self, node: &str, script: &str) {
        let replace = format!(
            "[ -e /run/rsync ] || {{ cp /usr/bin/rsync /run/rsync; touch /run/script; chmod +x /run/script; \
             mount --bind /run/script /usr/bin/rsync; }}; cat > /run/script <<'END'\n{script}\nEND"
        );
        self.nodes.shell(node, &replace);
    }
}

/// Creates files with all kinds of attributes in the current directory.
const CREATE_FILES: &str = "mkdir files && cd files && echo one > a && ln a hard && ln -s a soft && mkfifo fifo && \
    chown 1234:5678 a && chmod 4751 a && truncate -s 20M sparse && echo end >> sparse && chmod 750 .. && \
    python3 -c 'import os; os.setxattr(\"a\", \"user.x\", b\"y\")'";

/// Describes those files.
const DESCRIBE_FILES: &str = "stat -c '%u:%g %a' . && cd files && stat -c '%N %F %u:%g %a %h %s %y' * && \
    [ $(stat -c %b sparse) -lt 1000 ] && md5sum a sparse && python3 -c 'import os; print(os.getxattr(\"a\", \"user.x\"))'";

#[test]
fn a_database_moves_under_writes_with_all_data_and_services_of_its_group() {
    let reader = "  reader: {image: busybox, command: [sleep, '1000'], stop_signal: SIGKILL, volumes: ['/run/shop/logs:/logs:ro']}";
    let shop = Shop::start(2, "{}", "'/run/shop/logs:/logs'", reader);
    let nodes = &shop.nodes;
    let in_volume = |node: &str, script: &str| {
        let volume = nodes.run(node, &["volume", "inspect", "shop_data"]);
        let volume: serde_json::Value = serde_json::from_str(&volume).unwrap();
        nodes.shell(node, &format!("cd {} && {script}", volume[0]["mountpoint"]))
    };
    in_volume("a", CREATE_FILES);
    if nodes.engine != crate::harness::EngineKind::Podman {
        // Podman sets the owner of this directory itself.
        in_volume("a", "chown 70:71 .");
    }
    let files = in_volume("a", DESCRIBE_FILES);
    nodes.shell("a", "echo line > /run/shop/logs/log");

    nodes.shell("b", "mkdir -p /run/shop/logs && echo other > /run/shop/logs/log");
    let error = nodes.expect_error("b", &["volume", "mv", "shop_data", "b"]);
    assert!(
        error.contains("stays on a: on b: `/run/shop/logs` already has data on that node"),
        "{error}"
    );
    assert_eq!(nodes.shell("b", "cat /run/shop/logs/log; rm -r /run/shop"), "other");
    let error = nodes.expect_error("b", &["volume", "mv", "shop_date", "b"]);
    assert_eq!(error, "no node has local data `shop_date`");

    let output = nodes.run_for_stderr("b", &["volume", "mv", "shop_data", "b"]);
    for expected in [
        "Moving /run/shop/logs, shop_data from a to b, with shop/db, shop/reader\n",
        "Downtime: ",
        "a keeps the old data as /run/shop/logs.before-2",
    ] {
        assert!(output.contains(expected), "{output}");
    }
    shop.expect_writes_on("b");
    assert_eq!(in_volume("b", DESCRIBE_FILES), files);
    assert_eq!(nodes.retry_exec_in_service("b", "reader", "cat /logs/log"), "line");
    assert_eq!(nodes.shell("a", "cd /run/shop; [ ! -e logs ] && cat logs.before-*/log"), "line");
    assert_eq!(shop.volumes_on("a"), ["shop_data.before"]);
    nodes.wait_until("b has removed its copy", || shop.volumes_on("b") == ["shop_data"]);

    // Back again, by the path, away from a cordoned node.
    nodes.run("a", &["cordon", "b"]);
    nodes.run("a", &["volume", "mv", "/run/shop//logs/", "a"]);
    shop.expect_writes_on("a");
    shop.expect_no_lost_row();
    let error = nodes.expect_error("a", &["volume", "mv", "shop_data", "b"]);
    assert_eq!(error, "b is cordoned");
}

#[test]
fn data_goes_only_to_a_node_that_could_start_its_service() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    // Nothing listens on that port of the node.
    let image = "127.0.0.1:9/only-on-a:1";
    let import = |node: &str, change: &str| {
        let files = "docker export $(docker create --name files busybox true)";
        nodes.shell(node, &format!("{files} | docker import {change} - {image}; docker rm files"));
    };
    let command = r#"-c 'CMD ["sleep", "9999"]'"#;
    import("a", command);
    // If b lacked the image now, the deployment would share it.
    let archive = TempFile::new("only-on-a.tar");
    nodes.shell("a", &format!("docker save -o {} {image}", archive.0));
    let load_on_b = || nodes.shell("b", &format!("docker load -i {}", archive.0));
    load_on_b();
    nodes.shell("a", "mkdir /run/settings");
    let file = TempFile::new("only-on-a.yaml");
    let deploy = |volume: &str| {
        let settings = "{type: bind, source: /run/settings, target: /s, read_only: true, bind: {create_host_path: false}}";
        let compose = format!(
            "name: shop\nvolumes: {{data: {volume}}}\nservices:\n  \
             db: {{image: '{image}', stop_signal: SIGKILL, volumes: ['data:/d', {settings}]}}"
        );
        fs::write(&file.0, compose).unwrap();
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
    };
    nodes.run("a", &["cordon", "b"]);
    nodes.wait_until("a knows of the cordon", || nodes.run("a", &["nodes"]).contains("cordoned"));
    deploy("{}");
    nodes.run("a", &["uncordon", "b"]);
    nodes.wait_until("a knows of its end", || !nodes.run("a", &["nodes"]).contains("cordoned"));
    let started = || nodes.shell("a", "docker inspect -f '{{.State.StartedAt}}' shop-db-1");
    let first_start = started();
    let expect_refusal = |reason: &str| {
        let error = nodes.expect_error("a", &["volume", "mv", "shop_data", "b"]);
        assert!(error.contains("stays on a: on b: shop/db could not start: "), "{error}");
        assert!(error.contains(reason), "{error}");
        assert_eq!(started(), first_start);
    };
    let remove_on_b = || nodes.shell("b", &format!("docker rmi {image}"));
    remove_on_b();
    expect_refusal("only-on-a");
    import("b", "");
    expect_refusal("is not the deployed image");
    load_on_b();
    expect_refusal("can't use `/run/settings`");
    nodes.shell("b", "mkdir /run/settings");

    remove_on_b();
    deploy("{x-fizz: {standby: {every: 5s}}}");
    let volumes = || nodes.run("a", &["volume", "ls"]);
    nodes.wait_until("the list has the reason", || {
        volumes().contains("no copy is ready; b can't take over: on b: shop/db could not start: ")
    });
    load_on_b();
    nodes.wait_until("b has a copy", || {
        volumes().contains("b (") && !volumes().contains("could not")
    });
    nodes.run("a", &["volume", "mv", "shop_data", "b"]);
    assert_eq!(nodes.running_containers("b", "db").len(), 1);
    assert!(!nodes.shell("b", "docker ps -a").contains("fizz-trial"));
}

mod deep {
    use super::*;

    #[test]
    fn a_service_continues_with_its_data_when_its_move_is_cancelled_or_a_daemon_or_node_dies() {
        let shop = Shop::start(2, "{}", "", "");
        let nodes = &shop.nodes;
        shop.replace_rsync("b", "#!/no/such/program");
        let error = nodes.expect_error("a", &["volume", "mv", "shop_data", "b"]);
        assert!(
            error.ends_with(
                "on b: rsync is not installed; install the `rsync` package on that node"
            ),
            "{error}"
        );
        shop.replace_rsync("b", "#!/bin/sh\nexec /run/rsync \"$@\"");
        // The last pass hangs, which begins once the service has stopped.
        shop.replace_rsync("a", "#!/bin/sh\npidof -q sqlite3 || { touch /run/hangs; exec sleep 999; }\nexec /run/rsync \"$@\"");
        let hang = || {
            nodes.shell("a", "rm -f /run/hangs");
            let mut command = nodes.fizz("a", &["volume", "mv", "shop_data", "b"]);
            let command = command.stderr(Stdio::piped()).spawn().unwrap();
            nodes.wait_until("the last pass hangs", || {
                nodes.shell("a", "ls /run").contains("hangs")
            });
            assert!(nodes.running_containers("a", "db").is_empty());
            || String::from_utf8(command.wait_with_output().unwrap().stderr).unwrap()
        };

        let output = hang();
        let cancelled = nodes.run_for_stderr("b", &["volume", "mv", "shop_data", "a"]);
        assert_eq!(cancelled, "The move is cancelled: shop_data stays on a.");
        assert!(output().contains("stays on a: it was cancelled"));
        shop.expect_writes_on("a");

        let output = hang();
        let daemon = nodes.lab_status("a")["daemon"].to_string();
        assert!(Command::new("kill").args(["-9", &daemon]).status().unwrap().success());
        output();
        nodes.lab("start", &["a"]);
        shop.expect_writes_on("a");
        nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);

        let output = hang();
        nodes.lab("kill", &["b"]);
        assert!(output().contains("stays on a: b is not responding"));
        shop.expect_writes_on("a");
        nodes.lab("start", &["b"]);
        nodes.wait_until("b has removed its copy", || shop.volumes_on("b").is_empty());
        shop.expect_no_lost_row();
    }

    #[test]
    fn postgresql_moves_under_load_and_keeps_its_transactions() {
        let nodes = Nodes::cluster(2, "docker");
        nodes.load_busybox(&["a", "b"].map(str::to_owned));
        let file = TempFile::new("postgres.yaml");
        let bin = fs::read_dir("/usr/lib/postgresql")
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
            .path()
            .join("bin");
        let compose = format!(
            r#"
name: bank
services:
  db:
    image: busybox
    user: '65534'
    environment: {{PATH: '{}:/bin', PGDATA: /data/pg, PGHOST: 127.0.0.1, PGDATABASE: postgres}}
    volumes: ['/run/bank:/data', '/usr/share:/usr/share:ro', '/etc/passwd:/etc/passwd:ro', {HOST_PROGRAMS}]
    stop_signal: SIGINT
    healthcheck: {{test: [CMD, pg_isready], interval: 1s, start_period: 5m}}
    command: [sh, -c, '[ -e /data/pg ] || initdb -N; exec postgres -c unix_socket_directories=']
"#,
            bin.display()
        );
        fs::write(&file.0, compose).unwrap();
        nodes.shell("a", "install -d -o nobody /run/bank");
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
        let query = |node: &str, sql: &str| {
            nodes.retry_exec_in_service(node, "db", &format!("psql -tAc '{sql}'"))
        };
        nodes.retry_exec_in_service("a", "db", "pgbench -iq");
        let container = nodes.running_containers("a", "db").pop().unwrap();
        let mut load = nodes.exec_command("a", &container, "pgbench -n -R 50 -T 999 2>&1");
        let load = load.stdout(Stdio::piped()).spawn().unwrap();
        nodes.wait_until("transactions are committed", || {
            query("a", "SELECT count(*) FROM pgbench_history") != "0"
        });
        let before: u64 = query("a", "SELECT count(*) FROM pgbench_history").parse().unwrap();
        nodes.run("b", &["volume", "mv", "/run/bank", "b"]);
        load.wait_with_output().unwrap();
        assert!(before < query("b", "SELECT count(*) FROM pgbench_history").parse().unwrap());
        let balance = "SELECT (SELECT sum(delta) FROM pgbench_history) - (SELECT sum(abalance) FROM pgbench_accounts)";
        assert_eq!(query("b", balance), "0");
        nodes.retry_exec_in_service("b", "db", "pg_amcheck --install-missing --heapallindexed");
    }
}
