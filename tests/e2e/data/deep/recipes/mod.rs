//! The Redis recipe, and the recipes that users have copied, with the machine's programs in place of their images. A client
//! on each node keeps writing, and no acknowledged row may be lost.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::Value;

use crate::cluster::{TempFile, nodes::Nodes};

const NODES: [&str; 3] = ["a", "b", "c"];

/// Makes the image `programs` from busybox. It has the users and the directories that the real images have.
const IMAGE: &str = "docker run --name base --network none busybox sh -c '
    for user in 2001:postgres:/var/lib/postgresql 2002:etcd:/var/lib/etcd 2003:redis:/data; do
        echo $user | { IFS=: read id name home
            echo $name:x:$id:$id::$home:/bin/sh >> /etc/passwd; mkdir -p $home; chown $id:$id $home; }
    done' && docker commit base programs && docker rm base && docker save programs -o";

/// The keys with which a service runs the machine's programs.
const PROGRAMS: &str = "image: programs, build: !reset null, pull_policy: never, \
    volumes: ['/usr:/usr:ro', '/usr/lib:/lib:ro', '/usr/lib64:/lib64:ro'";

/// Where a project gets its recipe.
enum Origin {
    /// The copy in `tests/released/recipes`.
    Copied,
    /// An `include`, which these lines of the Compose file follow.
    Included(String),
}

/// A recipe that runs on three nodes.
struct Recipe {
    nodes: Nodes,
    origin: RefCell<Origin>,
    members: Cell<usize>,
    /// Its name, and that of its project.
    name: &'static str,
    /// The service with the primary, and the one that chooses it.
    services: [&'static str; 2],
    overrides: TempFile,
    /// A file for each node, with the rows that its client has written and the times of their acknowledgements.
    acknowledged: PathBuf,
    /// The Python packages that replace the machine's.
    python: PathBuf,
}

impl Recipe {
    fn postgres() -> Self {
        Self::start(
            "postgres",
            ["db", "etcd"],
            &["patroni", "etcd", "etcdctl", "psql"],
            Origin::Copied,
            3,
        )
    }

    fn redis(origin: Origin, members: usize) -> Self {
        Self::start("redis", ["redis", "sentinel"], &["redis-server"], origin, members)
    }

    fn start(
        name: &'static str,
        services: [&'static str; 2],
        programs: &[&str],
        origin: Origin,
        members: usize,
    ) -> Self {
        for program in programs {
            let packages = "patroni python3-etcd etcd-server etcd-client postgresql redis-server";
            assert!(Path::new("/usr/bin").join(program).exists(), "apt-get install {packages}");
        }
        let nodes = Nodes::cluster(3, "docker");
        nodes.load_busybox(&["a".to_owned()]);
        let image = TempFile::new("programs.tar");
        nodes.shell("a", &format!("{IMAGE} {}", image.0));
        for node in ["b", "c"] {
            nodes.shell(node, &format!("docker load -i {}", image.0));
        }
        let overrides = TempFile::new("overrides.yaml");
        let acknowledged = PathBuf::from(format!("{}.rows", overrides.0));
        fs::create_dir(&acknowledged).unwrap();
        let python = PathBuf::from(format!("{}.python", overrides.0));
        fs::create_dir(&python).unwrap();
        if programs.contains(&"patroni") {
            let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/patroni.sh");
            assert!(Command::new(script).arg(&python).status().unwrap().success());
        }
        let recipe = Self {
            nodes,
            origin: origin.into(),
            members: members.into(),
            name,
            services,
            overrides,
            acknowledged,
            python,
        };
        recipe.up(1);
        recipe.wait_for_writes(&NODES);
        recipe
    }

    /// Deploys the recipe and the clients. Another version replaces all replicas of the recipe.
    fn up(&self, version: u32) {
        let root = env!("CARGO_MANIFEST_DIR");
        let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten();
        let path =
            String::from_iter(versions.map(|it| format!("{}/bin:", it.unwrap().path().display())));
        let services = self.services.map(|service| {
            format!(
                "  {service}: {{{PROGRAMS}, '{}:/opt/python:ro'], \
                 environment: {{PATH: '{path}/usr/bin', PYTHONPATH: /opt/python, VERSION: {version}}}}}\n",
                self.python.display()
            )
        });
        let project = TempFile::new("compose.yaml");
        let (file, password) = match &*self.origin.borrow() {
            Origin::Copied => {
                (format!("{root}/tests/released/recipes/{}/compose.yaml", self.name), "secret")
            }
            Origin::Included(lines) => {
                fs::write(&project.0, format!("name: redis\ninclude: [fizz://redis:2]\n{lines}"))
                    .unwrap();
                (project.0.clone(), r#"'{{secret "redis_password"}}'"#)
            }
        };
        let client = format!(
            "  client: {{{PROGRAMS}, '{}:/acknowledged'], command: [/usr/bin/python3, /client.py, write], \
             environment: {{RECIPE: {}, PASSWORD: {password}, NODE: '{{{{.Node.Hostname}}}}'}}, configs: [client.py], \
             restart: always, stop_signal: SIGKILL, deploy: {{mode: global}}, x-fizz: {{disposable: true}}}}\n\
             configs: {{client.py: {{file: {root}/tests/e2e/data/deep/recipes/client.py}}}}\n",
            self.acknowledged.display(),
            self.name
        );
        fs::write(&self.overrides.0, format!("services:\n{}{client}", services.concat())).unwrap();
        let mut up =
            self.nodes.fizz("a", &["-f", &file, "-f", &self.overrides.0, "up", "--wait", "--yes"]);
        let output = up
            .env("REDIS_MEMBERS", self.members.get().to_string())
            .envs([("POSTGRES_PASSWORD", "secret"), ("REDIS_PASSWORD", "secret")])
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// The replicas of the service with the primary.
    fn replicas(&self) -> Vec<Value> {
        let replicas = self.nodes.run_json("a", &["-p", self.name, "ps", self.services[0]]);
        replicas.as_array().unwrap().clone()
    }

    /// Waits until all is well, and returns the node of the primary.
    fn wait_until_settled(&self) -> String {
        self.nodes.wait_until("the status has no problem", || {
            self.nodes.fizz("a", &["status"]).output().unwrap().status.success()
                && self.replicas().iter().filter(|it| it["state"] == "healthy").count()
                    == self.members.get()
        });
        self.wait_for_writes(&NODES);
        let replicas = self.replicas();
        let primary = replicas.iter().find(|replica| replica["role"] == "primary").unwrap();
        primary["node_name"].as_str().unwrap().to_owned()
    }

    /// The rows that were acknowledged to a node's client, each with the time.
    fn rows_of(&self, node: &str) -> Vec<(String, u128)> {
        let log = fs::read_to_string(self.acknowledged.join(node)).unwrap_or_default();
        let lines =
            log.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.split_once(' '));
        lines.map(|(row, time)| (row.to_owned(), time.parse().unwrap())).collect()
    }

    fn wait_for_writes(&self, nodes: &[&str]) {
        for node in nodes {
            let count = self.rows_of(node).len();
            self.nodes.wait_until(&format!("the client on {node} writes"), || {
                count + 10 <= self.rows_of(node).len()
            });
        }
    }

    /// Checks that the primary has all acknowledged rows after an event, and prints how long the clients on these nodes
    /// could not write.
    #[expect(clippy::print_stdout, reason = "the time is a measurement, and is never asserted")]
    fn check(&self, description: &str, nodes: &[&str], event: impl FnOnce()) {
        let counts: Vec<usize> = nodes.iter().map(|node| self.rows_of(node).len()).collect();
        event();
        self.wait_for_writes(nodes);
        let acknowledged: Vec<_> = NODES.iter().flat_map(|node| self.rows_of(node)).collect();
        let read = "/usr/bin/python3 /client.py read";
        let stored = self.nodes.retry_exec_in_service(nodes[0], "client", read);
        let stored: BTreeSet<&str> = stored.lines().collect();
        let lost: Vec<_> =
            acknowledged.iter().filter(|(row, _)| !stored.contains(&**row)).collect();
        assert!(lost.is_empty(), "{description} has lost {lost:?}");
        let gaps = nodes.iter().zip(counts).filter_map(|(node, count)| {
            let rows = self.rows_of(node);
            rows[count - 1..].windows(2).map(|pair| pair[1].1.saturating_sub(pair[0].1)).max()
        });
        let gap = gaps.max().unwrap();
        let count = acknowledged.len();
        println!(
            "{}, {description}: at most {gap} ms without writes, {count} rows kept",
            self.name
        );
    }

    /// Runs `fizz` with these arguments on the recipe's project.
    fn run(&self, args: &[&str]) -> String {
        self.nodes.run("a", &[&["-p", self.name], args].concat())
    }

    /// Runs a shell script in a member of the service with the primary.
    fn exec(&self, member: &str, script: &str) -> String {
        self.run(&["exec", "-T", "--index", member, self.services[0], "sh", "-c", script])
    }

    /// The numbers of the members with this role.
    fn members_with_role(&self, role: &str) -> Vec<String> {
        let replicas = self.replicas();
        let members = replicas.iter().filter(|replica| replica["role"] == role);
        members.map(|replica| replica["slot"].to_string()).collect()
    }

    fn wait_for_problem(&self, text: &str) {
        self.nodes.wait_until(&format!("the status says `{text}`"), || {
            let output = self.nodes.fizz("a", &["status"]).output().unwrap();
            !output.status.success() && String::from_utf8_lossy(&output.stdout).contains(text)
        });
    }

    /// `disconnect` is a script that keeps a standby from replicating, and `reconnect` undoes it.
    fn reports_a_standby_that_does_not_replicate(&self, disconnect: &str, reconnect: &str) {
        self.wait_until_settled();
        let service = self.services[0];
        let [broken, working] = &self.members_with_role("replica")[..] else {
            panic!("there are not two standbys: {:?}", self.replicas());
        };
        self.exec(broken, disconnect);
        self.wait_for_problem("is degraded: 2 of 3 replicas are healthy");

        let stop = ["-p", self.name, "stop", "--index", working, service];
        let mut stop = self.nodes.fizz("a", &stop).spawn().unwrap();
        self.nodes.wait_until("the stop waits for the broken standby", || {
            self.run(&["ps", service]).contains(&format!("waiting for {service}-{broken}"))
        });
        self.wait_for_writes(&NODES);

        self.exec(broken, reconnect);
        assert!(stop.wait().unwrap().success());
        self.run(&["start", service]);
        self.wait_until_settled();
    }

    fn reports_a_primary_without_standbys(&self) {
        let service = self.services[0];
        self.check("scaling down to one member and up again", &NODES, || {
            let scale = ["-p", self.name, "scale", &format!("{service}=1")];
            let warnings = self.nodes.run_for_stderr("a", &scale);
            assert!(warnings.contains("may stop accepting writes"), "{warnings}");
            self.nodes.wait_until("the last member is healthy, but gets no connections", || {
                let replicas = self.replicas();
                matches!(&replicas[..], [last] if last["state"] == "healthy" && last["role"] != "primary")
            });
            self.wait_for_problem("has no primary");
            self.run(&["scale", &format!("{service}=3")]);
            self.wait_until_settled();
        });
    }

    /// Stops a standby while the primary removes the WAL that it needs.
    fn repairs_a_standby_whose_wal_is_gone(&self) {
        self.wait_until_settled();
        let primary = &self.members_with_role("primary")[0];
        let standby = &self.members_with_role("replica")[0];
        let sql = |query: &str| self.exec(primary, &format!("psql -XAt -h /tmp -c \"{query}\""));
        let limits = "-p wal_keep_size=16MB -p max_slot_wal_keep_size=32MB";
        self.exec(primary, &format!("patronictl -c /patroni.yml edit-config --force {limits}"));
        self.run(&["stop", "--index", standby, "db"]);
        let needed = sql("SELECT pg_walfile_name(pg_current_wal_lsn())");
        let kept = format!("SELECT name FROM pg_ls_waldir() WHERE name = '{}'", needed.trim());
        self.nodes.wait_until("the primary has removed the WAL", || {
            sql("SELECT pg_switch_wal()");
            sql("CHECKPOINT");
            sql(&kept).trim().is_empty()
        });
        self.run(&["start", "db"]);
        self.wait_until_settled();
        let streaming = sql("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'");
        assert_eq!(streaming.trim(), "2");
    }

    fn resize(&self, members: usize) {
        self.check(&format!("resizing to {members}"), &NODES, || {
            self.members.set(members);
            self.up(1);
            self.wait_until_settled();
        });
    }

    fn survives_an_update_a_restart_and_a_power_cut(&self) {
        let nodes = &self.nodes;
        let first_primary = self.wait_until_settled();
        self.check("an update", &NODES, || self.up(2));
        assert_ne!(self.wait_until_settled(), first_primary, "the primary has handed over");

        self.check("a restart", &NODES, || {
            nodes.run("a", &["-p", self.name, "restart", self.services[0], self.services[1]]);
            self.wait_until_settled();
        });
        assert!(self.replicas().iter().all(|replica| replica["restarts"] != 0));

        let primary = self.wait_until_settled();
        let others: Vec<&str> = NODES.into_iter().filter(|node| *node != primary).collect();
        self.check("a power cut of the primary's node", &others, || {
            nodes.lab("kill", &[&primary]);
        });
        self.check("the return of that node", &others, || {
            nodes.lab("start", &[&primary]);
            assert_ne!(self.wait_until_settled(), primary);
        });
    }
}

impl Drop for Recipe {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.acknowledged));
        drop(fs::remove_dir_all(&self.python));
    }
}

#[test]
fn postgresql_with_patroni_loses_no_acknowledged_row() {
    Recipe::postgres().survives_an_update_a_restart_and_a_power_cut();
}

#[test]
fn postgresql_with_patroni_reports_what_does_not_replicate() {
    let recipe = Recipe::postgres();
    let receiver = "$(psql -XAt -h /tmp -c 'SELECT pid FROM pg_stat_wal_receiver')";
    recipe.reports_a_standby_that_does_not_replicate(
        &format!("kill -STOP {receiver}"),
        &format!("kill -CONT {receiver}"),
    );
    recipe.repairs_a_standby_whose_wal_is_gone();
    recipe.reports_a_primary_without_standbys();
}

#[test]
fn redis_with_sentinel_loses_no_acknowledged_row() {
    Recipe::redis(Origin::Included(String::new()), 3)
        .survives_an_update_a_restart_and_a_power_cut();
}

#[test]
fn redis_with_sentinel_reports_what_does_not_replicate() {
    let recipe = Recipe::redis(Origin::Included(String::new()), 3);
    recipe.reports_a_standby_that_does_not_replicate(
        "redis-cli config set masteruser wrong; redis-cli client kill type master",
        "redis-cli config set masteruser member",
    );
    recipe.reports_a_primary_without_standbys();
}

#[test]
fn redis_grows_and_shrinks_without_loss() {
    let recipe = Recipe::redis(Origin::Included(String::new()), 1);
    recipe.resize(3);
    assert_ne!(recipe.members_with_role("primary"), ["1"], "the primary is to be removed");
    recipe.resize(1);
    recipe.resize(3);

    // Without the hooks of shrinking, two Sentinels remember a primary whose data becomes old.
    assert_ne!(recipe.members_with_role("primary"), ["1"]);
    for members in [1, 3] {
        recipe.run(&["stop", "client"]);
        recipe.run(&["down"]);
        recipe.resize(members);
    }
}

#[test]
fn a_copy_of_the_redis_recipe_switches_to_the_included_one_and_gets_a_new_password() {
    let recipe = Recipe::redis(Origin::Copied, 3);
    recipe.run(&["restart", "--index", "1", "redis"]);
    recipe.wait_until_settled();
    recipe.check("the switch", &NODES, || {
        recipe.run(&["stop", "client"]);
        recipe.run(&["down"]);
        let sentinels = ["redis_sentinel-1", "redis_sentinel-2", "redis_sentinel-3"];
        recipe.run(&[&["volume", "rm", "--yes"][..], &sentinels].concat());
        recipe
            .origin
            .replace(Origin::Included("volumes: {redis-members: {name: redis_data}}".into()));
        recipe.up(1);
        recipe.wait_until_settled();
    });
    recipe.check("a new password", &NODES, || {
        let rotate = ["secret", "rotate", "--project", "redis", "redis_password"];
        recipe.nodes.run_with_input("a", &rotate, "another#password\n");
        recipe.up(1);
        recipe.wait_until_settled();
    });
    assert_eq!(recipe.exec("1", "echo $REDISCLI_AUTH; redis-cli ping"), "another#password\nPONG");
}

#[test]
fn redis_is_restored_from_a_volume_backup() {
    let recipe = Recipe::redis(Origin::Included(String::new()), 3);
    let repository = recipe.nodes.data_dir("a").with_file_name("repository");
    recipe.origin.replace(Origin::Included(format!(
        "volumes: {{redis-members: {{x-fizz: {{backup: {{to: '{}', secrets: {{password: backup}}}}}}}}}}\n\
         secrets: {{backup: {{environment: REDIS_PASSWORD}}}}",
        repository.display()
    )));
    recipe.up(1);
    recipe.wait_until_settled();
    let ask = |commands: &str| {
        recipe.nodes.run_with_input(
            "a",
            &["-p", "redis", "exec", "-T", "redis", "redis-cli"],
            commands,
        )
    };
    assert_eq!(ask("set word kept\nwait 2 0\n"), "OK\n2");
    recipe.run(&["volume", "backup", "redis_redis-members"]);
    assert_eq!(ask("del word\n"), "1");
    recipe.run(&["volume", "restore", "--stop", "redis_redis-members"]);
    recipe.wait_until_settled();
    assert_eq!(ask("get word\n"), "kept");
}
