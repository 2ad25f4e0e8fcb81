//! Images without a registry: built or loaded on one node, they run on all.

use std::{
    collections::BTreeSet,
    fs,
    path::PathBuf,
    process::{Command, Stdio},
};

use serde_json::Value;

use super::{TempFile, nodes::Nodes};
use crate::harness::{EngineKind, busybox_archive, busybox_tar};

const NODES: [&str; 3] = ["a", "b", "c"];

const PAUSE_IMAGE: &str = "fizz.internal/pause";

/// The folder of a project `shop`, whose service `web` is built from it. It is removed when dropped.
struct Shop(PathBuf);

impl Shop {
    /// A project whose service has these further keys.
    fn new(keys: &str) -> Self {
        let shop = Self(TempFile::new("shop").0.clone().into());
        fs::create_dir(&shop.0).unwrap();
        shop.write("Dockerfile", "FROM busybox\nCOPY word /word\n");
        shop.write("word", "one");
        shop.set_keys(keys);
        shop
    }

    fn write(&self, file: &str, content: &str) {
        fs::write(self.0.join(file), content).unwrap();
    }

    fn set_keys(&self, keys: &str) {
        let web = format!("{{command: [sleep, '1000'], stop_signal: SIGKILL, {keys}}}");
        self.write("compose.yaml", &format!("name: shop\nservices:\n  web: {web}\n"));
    }

    fn file(&self) -> String {
        self.0.join("compose.yaml").display().to_string()
    }

    /// Runs a command for the project on a node, and returns its messages.
    fn run(&self, nodes: &Nodes, node: &str, args: &[&str]) -> String {
        nodes.run_for_stderr(node, &[&["-f", &self.file()], args].concat())
    }
}

impl Drop for Shop {
    fn drop(&mut self) {
        drop(fs::remove_dir_all(&self.0));
    }
}

/// Waits until `web` runs on these nodes with this word in its image.
fn wait_for_word(nodes: &Nodes, names: &[&str], word: &str) {
    nodes.wait_until(&format!("{names:?} run the image with `{word}`"), || {
        let word_on = |node: &&str| nodes.exec_in_service(node, "web", "cat /word");
        names.iter().all(|node| word_on(node).as_deref() == Some(word))
    });
}

/// The cluster's image with a name, as a node lists it.
fn listed(nodes: &Nodes, node: &str, name: &str) -> Option<Value> {
    let images = nodes.run_json(node, &["image", "ls"]);
    let has_name = |image: &&Value| {
        image["names"].as_array().unwrap().iter().any(|entry| entry["name"] == name)
    };
    images.as_array().unwrap().iter().find(has_name).cloned()
}

fn holders(image: &Value) -> Vec<&str> {
    image["nodes"].as_array().unwrap().iter().map(|node| node.as_str().unwrap()).collect()
}

/// The names of the images in a node's Docker or Podman, without that of the pause containers.
fn engine_names(nodes: &Nodes, node: &str) -> BTreeSet<String> {
    let list = nodes.docker(node, &["images", "--format", "{{.Repository}}"]).output().unwrap();
    let names = String::from_utf8(list.stdout).unwrap();
    names.lines().filter(|name| *name != PAUSE_IMAGE).map(str::to_owned).collect()
}

fn received_bytes(nodes: &Nodes, node: &str) -> u64 {
    let metrics = nodes.metrics(node);
    let value =
        metrics.lines().find_map(|line| line.strip_prefix("fizz_image_received_bytes_total "));
    value.unwrap().parse().unwrap()
}

#[test]
fn a_service_that_was_built_before_the_cluster_spreads_without_asking_a_registry() {
    let nodes = Nodes::standalone_on(3, EngineKind::Docker);
    nodes.load_busybox(&["a".to_owned()]);
    let shop = Shop::new("build: .");
    shop.run(&nodes, "a", &["up", "--wait"]);
    nodes.run("a", &["init"]);
    for node in ["b", "c"] {
        let token = nodes.run("a", &["token", "create"]);
        nodes.run(node, &["join", &nodes.address("a"), "--token", &token]);
    }
    nodes.wait_for_members("a", &NODES.map(|node| (node, "alive")));
    shop.run(&nodes, "a", &["network", "migrate"]);

    // The added replicas first get the previous version, whose image only a has.
    shop.set_keys("build: ., scale: 3");
    shop.run(&nodes, "a", &["up", "--wait"]);
    wait_for_word(&nodes, &NODES, "one");
    for node in NODES {
        let log = fs::read_to_string(nodes.config_path(node).with_file_name("fizz.log")).unwrap();
        assert!(!log.contains(r#"pulling image="shop-web""#), "{log}");
    }
}

#[test]
fn a_node_alone_runs_a_loaded_image_and_refuses_what_is_no_archive() {
    let nodes = Nodes::standalone_on(1, EngineKind::Docker);
    let shop = Shop::new("image: 'app:7', pull_policy: never");
    let archive = shop.0.join("app.tar").display().to_string();
    fs::write(&archive, busybox_archive()).unwrap();
    let error = nodes.expect_error("a", &["image", "load", &shop.file()]);
    assert!(error.contains("invalid image archive"), "{error}");
    let error = nodes.expect_error("a", &["image", "load", &archive, "--name", "App"]);
    assert!(error.contains("lower-case"), "{error}");
    let loaded = nodes.run("a", &["image", "load", &archive, "--name", "app:7"]);
    assert_eq!(loaded, "Loaded image: app:7");
    shop.run(&nodes, "a", &["up", "--wait"]);
    assert_eq!(nodes.running_containers("a", "web").len(), 1);
    shop.run(&nodes, "a", &["down", "--rmi", "all"]);
    assert!(listed(&nodes, "a", "app:7").is_none() && engine_names(&nodes, "a").is_empty());
}

/// The sizes of the layers in a node's build cache, in whole megabytes and sorted. Smaller layers are left out.
fn cached_megabytes(nodes: &Nodes, node: &str) -> Vec<u64> {
    let socket = nodes.config_path(node).with_file_name("runtime.sock");
    let mut curl = Command::new("curl");
    curl.args(["-sS", "--unix-socket"]).arg(socket).arg("http://docker/system/df");
    let usage: Value = serde_json::from_slice(&curl.output().unwrap().stdout).unwrap();
    let records = usage["BuildCache"].as_array().unwrap();
    let layers = records.iter().filter(|record| record["Type"] == "regular");
    let sizes = layers.map(|layer| layer["Size"].as_u64().unwrap() / 1_000_000);
    let mut sizes: Vec<u64> = sizes.filter(|size| *size > 0).collect();
    sizes.sort_unstable();
    sizes
}

#[test]
fn a_prune_frees_the_build_cache_of_the_removed_images_and_keeps_the_rest() {
    let nodes = Nodes::cluster(1, "docker");
    nodes.load_busybox(&["a".to_owned()]);
    let shop = Shop::new("build: .");
    // The size of a layer tells which build it is from.
    let build = |megabytes: usize| {
        shop.write("word", &"x".repeat(megabytes * 1_000_000));
        shop.run(&nodes, "a", &["build"]);
    };

    // Fizz does not remove this image, so its layer is like one that another tool has left in the cache.
    build(3);
    let format = "{{.Repository}}:{{.Tag}}";
    let names = nodes.docker("a", &["images", "--format", format]).output().unwrap().stdout;
    for name in String::from_utf8(names).unwrap().lines().filter(|name| name.contains("shop-web")) {
        let removal = nodes.docker("a", &["rmi", name]).output().unwrap();
        assert!(removal.status.success(), "{removal:?}");
    }
    for megabytes in [4, 5, 6] {
        build(megabytes);
    }
    assert_eq!(cached_megabytes(&nodes, "a"), [3, 4, 5, 6]);

    nodes.wait_until("only the layers of the two replaced images have left the cache", || {
        nodes.run("a", &["image", "prune"]);
        cached_megabytes(&nodes, "a") == [3, 6]
    });

    // A rebuild that missed the cache would add a layer.
    build(6);
    assert_eq!(cached_megabytes(&nodes, "a"), [3, 6]);
}

mod smoke {
    use super::*;

    #[test]
    fn an_image_that_is_built_on_one_node_runs_on_all_and_a_change_sends_only_its_layer() {
        let nodes = Nodes::cluster(3, "docker");
        // Node c has no base image.
        nodes.load_busybox(&["a".to_owned(), "b".to_owned()]);
        let shop = Shop::new("build: ., deploy: {mode: global}");
        let messages = shop.run(&nodes, "b", &["up", "--build", "--wait"]);
        assert!(messages.contains("Shared") && !messages.contains("only on"), "{messages}");
        wait_for_word(&nodes, &NODES, "one");
        // The list leaves out a node that is suspected at this moment.
        nodes.wait_until("c lists the image on all nodes, with its service", || {
            listed(&nodes, "c", "shop-web:latest")
                .is_some_and(|image| holders(&image) == NODES && image["services"][0] == "shop/web")
        });
        assert_eq!(engine_names(&nodes, "c"), ["fizz.internal/cluster/shop-web".to_owned()].into());

        // Another node finds the image by its name, builds nothing, and replaces nothing.
        let containers = || NODES.map(|node| nodes.running_containers(node, "web"));
        let before = containers();
        for node in ["c", "b"] {
            let messages = shop.run(&nodes, node, &["up", "--wait"]);
            assert!(!messages.contains("Buil") && !messages.contains("Shar"), "{messages}");
        }
        assert_eq!(containers(), before);

        // The engine of b still has the first image under this name. The newer one of the cluster wins.
        let first_bytes = received_bytes(&nodes, "c");
        shop.write("word", "two");
        shop.run(&nodes, "c", &["build", "--on", "a"]);
        shop.run(&nodes, "b", &["up", "--wait"]);
        wait_for_word(&nodes, &NODES, "two");
        let further_bytes = received_bytes(&nodes, "c") - first_bytes;
        assert!(500_000 < first_bytes && further_bytes < 10_000, "{first_bytes}, {further_bytes}");

        // A past version keeps its image.
        assert_eq!(nodes.run("a", &["image", "prune"]), "Total reclaimed space: 0B");
        shop.run(&nodes, "c", &["rollback"]);
        wait_for_word(&nodes, &NODES, "one");

        shop.run(&nodes, "c", &["down"]);
        nodes.wait_until("no node has an image of the project", || {
            nodes.run("c", &["image", "prune"]);
            nodes.run("a", &["image", "ls", "-q"]).is_empty()
                && engine_names(&nodes, "c").is_empty()
        });
        for image in ["busybox", PAUSE_IMAGE] {
            let ids = nodes.docker("a", &["images", "-q", image]).output().unwrap().stdout;
            assert!(!ids.is_empty(), "{image} is no image of the cluster, and stays");
        }
    }
}

mod deep {
    use super::*;

    #[test]
    fn copies_outlive_the_builder_and_a_replica_waits_for_the_only_holder() {
        let nodes = Nodes::cluster(3, "docker");
        nodes.load_busybox(&[]);
        let on = |node: &str| format!("build: ., x-fizz: {{placement: {{nodes: [{node}]}}}}");
        let shop = Shop::new(&on("a"));
        shop.run(&nodes, "a", &["up", "--build", "--wait"]);
        nodes.wait_until("another node has a copy", || {
            holders(&listed(&nodes, "a", "shop-web:latest").unwrap()).len() >= 2
        });
        nodes.lab("kill", &["a"]);
        nodes.wait_for_members("b", &[("a", "dead"), ("b", "alive"), ("c", "alive")]);
        // Only the deployment still knows the image's name.
        for node in ["b", "c"] {
            shop.set_keys(&on(node));
            shop.run(&nodes, "b", &["up", "--no-build", "--wait"]);
            wait_for_word(&nodes, &[node], "one");
        }

        // The builder dies while it sends the next image, which is large and slow.
        nodes.lab("start", &["a"]);
        nodes.wait_for_members("a", &crate::cluster::THREE_ALIVE);
        shop.write("word", "two");
        shop.write(
            "Dockerfile",
            "FROM busybox\nRUN head -c 30000000 /dev/urandom >/large\nCOPY word /word\n",
        );
        nodes.shell("a", "tc qdisc add dev eth0 root tbf rate 4mbit burst 64kb latency 50ms");
        let received = || received_bytes(&nodes, "b") + received_bytes(&nodes, "c");
        let before = received();
        let mut up = nodes.fizz("a", &["-f", &shop.file(), "up", "--build", "--detach"]);
        let mut up = up.stderr(Stdio::null()).spawn().unwrap();
        nodes.wait_until("the transfer has begun", || before + 200_000 < received());
        nodes.lab("kill", &["a"]);
        // The command has lost its node, and may have ended already.
        drop(up.kill());
        up.wait().unwrap();
        nodes.wait_until("the replica names the node that it waits for", || {
            let containers = nodes.run("c", &["-f", &shop.file(), "ps", "--all", "-o", "json"]);
            containers.contains("the only nodes that may have it are offline or failing: a;")
        });
        nodes.lab("start", &["a"]);
        shop.run(&nodes, "c", &["up", "--no-build", "--wait"]);
        wait_for_word(&nodes, &["c"], "two");
    }

    #[test]
    fn each_engine_runs_what_each_engine_has_given() {
        let engines = [EngineKind::Docker, EngineKind::Podman, EngineKind::Containerd];
        let labs = engines.map(|engine| Nodes::cluster_on(1, engine));
        let shop = Shop::new("");
        fs::write(shop.0.join("base.tar"), busybox_tar()).unwrap();
        shop.write("Dockerfile", "FROM scratch\nADD base.tar /\nCOPY word /word\n");
        for (engine, nodes) in engines.iter().zip(&labs) {
            let name = engine.name();
            if *engine == EngineKind::Containerd {
                nodes.load_busybox(&["a".to_owned()]);
                let export = format!(
                    "ctr images export - $(ctr images ls -q | head -1) | fizz image load --name {name}"
                );
                assert_eq!(nodes.shell("a", &export), "Loaded image: containerd:latest");
            } else {
                shop.write("word", name);
                shop.set_keys(&format!("build: ., image: {name}"));
                shop.run(nodes, "a", &["build"]);
            }
        }
        // A lab has one kind of engine, so the stores are carried from one to the other.
        let stores = engines.map(|engine| shop.0.join(engine.name()));
        let copy = |from: PathBuf, to: PathBuf| {
            drop(fs::remove_dir_all(&to));
            assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
        };
        for (nodes, store) in labs.iter().zip(&stores) {
            copy(nodes.data_dir("a").join("images"), store.clone());
        }
        for nodes in &labs {
            for (source, store) in engines.iter().zip(&stores) {
                nodes.lab("kill", &["a"]);
                copy(store.clone(), nodes.data_dir("a").join("images"));
                nodes.lab("start", &["a"]);
                shop.set_keys(&format!("image: {}, pull_policy: never", source.name()));
                shop.run(nodes, "a", &["up", "--wait"]);
                let word = nodes.retry_exec_in_service("a", "web", "cat /word || echo containerd");
                assert_eq!(word, source.name(), "on {}", nodes.engine.name());
                shop.run(nodes, "a", &["down"]);
            }
        }
    }

    #[test]
    fn an_image_is_pushed_from_the_nodes_engine_or_from_another_one() {
        let (nodes, laptop) =
            (Nodes::cluster(2, "docker"), Nodes::standalone_on(1, EngineKind::Docker));
        for (lab, name) in [(&nodes, "near:1"), (&laptop, "far:1")] {
            lab.load_busybox(&[]);
            assert!(lab.docker("a", &["tag", "busybox", name]).status().unwrap().success());
        }
        let push = |name: &str| {
            let mut push = nodes.fizz("a", &["image", "push", name]);
            let engine = format!("unix:///run/fizz-lab/{}/a/runtime.sock", laptop.name);
            push.env("DOCKER_HOST", engine).stdout(Stdio::null()).output().unwrap()
        };
        for name in ["near:1", "far:1"] {
            assert!(push(name).status.success(), "{name}");
            let shop =
                Shop::new(&format!("image: '{name}', x-fizz: {{placement: {{nodes: [b]}}}}"));
            shop.run(&nodes, "b", &["up", "--wait"]);
            assert_eq!(listed(&nodes, "b", name).unwrap()["services"][0], "shop/web");
        }
        let error = String::from_utf8(push("nowhere:1").stderr).unwrap();
        assert!(
            error.contains("image nowhere:1 was not found in `docker` or `podman` on this machine"),
            "{error}"
        );
    }

    #[test]
    fn an_image_of_the_cluster_is_the_base_of_a_build_on_another_node() {
        let nodes = Nodes::cluster(2, "docker");
        nodes.load_busybox(&["a".to_owned()]);
        let shop = Shop::new("build: .");
        let dockerfile = std::fs::read_to_string(
            std::path::Path::new(&shop.file()).with_file_name("Dockerfile"),
        )
        .unwrap();
        for word in ["one", "two"] {
            shop.write("word", word);
            shop.write("Dockerfile", &dockerfile);
            shop.set_keys("build: ., image: 'base:1'");
            shop.run(&nodes, "a", &["build"]);
            shop.write("Dockerfile", "FROM base:1\nRUN true\n");
            shop.set_keys("build: ., deploy: {mode: global}");
            shop.run(&nodes, "b", &["up", "--build", "--wait"]);
            wait_for_word(&nodes, &["a", "b"], word);
        }
    }
}
