//! Backups of volumes and bind mounts with the real restic, of SQLite databases that are being written.

use std::{
    fs,
    io::Write,
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;

use crate::{
    cluster::nodes::Nodes,
    harness::{EngineKind, stderr_text, text},
};

pub(super) const PASSWORD: &str = "correct horse battery";

/// Four databases, two with a write-ahead log. Each transaction changes many pages, and keeps the sum of `amount` at 0.
const DATABASES: &str = r#"
    command:
      - sh
      - -c
      - |
        for db in wal-1 wal-2 delete-1 delete-2; do
          ( echo "pragma journal_mode=$${db%-*}; pragma synchronous=off; pragma cache_size=8;
              create table if not exists t as with recursive n(id) as (select 1 union all select id+1 from n limit 2000)
                select id, 0 amount, randomblob(200) note from n;
              create index if not exists i on t(note);"
            yes "begin; update t set amount=amount+1, note=randomblob(200) where id%20=0;
              update t set amount=amount-1, note=randomblob(200) where id%20=1; commit;"
          ) | /sqlite3 /data/$$db.db >/dev/null &
        done
        wait
    cpus: 0.3
    healthcheck: {test: [CMD, "true"], interval: 200ms, timeout: 60s, retries: 1}
    volumes: [data:/data, /usr/bin/sqlite3:/sqlite3:ro, /usr/lib:/usr/lib:ro, /usr/lib:/lib:ro, /lib64:/lib64:ro]
"#;

pub(crate) const IDLE: &str = "    command: [sleep, '10000']\n    network_mode: none\n";

/// A project `shop` with a service `db`, in a directory that all nodes see. The repository is there, too.
pub(crate) struct Shop {
    pub(crate) nodes: Nodes,
    dir: PathBuf,
}

impl Shop {
    pub(crate) fn new(nodes: Nodes, names: &[&str]) -> Self {
        nodes.load_busybox(&names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        let shop = Self { dir: std::env::temp_dir().join(&nodes.name), nodes };
        fs::create_dir_all(&shop.dir).unwrap();
        fs::write(shop.path("password"), format!("{PASSWORD}\n")).unwrap();
        shop
    }

    pub(crate) fn path(&self, name: &str) -> String {
        self.dir.join(name).to_str().unwrap().to_owned()
    }

    /// `x-fizz` with a backup that has these further keys.
    pub(crate) fn extension(&self, keys: &str) -> String {
        format!(
            "x-fizz: {{backup: {{to: {}, secrets: {{password: word}}, {keys}}}}}",
            self.path("repo")
        )
    }

    /// Deploys the service with these keys, and the volume `data` with these. Returns the command's messages.
    pub(crate) fn up(&self, node: &str, service: &str, volume: &str) -> String {
        let is_named = self.nodes.run(node, &["secret", "ls"]).contains("word");
        let secret = if is_named { "external: true" } else { "file: password" };
        let compose = format!(
            "name: shop\nservices:\n  db:\n    image: busybox\n    stop_signal: SIGKILL\n    \
             restart: unless-stopped\n{service}\nvolumes: {{data: {{{volume}}}}}\n\
             secrets: {{word: {{{secret}}}}}\n"
        );
        fs::write(self.path("compose.yaml"), compose).unwrap();
        // Tests also turn schedules off.
        self.nodes
            .run_for_stderr(node, &["-f", &self.path("compose.yaml"), "up", "--wait", "--yes"])
    }

    pub(crate) fn sh(&self, node: &str, line: &str) -> String {
        self.nodes.run(node, &["-p", "shop", "exec", "-T", "db", "sh", "-c", line])
    }

    /// Runs restic without Fizz.
    pub(crate) fn restic(&self, args: &[&str]) -> String {
        let mut restic = Command::new("restic");
        restic.args(["--no-cache", "-r", &self.path("repo"), "-p", &self.path("password")]);
        stdout_of(restic.args(args))
    }

    /// Restores a snapshot without Fizz, and returns the directory with its data.
    fn restore_by_restic(&self, snapshot: &Value) -> String {
        let target = self.path("restored");
        drop(fs::remove_dir_all(&target));
        self.restic(&["restore", snapshot["id"].as_str().unwrap(), "--target", &target]);
        target + snapshot["path"].as_str().unwrap()
    }

    pub(crate) fn snapshots(&self, node: &str, volume: &str) -> Vec<Value> {
        self.nodes.run_json(node, &["volume", "backups", volume]).as_array().unwrap().clone()
    }

    /// What Docker says of the container on node `a`.
    fn inspect(&self, template: &str) -> String {
        stdout_of(&mut self.nodes.docker("a", &["inspect", "-f", template, "shop-db-1"]))
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.dir));
    }
}

pub(super) fn stdout_of(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", stderr_text(&output.stderr));
    text(&output.stdout)
}

fn assert_databases_are_whole(directory: &str) {
    for name in ["wal-1", "wal-2", "delete-1", "delete-2"] {
        let query = "pragma integrity_check; select count(*), sum(amount), 0 < max(amount) from t";
        let file = format!("{directory}/{name}.db");
        assert_eq!(
            stdout_of(Command::new("sqlite3").args([&file, query])),
            "ok\n2000|0|1",
            "{file}"
        );
    }
}

#[test]
fn databases_under_load_are_restored_whole_by_restic_alone_and_by_fizz() {
    let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &["a"]);
    let nodes = &shop.nodes;
    shop.up("a", DATABASES, "");
    let run = shop.inspect("{{.Id}} {{.State.StartedAt}} {{.State.Paused}}");
    shop.up("a", DATABASES, &shop.extension(""));
    let count = std::env::var("FIZZ_E2E_BACKUPS").map_or(1, |text| text.parse().unwrap());
    for _ in 0..count {
        let backup = nodes.run_json("a", &["volume", "backup", "shop_data"]);
        assert!(backup["paused_ms"].is_u64() && backup["warnings"][0].is_null(), "{backup}");
    }
    // Neither the new key nor the pauses have restarted the container, or made it unhealthy.
    assert_eq!(shop.inspect("{{.Id}} {{.State.StartedAt}} {{.State.Paused}}"), run);
    let log = fs::read_to_string(format!("/run/fizz-lab/{}/a/fizz.log", nodes.name)).unwrap();
    assert!(!log.contains("unhealthy") && !log.contains(PASSWORD), "{log}");
    let snapshots = shop.snapshots("a", "shop_data");
    let all: Vec<Value> = serde_json::from_str(&shop.restic(&["snapshots", "--json"])).unwrap();
    assert_eq!((snapshots.len(), all.len()), (count, count));
    for snapshot in &snapshots {
        assert_databases_are_whole(&shop.restore_by_restic(snapshot));
    }

    shop.sh("a", "echo later > /data/note");
    let error = nodes.expect_error("a", &["volume", "restore", "shop_data"]);
    assert!(error.contains("it is in use by shop-db-1"), "{error}");
    nodes.run("a", &["-p", "shop", "stop"]);
    let restored = nodes.run_json("a", &["volume", "restore", "shop_data"]);
    let directory = |volume: &str| {
        stdout_of(&mut nodes.docker("a", &["volume", "inspect", "-f", "{{.Mountpoint}}", volume]))
    };
    let (data, previous) =
        (directory("shop_data"), directory(restored["previous"].as_str().unwrap()));
    assert_databases_are_whole(&data);
    assert!(!fs::exists(format!("{data}/note")).unwrap());
    assert_eq!(fs::read_to_string(format!("{previous}/note")).unwrap(), "later\n");
    nodes.run("a", &["volume", "rm", "--yes", restored["previous"].as_str().unwrap()]);
}

/// A cluster of three nodes, with backups of a volume and a path of node `a`.
fn backed_up_on_a() -> Shop {
    let shop = Shop::new(Nodes::cluster(3, "docker"), &["a", "b", "c"]);
    let (nodes, extension) = (&shop.nodes, shop.extension(""));
    // Each node of a lab has its own `/run`.
    let bind = format!("{{type: bind, source: /run/files, target: /files, {extension}}}");
    nodes.shell("a", "mkdir /run/files");
    shop.up("a", &format!("{IDLE}    volumes: [data:/data, {bind}]"), &extension);
    shop.sh("a", "echo row > /data/table; echo page > /files/index");
    nodes.wait_until("b knows the container", || {
        nodes.run("b", &["-p", "shop", "ps"]).contains("shop-db-1")
    });
    for volume in ["shop_data", "/run/files"] {
        assert_eq!(nodes.run_json("b", &["volume", "backup", volume])["node_name"], "a");
    }
    shop
}

/// Restores the data of a dead node on `c`, and waits until the service runs there.
fn restore_on_c(shop: &Shop, dead: &str) {
    let (nodes, other) = (&shop.nodes, if dead == "a" { "b" } else { "a" });
    let states = ["a", "b", "c"].map(|node| (node, if node == dead { "dead" } else { "alive" }));
    [other, "c"].iter().for_each(|node| nodes.wait_for_members(node, &states));
    let error = nodes.expect_error(other, &["volume", "restore", "shop_data"]);
    assert!(error.contains(&format!("is on {dead}, which is dead; choose another")), "{error}");
    assert_eq!(shop.snapshots(other, "shop_data").len(), 1);
    for volume in ["shop_data", "/run/files"] {
        nodes.run(other, &["volume", "restore", volume, "--node", "c"]);
    }
    nodes.wait_until("the service runs on c with its data", || {
        let read = ["exec", "shop-db-1", "cat", "/data/table", "/files/index"];
        nodes.docker("c", &read).output().unwrap().stdout == b"row\npage\n"
    });
}

/// A server on a node's loopback address. It ends with the node.
pub(super) struct Server(Child);

impl Server {
    pub(super) fn start(nodes: &Nodes, port: u16, line: &str) -> Self {
        let mut exec = nodes.lab_command("exec", &["a", "--", "sh", "-c", line]);
        let server = Self(exec.stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
        let sockets = format!("ss -Hltn sport = :{port}");
        nodes.wait_until(line, || !nodes.shell("a", &sockets).is_empty());
        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

mod smoke {
    use super::*;

    #[test]
    fn another_machine_restores_a_volume_before_its_project_is_deployed() {
        let shop = Shop::new(Nodes::standalone_on(2, EngineKind::from_env()), &["a", "b"]);
        let (nodes, service) = (&shop.nodes, format!("{IDLE}    volumes: [data:/data]"));
        shop.up("a", &service, "");
        let write = |name| format!("head -c 4000000 /dev/urandom > /data/{name}");
        shop.sh("a", &format!("{}; chown 70:71 /data/*; chmod 750 /data", write("first")));
        let (repo, password) = (shop.path("repo"), shop.path("password"));
        let args =
            |verb| ["volume", verb, "shop_data", "--repo", &repo, "--password-file", &password];
        let error = nodes.expect_error("a", &["volume", "backup", "shop_data"]);
        assert!(error.contains("specify a repository with `--repo`"), "{error}");
        let repository_bytes = || -> u64 {
            let usage = stdout_of(Command::new("du").args(["-sb", &repo]));
            usage.split_whitespace().next().unwrap().parse().unwrap()
        };
        nodes.run("a", &args("backup"));
        let before = repository_bytes();
        shop.sh("a", &write("second"));
        let backup = nodes.run_json("a", &args("backup"));
        assert!(backup["paused_ms"].is_u64(), "{backup}");
        let added = repository_bytes() - before;
        writeln!(std::io::stderr(), "4000000 new bytes added {added} to the repository").unwrap();
        assert!((4_000_000..=4_800_000).contains(&added), "{added}");

        assert!(nodes.run_json("b", &args("restore"))["previous"].is_null());
        assert_eq!(nodes.run("b", &["-p", "shop", "volume", "ls", "-q"]), "shop_data");
        shop.up("b", &service, "");
        // Podman gives a new volume's directory to the user of its first container.
        let contents = "stat -c %a /data; stat -c %u:%g /data/*; md5sum /data/*";
        assert_eq!(shop.sh("b", contents), shop.sh("a", contents));
    }
}

mod deep {
    use super::*;

    #[test]
    fn a_dead_nodes_volume_and_path_are_restored_on_another_node() {
        let shop = backed_up_on_a();
        shop.nodes.lab("kill", &["a"]);
        restore_on_c(&shop, "a");
    }

    #[test]
    fn a_dead_nodes_moved_data_is_restored_elsewhere_and_set_aside_when_it_returns() {
        let shop = backed_up_on_a();
        let nodes = &shop.nodes;
        nodes.run("a", &["volume", "mv", "shop_data", "b"]);
        let error = nodes.expect_error("a", &["volume", "restore", "shop_data", "--node", "c"]);
        assert!(error.contains("is on b, where its services would stay"), "{error}");
        nodes.lab("kill", &["b"]);
        restore_on_c(&shop, "b");
        nodes.lab("start", &["b"]);
        nodes.wait_until("b has set its data aside", || {
            let volumes = stdout_of(&mut nodes.docker("b", &["volume", "ls", "-q"]));
            volumes.starts_with("shop_data.before-") && volumes.lines().count() == 1
        });
    }

    #[test]
    fn a_schedule_dumps_backs_up_and_reports() {
        let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &["a"]);
        let (nodes, service) = (&shop.nodes, format!("{IDLE}    volumes: [data:/data]"));
        let before = "before: {service: db, command: 'cat /table > /data/dump'}";
        shop.up("a", &service, &shop.extension(&format!("keep: 1, {before}")));
        let error = nodes.expect_error("a", &["volume", "backup", "shop_data"]);
        assert!(
            error.contains("on node `a`: `before` failed: exit status 1: cat: can't open"),
            "{error}"
        );
        let metric = |name: &str| {
            let name =
                format!("fizz_volume_backup_{name}{{project=\"shop\",volume=\"shop_data\"}} ");
            let metrics = nodes.metrics("a");
            metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse::<u64>().ok())
        };
        nodes.wait_until("the failure is a metric", || metric("failed") == Some(1));
        assert_eq!(metric("last_success_timestamp_seconds"), Some(0));
        shop.sh("a", "echo old > /table");
        assert!(nodes.run_json("a", &["volume", "backup", "shop_data"])["paused_ms"].is_null());
        let first = metric("last_success_timestamp_seconds");

        shop.sh("a", "echo new > /table");
        shop.up(
            "a",
            &service,
            &shop.extension(&format!("schedule: '* * * * *', keep: 1, {before}")),
        );
        nodes.wait_until("the schedule has run", || {
            first < metric("last_success_timestamp_seconds")
        });
        shop.up("a", &service, &shop.extension(""));
        // The backup waits for one that is still in progress.
        nodes.run("a", &["volume", "backup", "shop_data"]);
        let snapshots = shop.snapshots("a", "shop_data");
        assert!(3 <= snapshots.len() && metric("failed") == Some(0), "{snapshots:?}");
        assert_eq!(
            [0, 1].map(|n| snapshots[n]["is_scheduled"].as_bool()),
            [Some(false), Some(true)]
        );
        let dump = shop.restore_by_restic(&snapshots[1]) + "/dump";
        assert_eq!(fs::read_to_string(dump).unwrap(), "new\n");
        let events =
            nodes.run("a", &["-p", "shop", "events", "--since", "1h", "--until", "0s", "--json"]);
        let count =
            |state| events.lines().filter(|l| l.contains("backup") && l.contains(state)).count();
        assert!(count("failed") == 1 && 3 <= count("succeeded"), "{events}");
    }

    #[test]
    fn containers_are_unpaused_after_a_timeout_and_after_the_daemons_death() {
        let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &["a"]);
        let (nodes, service) = (&shop.nodes, format!("{IDLE}    volumes: [data:/data]"));
        let is_paused = || shop.inspect("{{.State.Paused}}") == "true";
        nodes.run_with_input("a", &["secret", "create", "word"], PASSWORD);
        shop.up("a", &service, &shop.extension("pause_timeout: 1ms"));
        shop.sh("a", "echo row > /data/table");
        let error = nodes.expect_error("a", &["secret", "rm", "word"]);
        assert!(error.contains("is used by the backup of `shop_data`"), "{error}");
        let error = nodes.expect_error("a", &["volume", "backup", "shop_data"]);
        assert!(error.contains("increase `pause_timeout`") && !is_paused(), "{error}");
        assert!(shop.snapshots("a", "shop_data").is_empty());

        shop.up("a", &service, &shop.extension(""));
        let daemon = nodes.lab_status("a")["daemon"].as_i64().unwrap();
        let signal = |signal| kill(Pid::from_raw(daemon.try_into().unwrap()), signal).unwrap();
        // A pause is short, and may be missed.
        nodes.wait_until("the daemon is killed during a pause", || {
            let mut backup = nodes.fizz("a", &["volume", "backup", "shop_data"]);
            let mut backup = backup.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
            while !is_paused() && backup.try_wait().unwrap().is_none() {}
            signal(Signal::SIGSTOP);
            let is_caught = is_paused();
            signal(if is_caught { Signal::SIGKILL } else { Signal::SIGCONT });
            backup.wait().unwrap();
            is_caught
        });
        nodes.wait_until("the daemon has ended", || nodes.lab_status("a")["daemon"].is_null());
        nodes.lab("start", &["a"]);
        nodes.wait_until("the next daemon has unpaused the container", || !is_paused());
        // The locks and first passes of the killed restics are removed.
        let backup = nodes.run_json("a", &["volume", "backup", "shop_data"]);
        assert!(backup["warnings"][0].is_null(), "{backup}");
        assert!(!shop.restic(&["snapshots"]).contains("incomplete"));
    }

    #[test]
    fn servers_for_sftp_and_rest_keep_backups() {
        let shop = Shop::new(Nodes::standalone_on(1, EngineKind::Docker), &["a"]);
        let (nodes, dir) = (&shop.nodes, shop.dir.display());
        let prepare = format!(
            "cd {dir}; mkdir -p /run/sshd rest /run/files; echo page > /run/files/index; \
             for key in host key other; do ssh-keygen -q -t ed25519 -N '' -f $key; done; \
             for key in host other; do echo \"[127.0.0.1]:2222 $(cat $key.pub)\" > $key.known; done"
        );
        nodes.shell("a", &prepare);
        let sshd = format!(
            "exec /usr/sbin/sshd -D -f /dev/null -h {dir}/host -o ListenAddress=127.0.0.1:2222 -o UsePAM=yes \
             -o StrictModes=no -o AuthorizedKeysFile={dir}/key.pub -o 'Subsystem=sftp internal-sftp'"
        );
        let rclone = format!(
            "exec rclone serve restic --addr 127.0.0.1:8000 --user me --pass 'p@ss/w' {dir}/rest"
        );
        let _servers = [Server::start(nodes, 2222, &sshd), Server::start(nodes, 8000, &rclone)];
        let fizz = |verb: &str, repo: &str, known_hosts: &str, rest_password: &str| {
            let mut fizz = nodes.fizz("a", &["volume", verb, "/run/files", "--repo", repo]);
            fizz.args([
                "--ssh-key",
                &shop.path("key"),
                "--ssh-known-hosts",
                &shop.path(known_hosts),
            ]);
            fizz.env("RESTIC_PASSWORD", PASSWORD).env("RESTIC_REST_PASSWORD", rest_password);
            fizz
        };
        let sftp = format!("sftp://root@127.0.0.1:2222/{dir}/sftp");
        for (repo, reason) in [
            (&*sftp, "unable to start the sftp session"),
            ("rest:http://me@127.0.0.1:8000/", "401"),
        ] {
            stdout_of(&mut fizz("backup", repo, "host.known", "p@ss/w"));
            nodes.shell("a", "rm -r /run/files");
            stdout_of(&mut fizz("restore", repo, "host.known", "p@ss/w"));
            assert_eq!(nodes.shell("a", "cat /run/files/index"), "page");
            let refused = fizz("backups", repo, "other.known", "mistaken").output().unwrap();
            let error = stderr_text(&refused.stderr);
            assert!(error.contains(reason) && !error.contains("mistaken"), "{error}");
        }
    }
}
