//! A group of three real etcd servers, to which a client writes all the time. The simulator has the random faults.

use std::{collections::BTreeSet, fs, process::Stdio, time::SystemTime};

use serde_json::Value;

use crate::{backups::volumes::Shop, cluster::nodes::Nodes};

const NODES: [&str; 3] = ["a", "b", "c"];
const MEMBERS: [&str; 3] = ["etcd1", "etcd2", "etcd3"];

/// The writer prints each key that a member has acknowledged. Eight digits are valid Base64, which the API requires.
const COMPOSE: &str = r#"
name: shop
x-member: &member
  image: busybox
  restart: always
  command:
    - sh
    - -c
    - >-
      exec /etcd --name $$HOSTNAME --data-dir /data --initial-cluster $$PEERS --logger zap --log-level warn
      --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$$HOSTNAME:2380
      --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$$HOSTNAME:2379
  environment: {PEERS: "etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380", REV: "${REV:-1}"}
  secrets: [token]
  deploy: {update_config: {monitor: 1s}}
  x-fizz:
    group: etcd
    health: {http: {port: 2379, path: /health}, interval: 1s, timeout: 30s, retries: 30}
services:
MEMBERS
  writer:
    image: busybox
    stop_signal: SIGKILL
    x-fizz: {placement: {nodes: [a]}}
    command:
      - sh
      - -c
      - >-
        key=10000000; while sleep 0.2; do key=$$((key + 1));
        timeout 2 wget -q -O /dev/null --post-data "{\"key\": \"$$key\"}" http://etcd$$((key % 3 + 1)):2379/v3/kv/put
        2>/dev/null && echo $$key; done
  web:
    image: busybox
    command: [sleep, "10000"]
    stop_signal: SIGKILL
    deploy: {replicas: 2, update_config: {monitor: 1s}}
volumes:
  etcd1: {BACKUP}
  etcd2:
  etcd3:
secrets: {token: {external: true}, word: {file: password}}
"#;

/// A member, which runs this machine's etcd.
const MEMBER: &str = "  NAME: {<<: *member, hostname: NAME, volumes: [NAME:/data, /usr/bin/etcd:/etcd:ro, \
                      /usr/lib:/lib:ro, /lib64:/lib64:ro]}\n";

struct Site {
    shop: Shop,
}

impl Site {
    fn new() -> Self {
        assert!(
            fs::exists("/usr/bin/etcd").unwrap(),
            "etcd is missing: apt-get install etcd-server"
        );
        let shop = Shop::new(Nodes::cluster(3, "docker"), &NODES);
        let members = MEMBERS.map(|name| MEMBER.replace("NAME", name)).concat();
        let compose = COMPOSE.replace("MEMBERS\n", &members);
        fs::write(shop.path("compose.yaml"), compose.replace("BACKUP", &shop.extension("")))
            .unwrap();
        shop.nodes.run_with_input("a", &["secret", "create", "token"], "one");
        Self { shop }
    }

    /// Runs a command with a version of the Compose file. Returns whether it succeeded, and all its output.
    fn attempt(&self, revision: &str, args: &[&str]) -> (bool, String) {
        let file = self.shop.path("compose.yaml");
        let mut fizz = self.shop.nodes.fizz("a", &[&["-f", &file], args].concat());
        let output = fizz.env("REV", revision).output().unwrap();
        (
            output.status.success(),
            String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
        )
    }

    fn run(&self, revision: &str, args: &[&str]) -> String {
        let (is_success, output) = self.attempt(revision, args);
        assert!(is_success, "{args:?}: {output}");
        output
    }

    /// The running containers of a service.
    fn running(&self, service: &str) -> Vec<Value> {
        self.shop.nodes.run_json("a", &["-p", "shop", "ps", service]).as_array().unwrap().clone()
    }

    /// The services whose containers an action has stopped, in order, by the events of these nodes' engines. Panics
    /// unless each was started again before the next was stopped.
    fn stopped_in_turns(&self, nodes: &[&str], action: impl FnOnce()) -> Vec<String> {
        let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs_f64().to_string();
        let since = now();
        action();
        let format = r#"{{.TimeNano}} {{.Action}} {{index .Actor.Attributes "fizz.service"}}"#;
        let filters = "-f event=die -f event=start -f label=fizz.project=shop";
        let line = format!(
            "docker events --since {since} --until {} {filters} --format '{format}'",
            now()
        );
        let events = nodes
            .iter()
            .map(|node| self.shop.nodes.shell(node, &line))
            .collect::<Vec<_>>()
            .join("\n");
        let events: BTreeSet<&str> = events.lines().filter(|line| !line.is_empty()).collect();
        let events: Vec<&str> = events.iter().map(|line| line.split_once(' ').unwrap().1).collect();
        let stopped = events.iter().filter_map(|event| event.strip_prefix("die "));
        let stopped: Vec<String> = stopped.map(str::to_owned).collect();
        let in_turns = stopped.iter().flat_map(|it| [format!("die {it}"), format!("start {it}")]);
        assert_eq!(events, in_turns.collect::<Vec<_>>());
        stopped
    }

    fn acknowledged(&self) -> BTreeSet<String> {
        let log = self.shop.nodes.run("a", &["-p", "shop", "logs", "--no-log-prefix", "writer"]);
        log.lines().map(str::to_owned).collect()
    }

    /// Waits for further writes, and expects a member to have all that were acknowledged.
    fn expect_all_writes(&self, member: &str) {
        let before = self.acknowledged();
        self.shop.nodes.wait_until("a write is acknowledged", || self.acknowledged() != before);
        let request = r#"{"key": "AA==", "range_end": "AA==", "keys_only": true}"#;
        let url = format!("http://{member}:2379/v3/kv/range");
        let wget = ["exec", "-T", "writer", "wget", "-qO-", "--post-data", request, &url];
        let stored: Value = serde_json::from_str(&self.run("", &wget)).unwrap();
        let stored = stored["kvs"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it["key"].as_str().unwrap().to_owned());
        assert_eq!(&before - &stored.collect(), BTreeSet::new(), "these were lost");
    }

    fn wait_for_status(&self, text: &str) -> String {
        let mut status = String::new();
        self.shop.nodes.wait_until(&format!("the status has `{text}`"), || {
            status = self.attempt("", &["status"]).1;
            status.contains(text)
        });
        status
    }
}

mod smoke {
    use super::*;

    #[test]
    fn etcd_keeps_its_quorum_and_its_writes_whatever_takes_its_members_away() {
        let site = Site::new();
        let nodes = &site.shop.nodes;
        separate_members(&site);
        let rotate = || drop(nodes.run_with_input("b", &["secret", "rotate", "token"], "two"));
        assert_eq!(site.stopped_in_turns(&NODES, rotate), MEMBERS);
        let restart = || drop(site.run("", &[&["restart"][..], &MEMBERS].concat()));
        assert_eq!(site.stopped_in_turns(&NODES, restart), MEMBERS);
        site.run("", &["volume", "backup", "shop_etcd1"]);
        site.expect_all_writes("etcd2");
        restart_replicas(&site);
        drain_two_nodes(&site);
        update_while_a_member_is_dead(&site);
    }
}

/// With one node too few, two members share a node. The status names the move that separates them.
fn separate_members(site: &Site) {
    assert!(!site.run("1", &["up", "--dry-run"]).contains("fail together"));
    site.run("", &["cordon", "c"]);
    site.shop.nodes.wait_until("the plan warns", || {
        site.run("1", &["up", "--dry-run"])
            .contains("so they would fail together; no other node can take one")
    });
    site.run("1", &["up", "--wait"]);
    site.wait_for_status("share the node");
    site.run("", &["uncordon", "c"]);
    let status = site.wait_for_status("separate them with `fizz volume mv ");
    let command =
        status.split("separate them with `fizz ").nth(1).unwrap().split('`').next().unwrap();
    assert!(site.run("1", &["up", "--dry-run"]).contains(command));
    site.run("", &command.split(' ').collect::<Vec<_>>());
    site.wait_for_status("Everything is all right");
    let nodes: BTreeSet<String> = MEMBERS.iter().map(|it| node_of(site, it)).collect();
    assert_eq!(nodes.len(), 3);
}

fn node_of(site: &Site, member: &str) -> String {
    site.running(member)[0]["node_name"].as_str().unwrap().to_owned()
}

fn restart_replicas(site: &Site) {
    let run = |args: &[&str]| site.stopped_in_turns(&NODES, || drop(site.run("", args)));
    assert_eq!(run(&["restart", "--rolling", "web"]), ["web", "web"]);
    assert_eq!(run(&["restart", "--index", "2", "web"]), ["web"]);
    site.run("", &["stop", "--index", "1", "web"]);
    assert_eq!(
        site.running("web").iter().map(|it| &it["name"]).collect::<Vec<_>>(),
        ["shop-web-2"]
    );
    site.run("", &["restart", "--index", "1", "web"]);
    assert_eq!(site.running("web").len(), 2);
    let (is_success, error) = site.attempt("", &["stop", "--index", "3", "web"]);
    assert!(!is_success && error.contains("`web` has no replica 3"), "{error}");
}

/// The second drain waits for the member that the first has stopped.
fn drain_two_nodes(site: &Site) {
    let member_on = |node| *MEMBERS.iter().find(|it| node_of(site, it) == node).unwrap();
    let (first, second) = (member_on("b"), member_on("c"));
    site.run("", &["drain", "--stop", "--yes", "b"]);
    let mut drain = site.shop.nodes.fizz("a", &["drain", "--stop", "--yes", "c"]);
    let mut drain = drain.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    site.wait_for_status(&format!("waits for {first}-1, which is stopped"));
    site.expect_all_writes(second);
    site.run("", &["uncordon", "b"]);
    site.run("", &["start", "--wait", first]);
    assert!(drain.wait().unwrap().success() && site.running(second).is_empty());
    site.run("", &["uncordon", "c"]);
    site.run("", &["start", "--wait", second]);
}

fn update_while_a_member_is_dead(site: &Site) {
    let nodes = &site.shop.nodes;
    let dead = *MEMBERS.iter().find(|it| node_of(site, it) == "c").unwrap();
    let living: Vec<&str> = MEMBERS.into_iter().filter(|it| *it != dead).collect();
    nodes.lab("kill", &["c"]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive"), ("c", "dead")]);
    nodes.wait_until("web is replaced", || {
        site.running("web").iter().filter(|it| it["node_name"] != "c").count() == 2
    });
    let awaited = format!("for {dead}-1, whose node c is dead");
    let blocked = || {
        let (is_success, output) = site.attempt("2", &["up", "-d"]);
        assert!(
            !is_success && output.contains(&format!("the other members waits {awaited}")),
            "{output}"
        );
        site.wait_for_status(&format!("{}-1 waits {awaited}; to continue without it", living[0]));
        let waiting = r#"fizz_group_members_waiting{project="shop",group="etcd"} 2"#;
        nodes.wait_until("both members wait", || nodes.metrics("b").contains(waiting));
        assert!(site.run("", &["ps"]).contains(&format!("waiting {awaited}")));
        site.expect_all_writes(living[0]);
    };
    assert_eq!(site.stopped_in_turns(&NODES[..2], blocked), [""; 0]);
    let forced = || drop(site.run("2", &["up", "--wait", "--force", living[0], living[1]]));
    assert_eq!(site.stopped_in_turns(&NODES[..2], forced), living);
    nodes.lab("start", &["c"]);
    site.wait_for_status("3 of 3 nodes up, 5 of 5 services ready");
    site.expect_all_writes(dead);
}
