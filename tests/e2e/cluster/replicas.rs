//! Replicas on several nodes with real containers: while a node is lost and returns, while the network is partitioned, and
//! while they are updated.
#![allow(clippy::print_stdout, reason = "the test also measures")]

use std::{collections::BTreeSet, fs, process::Stdio, thread::sleep, time::Duration};

use serde_json::Value;
use tokio::time::Instant;

use super::{TempFile, nodes::Nodes};

/// A cluster with a service of five replicas. They become healthy once their first command has created `/ok`.
struct WebCluster {
    nodes: Nodes,
    file: TempFile,
}

/// A container: its name, its node, and its id in the container engine.
type Container = (String, String, String);

impl WebCluster {
    fn new(count: u8) -> Self {
        let nodes = Nodes::cluster(count, "docker");
        let names: Vec<String> =
            (b'a'..b'a' + count).map(|letter| char::from(letter).into()).collect();
        nodes.load_busybox(&names);
        let web = Self { file: TempFile::new(&format!("{}.yaml", nodes.name)), nodes };
        web.write("1", "touch /ok");
        web.nodes.run("a", &["-f", &web.file.0, "up", "--wait"]);
        web
    }

    /// Writes the Compose file. `first_command` is what each container runs before it sleeps.
    fn write(&self, version: &str, first_command: &str) {
        // Only of the version that never becomes healthy is that to be noticed soon.
        let start_period = if version == "bad" { "1s" } else { "60s" };
        let compose = format!(
            r#"
name: web
services:
  web:
    image: busybox
    command: ["sh", "-c", "{first_command};  exec sleep 1000"]
    environment: {{VERSION: "{version}"}}
    healthcheck: {{test: ["CMD", "test", "-e", "/ok"], interval: 5s, start_interval: 300ms, retries: 2, start_period: {start_period}}}
    stop_signal: SIGKILL
    restart: unless-stopped
    deploy:
      replicas: 5
      update_config: {{parallelism: 1, monitor: 500ms, failure_action: rollback, order: start-first}}
"#
        );
        fs::write(&self.file.0, compose).unwrap();
    }

    /// The containers on these nodes, sorted by name, as one node reports them, and whether all are healthy.
    fn containers_seen_by(&self, node: &str, on_nodes: &[&str]) -> (Vec<Container>, bool) {
        let containers = self.nodes.run_json(node, &["-p", "web", "ps", "-a"]);
        let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let container = |value: &Value| {
            (string(&value["name"]), string(&value["node_name"]), string(&value["runtime_id"]))
        };
        let containers = containers.as_array().unwrap().iter();
        let reported: Vec<&Value> = containers
            .filter(|container| on_nodes.contains(&container["node_name"].as_str().unwrap()))
            .collect();
        let mut sorted: Vec<Container> = reported.iter().map(|value| container(value)).collect();
        sorted.sort();
        (sorted, reported.iter().all(|value| value["state"] == "healthy"))
    }

    /// Waits until exactly one healthy container of each replica is on these nodes. Returns them.
    fn wait_for_five_replicas(&self, node: &str, on_nodes: &[&str]) -> Vec<Container> {
        let mut replicas = vec![];
        self.nodes.wait_until(&format!("{node} reports five replicas on {on_nodes:?}"), || {
            let (containers, all_healthy) = self.containers_seen_by(node, on_nodes);
            let names: BTreeSet<&str> = containers.iter().map(|(name, ..)| name.as_str()).collect();
            let running: usize =
                on_nodes.iter().map(|node| self.engine_containers(node).len()).sum();
            let counts = (names.len(), containers.len(), running);
            replicas = containers;
            all_healthy && counts == (5, 5, 5)
        });
        replicas
    }

    /// Waits until five replicas are evenly distributed over these nodes. On a busy machine a node may be unreachable when they
    /// are deployed, so that it gets its share by a rebalance.
    fn wait_for_even_distribution(&self, on_nodes: &[&str]) -> Vec<Container> {
        for _ in 0..5 {
            let containers = self.wait_for_five_replicas("b", on_nodes);
            let counts = on_nodes.iter().map(|node| containers_on(&containers, node).len());
            if counts.clone().max().unwrap() <= counts.min().unwrap() + 1 {
                return containers;
            }
            self.rebalance(&[]);
        }
        panic!("the replicas are not evenly distributed after five rebalances");
    }

    /// Ids of the running containers in a node's container engine.
    fn engine_containers(&self, node: &str) -> Vec<String> {
        let output = self
            .nodes
            .docker(node, &["ps", "-q", "--no-trunc", "-f", "label=fizz.service"])
            .output()
            .unwrap();
        String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect()
    }

    /// Number of healthy replicas that a node reports.
    fn count_healthy(&self, node: &str) -> usize {
        let containers = self.nodes.run_json(node, &["-p", "web", "ps", "-a"]);
        containers
            .as_array()
            .unwrap()
            .iter()
            .filter(|container| container["state"] == "healthy")
            .count()
    }

    /// Runs `fizz rebalance`, and returns the names of the nodes that get a replica.
    fn rebalance(&self, args: &[&str]) -> Vec<String> {
        let moves = self.nodes.run_json("a", &[&["rebalance"], args].concat());
        let moves = moves.as_array().unwrap().iter();
        moves.map(|moved| moved["to_name"].as_str().unwrap().to_owned()).collect()
    }

    /// The names of the stored versions, newest first, and for each the version that it restored.
    fn history(&self, node: &str) -> Vec<(String, Option<u64>)> {
        let versions = self.nodes.run_json(node, &["history", "web"]);
        let versions = versions.as_array().unwrap().iter();
        versions
            .map(|version| {
                (version["name"].as_str().unwrap().to_owned(), version["returns_to"].as_u64())
            })
            .collect()
    }

    /// The version in a container's environment.
    fn version_of(&self, container: &Container) -> String {
        let format = "{{range .Config.Env}}{{println .}}{{end}}";
        let output = self
            .nodes
            .docker(&container.1, &["inspect", "-f", format, &container.2])
            .output()
            .unwrap();
        let environment = String::from_utf8(output.stdout).unwrap();
        let version = environment.lines().find_map(|line| line.strip_prefix("VERSION="));
        version.unwrap_or_default().to_owned()
    }
}

fn containers_on<'a>(containers: &'a [Container], node: &str) -> Vec<&'a Container> {
    containers.iter().filter(|container| container.1 == node).collect()
}

/// Partitions a cluster into these sides. Expects all replicas on each side, and each replica once after the partition.
fn expect_replicas_on_both_sides(left: &[&str], right: &[&str]) {
    let nodes = [left, right].concat();
    let web = WebCluster::new(nodes.len().try_into().unwrap());
    web.wait_for_even_distribution(&nodes);
    web.nodes.lab("partition", &[&format!("{}/{}", left.join(","), right.join(","))]);
    web.wait_for_five_replicas(left[0], left);
    web.wait_for_five_replicas(right[0], right);
    web.nodes.lab("heal", &[]);
    let exact = web.wait_for_five_replicas(left[0], &nodes);
    sleep(Duration::from_secs(2));
    assert_eq!(
        web.wait_for_five_replicas(right[1], &nodes),
        exact,
        "replicas still moved after the partition had healed"
    );
}

mod smoke {
    use super::*;

    #[test]
    fn replicas_survive_the_loss_of_a_node_and_are_updated_without_downtime() {
        let web = WebCluster::new(3);
        let first = web.wait_for_even_distribution(&["a", "b", "c"]);

        // A node is lost: its replicas start on the others, and no other container is replaced.
        web.nodes.lab("kill", &["c"]);
        let killed = Instant::now();
        let without_c = web.wait_for_five_replicas("a", &["a", "b"]);
        println!("the replicas of a lost node were healthy on others after {:?}", killed.elapsed());
        assert!(
            first
                .iter()
                .filter(|container| container.1 != "c")
                .all(|container| without_c.contains(container)),
            "{without_c:?}"
        );
        web.nodes.lab("start", &["c"]);
        web.nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive"), ("c", "alive")]);
        web.nodes.wait_until("c has removed its old containers", || {
            let output = web.nodes.docker("c", &["ps", "-aq"]).output().unwrap();
            output.stdout.is_empty()
        });
        assert_eq!(
            web.wait_for_five_replicas("c", &["a", "b", "c"]),
            without_c,
            "the return of a node moved a replica"
        );

        // An update that does not become healthy, or whose containers can't be created, is rolled back. No old replica is stopped.
        for (image, reason) in
            [("busybox", "health"), ("missing\n    pull_policy: never", "missing")]
        {
            web.write("bad", "true");
            let compose = fs::read_to_string(&web.file.0).unwrap();
            let compose = compose.replace("image: busybox", &format!("image: {image}"));
            fs::write(&web.file.0, compose).unwrap();
            web.nodes.fizz("a", &["-f", &web.file.0, "up", "-d"]).output().unwrap();
            web.nodes.wait_until(&format!("the update was rolled back ({reason})"), || {
                let status = web.nodes.run_json("b", &["-p", "web", "rollout", "status"]);
                let service = &status[0];
                let error = service["failed"]["why"].as_str().unwrap_or_default();
                service["stage"] == "done" && error.contains(reason)
            });
            assert_eq!(
                web.wait_for_five_replicas("b", &["a", "b", "c"]),
                without_c,
                "an old replica was replaced"
            );
        }

        // An update continues when the client that started it, and the node that accepted it, are gone.
        web.write("2", "touch /ok");
        let up =
            web.nodes.fizz("b", &["-f", &web.file.0, "up", "--wait"]).stderr(Stdio::null()).spawn();
        let mut up = up.unwrap();
        web.nodes.wait_until("the first replica is updated", || {
            web.containers_seen_by("a", &["a", "c"])
                .0
                .iter()
                .any(|container| web.version_of(container) == "2")
        });
        up.kill().unwrap();
        up.wait().unwrap();
        web.nodes.lab("kill", &["b"]);
        web.nodes.wait_until("all replicas are updated", || {
            let (containers, all_healthy) = web.containers_seen_by("a", &["a", "c"]);
            all_healthy
                && containers.len() == 5
                && containers.iter().all(|container| web.version_of(container) == "2")
        });
        web.wait_for_five_replicas("a", &["a", "c"]);
    }
}

mod deep {
    use super::*;

    #[test]
    fn both_sides_of_a_partition_run_all_replicas_and_duplicates_are_removed_afterwards() {
        expect_replicas_on_both_sides(&["a"], &["b", "c"]);
    }

    #[test]
    fn five_nodes_run_all_replicas_on_both_sides_of_a_partition() {
        expect_replicas_on_both_sides(&["a", "b"], &["c", "d", "e"]);
    }

    #[test]
    fn a_node_is_drained_and_gets_replicas_again_and_an_update_is_rolled_back() {
        let web = WebCluster::new(3);
        let nodes = ["a", "b", "c"];
        let first = web.wait_for_five_replicas("a", &nodes);

        // Each replica is stopped only after its replacement is healthy. Node c stops them, so it must know.
        let drain = web.nodes.fizz("a", &["drain", "c"]).stderr(Stdio::null()).spawn();
        let mut drain = drain.unwrap();
        let status = loop {
            let healthy = web.count_healthy("c");
            assert!((5..=6).contains(&healthy), "{healthy} are well");
            match drain.try_wait().unwrap() {
                Some(status) => break status,
                None => sleep(Duration::from_millis(20)),
            }
        };
        assert!(status.success(), "{status}");
        let drained = web.wait_for_five_replicas("b", &["a", "b"]);
        assert!(
            first
                .iter()
                .filter(|container| container.1 != "c")
                .all(|container| drained.contains(container)),
            "{drained:?}"
        );
        web.nodes.wait_until("c has removed its old containers", || {
            let output = web.nodes.docker("c", &["ps", "-aq"]).output().unwrap();
            output.stdout.is_empty()
        });
        let explanation = web.nodes.run_json("b", &["-p", "web", "explain", "web"]);
        let c = explanation["nodes"]
            .as_array()
            .unwrap()
            .iter()
            .find(|node| node["name"] == "c")
            .unwrap();
        assert!(c["objections"].to_string().contains("drain"), "{explanation}");
        assert_eq!(explanation["replicas"].as_array().unwrap().len(), 5, "{explanation}");

        // Accepting containers again moves none. A rebalance moves as many replicas to the node as an even distribution needs.
        web.nodes.run("b", &["uncordon", "c"]);
        web.nodes.wait_until("a rebalance would move a replica", || {
            !web.rebalance(&["--dry-run"]).is_empty()
        });
        assert_eq!(web.wait_for_five_replicas("c", &nodes), drained, "the plan moved a replica");
        assert_eq!(web.rebalance(&[]), ["c"]);
        web.nodes.wait_until("c has one replica", || {
            containers_on(&web.containers_seen_by("b", &nodes).0, "c").len() == 1
        });
        let rebalanced = web.wait_for_five_replicas("b", &nodes);
        let unmoved = rebalanced.iter().filter(|container| drained.contains(container)).count();
        assert_eq!((containers_on(&rebalanced, "c").len(), unmoved), (1, 4), "{rebalanced:?}");
        assert_eq!(web.rebalance(&[]), <[&str; 0]>::default(), "another rebalance moved a replica");

        // A rollback of the update, from another node.
        web.write("2", "touch /ok");
        web.nodes.run("b", &["-f", &web.file.0, "up", "--wait"]);
        let second = web.wait_for_five_replicas("b", &nodes);
        assert!(second.iter().all(|container| web.version_of(container) == "2"), "{second:?}");
        web.nodes.wait_until("c knows both versions", || web.history("c").len() == 2);
        web.nodes.run("c", &["-p", "web", "rollback"]);
        let rolled_back = web.wait_for_five_replicas("c", &nodes);
        assert!(
            rolled_back.iter().all(|container| web.version_of(container) == "1"),
            "{rolled_back:?}"
        );
        let versions = [("3".to_owned(), Some(1)), ("2".to_owned(), None), ("1".to_owned(), None)];
        assert_eq!(web.history("c"), versions);
    }
}
