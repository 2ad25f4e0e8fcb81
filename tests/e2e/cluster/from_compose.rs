//! Projects that Docker Compose has started, and that Fizz takes over.

use std::{
    fs,
    path::PathBuf,
    process::{Command, Output, Stdio},
};

use super::nodes::Nodes;
use crate::harness::EngineKind;

/// Each container appends its starts and stops to `log/events`. The database appends a line to each kind of its data at
/// each start, and is healthy while the file `log/healthy` exists.
const COMPOSE: &str = r#"
services:
  db:
    image: busybox
    container_name: shop-db
    restart: always
    command:
      - sh
      - -c
      - |
        trap 'echo stop db >>/log/events; exit' TERM
        echo start db >>/log/events
        for data in named anonymous bind; do echo $$data >>/$$data/starts; done
        sleep 1000 & wait
    healthcheck: {test: [CMD, test, -e, /log/healthy], interval: 1s, retries: 600}
    volumes: ['data:/named', /anonymous, './data:/bind', './log:/log']
  web:
    image: busybox
    restart: on-failure:3
    command:
      - sh
      - -c
      - |
        trap 'echo stop web >>/log/events; exit' TERM
        echo start web >>/log/events
        httpd -f -h /log & wait
    ports: ['8081:80']
    volumes: ['./log:/log']
    depends_on: {db: {condition: service_healthy}}
volumes: {data: {}}
"#;

/// The project `shop` in a lab, and the node on which Compose runs it.
struct Shop {
    nodes: Nodes,
    node: &'static str,
    folder: PathBuf,
}

impl Shop {
    fn start(nodes: Nodes, node: &'static str) -> Self {
        let folder = nodes.data_dir(node).with_file_name("shop");
        fs::create_dir_all(folder.join("log")).unwrap();
        fs::write(folder.join("log/healthy"), "").unwrap();
        fs::write(folder.join("compose.yaml"), COMPOSE).unwrap();
        let shop = Self { nodes, node, folder };
        shop.compose(&["up", "-d"]);
        shop.expect_events("start db, start web");
        shop
    }

    /// Runs Docker Compose: the distribution's, or the program that `FIZZ_E2E_COMPOSE` names.
    fn compose(&self, args: &[&str]) {
        let program = std::env::var("FIZZ_E2E_COMPOSE").unwrap_or_else(|_| "docker-compose".into());
        let socket = format!("unix:///run/fizz-lab/{}/{}/runtime.sock", self.nodes.name, self.node);
        let mut compose = Command::new(program);
        compose.args(["-f", "compose.yaml"]).args(args).env("DOCKER_HOST", socket);
        let output = compose.current_dir(&self.folder).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    fn up_command(&self, node: &str, args: &[&str]) -> Command {
        let mut fizz = self.nodes.fizz(node, &[&["up"], args].concat());
        fizz.current_dir(&self.folder);
        fizz
    }

    fn up(&self, args: &[&str]) {
        let output = self.up_command(self.node, args).output().unwrap();
        assert!(output.status.success(), "{}", stderr(&output));
    }

    fn expect_refusal(&self, node: &str, args: &[&str], parts: &[&str]) {
        let output = self.up_command(node, args).output().unwrap();
        let text = stderr(&output);
        assert!(!output.status.success() && !text.contains("rename"), "{args:?}: {text}");
        assert!(parts.iter().all(|part| text.contains(part)), "{args:?}: {text}");
    }

    fn docker(&self, args: &[&str]) -> String {
        let output = self.nodes.docker(self.node, args).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// The id, name, state and restart policy of each container of Compose.
    fn old_containers(&self) -> Vec<String> {
        let format = "{{.Id}} {{.Name}} {{.State.Status}} {{json .HostConfig.RestartPolicy}}";
        let ids = self.docker(&["ps", "-aq", "-f", "label=com.docker.compose.project=shop"]);
        ids.lines().map(|id| self.docker(&["inspect", "-f", format, id])).collect()
    }

    /// Waits until there were as many starts and stops as expected, compares them, and forgets them.
    fn expect_events(&self, expected: &str) {
        let path = self.folder.join("log/events");
        let events = || fs::read_to_string(&path).unwrap_or_default();
        self.nodes
            .wait_until(expected, || expected.split(", ").count() <= events().lines().count());
        assert_eq!(events().lines().collect::<Vec<_>>().join(", "), expected);
        fs::write(&path, "").unwrap();
    }

    /// Expects that each kind of the database's data has seen this many starts.
    fn expect_data(&self, starts: usize) {
        for data in ["named", "anonymous", "bind"] {
            let lines = self.docker(&["exec", "shop-db", "cat", &format!("/{data}/starts")]);
            assert_eq!(lines.lines().count(), starts, "{data}");
        }
    }

    /// Lets an adoption fail because `web` has the given keys, and expects that the old containers are as they were.
    fn fail_to_adopt(&self, web: &str) {
        let before = self.old_containers();
        let broken = format!("services: {{web: {{{web}}}}}");
        fs::write(self.folder.join("broken.yaml"), broken).unwrap();
        let args = ["--adopt", "-f", "compose.yaml", "-f", "broken.yaml"];
        self.expect_refusal(
            self.node,
            &args,
            &["service web: ", "Docker Compose containers were restored"],
        );
        self.expect_events("stop web, stop db, start db, stop db, start db, start web");
        assert_eq!(self.old_containers(), before);
        assert_eq!(self.nodes.run(self.node, &["ls", "-q"]), "");
    }
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_cluster_refuses_a_running_project_and_adopts_it_with_all_its_data() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    let shop = Shop::start(nodes, "b");
    let before = shop.old_containers();
    let ways_out =
        ["Docker Compose runs project `shop` on node b", "fizz up --adopt", "docker compose down"];
    for (node, flag) in [("b", "--dry-run"), ("b", "--wait"), ("a", "--dry-run"), ("a", "--wait")] {
        shop.expect_refusal(node, &[flag], &ways_out);
    }
    shop.expect_refusal("a", &["--adopt"], &["run `fizz up --adopt` on node b"]);
    for (name, change, refusal) in [
        (
            "moved",
            "volumes: ['./other:/bind']",
            "shop/data at /bind, but the new deployment would have",
        ),
        (
            "pinned",
            "deploy: {placement: {constraints: [node.hostname==a]}}",
            "must run on this node",
        ),
    ] {
        fs::write(shop.folder.join(name), format!("services: {{db: {{{change}}}}}")).unwrap();
        shop.expect_refusal("b", &["--adopt", "-f", "compose.yaml", "-f", name], &[refusal]);
    }
    shop.up(&["--adopt", "--dry-run"]);
    assert_eq!(shop.old_containers(), before);
    assert_eq!(shop.nodes.run("a", &["ls", "-q"]), "");

    shop.fail_to_adopt("command: [sh, -c, 'sleep 2; false'], restart: 'no'");
    shop.expect_data(3);
    shop.up(&["--adopt"]);
    shop.expect_events("stop web, stop db, start db, start web");
    shop.expect_data(4);
    assert_eq!(shop.old_containers(), Vec::<String>::new());
    let request =
        format!("curl -sf -m 2 http://{}:8081/healthy && echo ok; true", shop.nodes.ip("a"));
    shop.nodes.wait_until("the port is published", || shop.nodes.shell("a", &request) == "ok");
}

mod deep {
    use super::*;

    #[test]
    fn a_single_node_continues_an_interrupted_adoption_and_never_runs_both_containers() {
        let nodes = Nodes::standalone_on(1, EngineKind::Docker);
        nodes.load_busybox(&["a".to_owned()]);
        let shop = Shop::start(nodes, "a");
        shop.fail_to_adopt("command: ['false'], restart: always");
        let old_db = shop.docker(&["inspect", "-f", "{{.Id}}", "shop-db"]);
        shop.compose(&["stop"]);
        shop.expect_events("stop web, stop db");
        shop.expect_refusal("a", &["--wait"], &["has stopped containers", "fizz up --adopt"]);

        // The power fails while the command waits for the new database.
        fs::remove_file(shop.folder.join("log/healthy")).unwrap();
        let mut adopt = shop.up_command("a", &["--adopt"]).stderr(Stdio::null()).spawn().unwrap();
        shop.expect_events("start db");
        adopt.kill().unwrap();
        adopt.wait().unwrap();
        shop.nodes.lab("kill", &["a"]);
        shop.nodes.lab("start", &["a"]);
        shop.expect_events("start db");
        assert!(shop.old_containers().iter().all(|old| old.contains(" exited ")));
        shop.expect_refusal("a", &["--wait"], &["is not finished", "run `fizz up --adopt`"]);

        // The new container does not start while somebody runs the old one.
        shop.nodes.run("a", &["-p", "shop", "stop"]);
        shop.docker(&["start", &old_db]);
        shop.expect_events("stop db, start db");
        let mut start = shop.nodes.fizz("a", &["-p", "shop", "start", "db"]);
        let mut start = start.stderr(Stdio::null()).spawn().unwrap();
        shop.nodes.wait_until("the new container waits", || {
            let containers = shop.nodes.run_json("a", &["-p", "shop", "ps", "-a"]).to_string();
            containers.contains("is using the same data; stop it with `docker compose down`")
        });
        start.kill().unwrap();
        start.wait().unwrap();

        fs::write(shop.folder.join("log/healthy"), "").unwrap();
        shop.up(&["--adopt"]);
        shop.expect_events("stop db, start db, start web");
        shop.expect_data(7);
        assert_eq!(shop.old_containers(), Vec::<String>::new());
        shop.up(&["--wait"]);
    }

    #[test]
    fn a_container_that_keeps_crashing_is_restored_and_adopted() {
        let nodes = Nodes::standalone_on(1, EngineKind::Docker);
        nodes.load_busybox(&["a".to_owned()]);
        let folder = nodes.data_dir("a").with_file_name("shop");
        fs::create_dir_all(&folder).unwrap();
        let shop = Shop { nodes, node: "a", folder };
        let set_command = |command: &str| {
            let web = format!("{{image: busybox, restart: always, command: {command}}}");
            fs::write(shop.folder.join("compose.yaml"), format!("services: {{web: {web}}}"))
                .unwrap();
        };
        set_command("['false']");
        shop.compose(&["up", "-d"]);
        let id = shop.docker(&["ps", "-aq"]);
        let inspect = |format: &str| shop.docker(&["inspect", "-f", format, &id]);
        // Docker doubles the delay with each restart. The sixth is 3.2 s.
        let wait_for_long_delay = || {
            shop.nodes.wait_until("Docker delays the container's restart", || {
                inspect("{{.RestartCount}}").parse::<u32>().unwrap() >= 6
                    && inspect("{{.State.Status}}") == "restarting"
            });
        };
        let name_and_policy = || inspect("{{.Name}} {{.HostConfig.RestartPolicy.Name}}");
        let before = name_and_policy();

        wait_for_long_delay();
        shop.expect_refusal("a", &["--adopt"], &["service web: ", "containers were restored"]);
        assert_eq!(name_and_policy(), before);

        wait_for_long_delay();
        set_command("[sleep, '1000']");
        shop.up(&["--adopt"]);
        assert_eq!(shop.old_containers(), Vec::<String>::new());
    }
}
