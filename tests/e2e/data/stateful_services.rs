//! Where containers with data run, and singletons: services with a volume or a path of the node, nodes that leave, and
//! partitions.

use std::fs;

use crate::{
    cluster::{TempFile, nodes::Nodes},
    monitoring::status,
};

const NODES: [&str; 3] = ["a", "b", "c"];

fn start_cluster() -> Nodes {
    let nodes = Nodes::cluster(3, "docker");
    nodes.load_busybox(&NODES.map(str::to_owned));
    nodes
}

/// Deploys a project with one service, and waits until it is running.
fn deploy(nodes: &Nodes, name: &str, service_keys: &str) -> TempFile {
    let file = TempFile::new(&format!("{name}.yaml"));
    let compose = format!(
        "name: {name}\nservices:\n  one:\n    image: busybox\n    command: [sleep, '1000']\n    \
         stop_signal: SIGKILL\n    restart: unless-stopped\n{service_keys}"
    );
    fs::write(&file.0, compose).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "--wait"]);
    file
}

/// The nodes on which a project's containers run, as the container engines report them. A node is listed once per container.
fn running_nodes(nodes: &Nodes, project: &str) -> Vec<&'static str> {
    let label = format!("label=fizz.project={project}");
    let count = |node: &&str| {
        let output = nodes.docker(node, &["ps", "-q", "-f", &label]).output().unwrap();
        String::from_utf8(output.stdout).unwrap().lines().count()
    };
    NODES.iter().flat_map(|node| std::iter::repeat_n(*node, count(node))).collect()
}

/// The node of a project's only container.
fn only_node(nodes: &Nodes, project: &str) -> &'static str {
    let [node] = running_nodes(nodes, project)[..] else {
        panic!("{:?}", running_nodes(nodes, project))
    };
    node
}

fn wait_for_outage(nodes: &Nodes, node: &str, service: &str, cause: &str) {
    nodes.wait_until("the status has the outage and its cause", || {
        let (_, status) = status(nodes, node);
        status.contains(&format!("{service} is down")) && status.contains(cause)
    });
}

#[test]
fn a_service_stays_on_the_node_with_the_path_that_it_writes_to() {
    let nodes = start_cluster();
    // Each node of a lab has its own `/run`.
    let _file = deploy(&nodes, "written", "    volumes: ['/run/written:/data']\n");
    assert_eq!(only_node(&nodes, "written"), "a");
    nodes.shell("a", "echo row > /run/written/table");

    let drain = |args: &[&str]| {
        let output = nodes.fizz("b", &[&["drain", "a"], args].concat()).output().unwrap();
        (output.status.code(), String::from_utf8(output.stderr).unwrap())
    };
    let (exit_code, output) = drain(&[]);
    assert_eq!(exit_code, Some(3), "{output}");
    assert!(
        output.contains("its data /run/written is on a")
            && output.contains("remain: written-one-1"),
        "{output}"
    );
    assert_eq!(only_node(&nodes, "written"), "a");
    let (exit_code, output) = drain(&["--stop"]);
    assert_eq!((exit_code, running_nodes(&nodes, "written").len()), (Some(0), 0), "{output}");
    assert!(output.contains("`fizz -p written start one`"), "{output}");
    nodes.run("b", &["uncordon", "a"]);
    assert!(!nodes.run("b", &["nodes"]).contains("draining"), "b has the write of node a");
    nodes.run("b", &["-p", "written", "start", "--wait", "one"]);
    assert_eq!(only_node(&nodes, "written"), "a");

    nodes.lab("kill", &["a"]);
    nodes.wait_until("the service waits for its data", || {
        let explanation = nodes.run_json("b", &["-p", "written", "explain", "one"]).to_string();
        explanation.contains("its data /run/written is on a, which is dead")
    });
    assert_eq!(["b", "c"].map(|node| nodes.running_containers(node, "one").len()), [0, 0]);
}

mod deep {
    use super::*;

    #[test]
    fn a_node_leaves_after_its_containers_have_moved_and_not_while_it_has_the_only_copy_of_a_volume()
     {
        let nodes = start_cluster();
        let volume = "    volumes: ['data:/data']\nvolumes:\n  data: {}\n";
        let data = deploy(&nodes, "data", volume);
        let data_node = only_node(&nodes, "data");
        let other = NODES.into_iter().find(|node| *node != data_node).unwrap();
        let spread = deploy(&nodes, "spread", "    deploy: {replicas: 6}\n");
        // On a busy machine a node may be unreachable during the deployment, so that it gets its share by a rebalance.
        nodes.wait_until("two of six replicas run on the node with the data", || {
            let running_on = running_nodes(&nodes, "spread");
            let share = running_on.iter().filter(|node| **node == data_node).count();
            if running_on.len() == 6 && share != 2 {
                nodes.run("a", &["rebalance"]);
            }
            (running_on.len(), share) == (6, 2)
        });

        // After it was removed and deployed again, the service runs where its volume is.
        nodes.run(other, &["-p", "data", "down"]);
        nodes.run(other, &["-f", &data.0, "up", "--wait"]);
        assert_eq!(only_node(&nodes, "data"), data_node);

        let error = nodes.expect_error(data_node, &["leave"]);
        let reason = "volume `data_data` of data/one is only on this node";
        assert!(error.starts_with(reason), "{error}");
        nodes.run(other, &["-p", "data", "down", "-v"]);
        nodes.wait_until("the volume is gone", || {
            let output = nodes.docker(data_node, &["volume", "ls", "-q"]).output().unwrap();
            output.stdout.is_empty()
        });
        let output = nodes.run_for_stderr(data_node, &["leave"]);
        assert!(output.ends_with("left cluster `fizz` and is now standalone."), "{output}");
        // The last replica may still start on the node that has left.
        nodes.wait_until("all replicas run on the others", || {
            let nodes_of_replicas = running_nodes(&nodes, "spread");
            nodes_of_replicas.len() == 6 && !nodes_of_replicas.contains(&data_node)
        });
        drop(spread);
    }

    #[test]
    fn a_killed_service_that_cannot_start_again_is_down() {
        let nodes = start_cluster();
        let _file = deploy(&nodes, "killed", "    volumes: ['/run/killed:/data']\n");
        nodes.shell("a", "echo row > /run/killed/table");
        // The node looks at the data before each start.
        nodes.run("a", &["-p", "killed", "restart", "one"]);
        nodes.run("a", &["-p", "killed", "kill", "one"]);
        nodes.wait_until("it has ended", || running_nodes(&nodes, "killed").is_empty());
        nodes.shell("a", "rm -r /run/killed");
        nodes.wait_until("the loss is known", || {
            status(&nodes, "a").1.contains("/run/killed is lost")
        });
        assert!(
            !nodes.fizz("a", &["-p", "killed", "start", "one"]).output().unwrap().status.success()
        );
        wait_for_outage(&nodes, "a", "killed/one", "can't be placed");
    }

    #[test]
    fn a_singleton_stops_on_a_partitioned_node_before_it_starts_on_another() {
        let nodes = start_cluster();
        let _file = deploy(&nodes, "single", "    x-fizz: {partition: singleton}\n");
        let first_node = only_node(&nodes, "single");
        let others: Vec<&str> = NODES.into_iter().filter(|node| *node != first_node).collect();
        nodes.lab("partition", &[&format!("{first_node}/{}", others.join(","))]);
        nodes
            .wait_until("the singleton has stopped", || running_nodes(&nodes, "single").is_empty());
        nodes.wait_until("the singleton runs on another node", || {
            let running_on = running_nodes(&nodes, "single");
            assert!(running_on.len() < 2 && !running_on.contains(&first_node), "{running_on:?}");
            running_on.len() == 1
        });
        wait_for_outage(&nodes, first_node, "single/one", "waits for a majority");
        let second_node = only_node(&nodes, "single");
        nodes.lab("heal", &[]);
        nodes.wait_for_members(first_node, &[("a", "alive"), ("b", "alive"), ("c", "alive")]);
        nodes.wait_until("the first node has removed its container", || {
            assert_eq!(running_nodes(&nodes, "single"), [second_node]);
            nodes.docker(first_node, &["ps", "-aq"]).output().unwrap().stdout.is_empty()
        });
    }
}
