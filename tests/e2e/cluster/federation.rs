//! Two labs with the same address range, joined by a wide area network. Rome invites Paris, which is behind NAT.

use std::{
    fs,
    io::ErrorKind,
    net::{IpAddr, TcpStream},
    time::Duration,
};

use serde_json::Value;

use super::{
    TempFile,
    nodes::{Nodes, in_netns},
};
use crate::data::volume_moves::HOST_PROGRAMS;

const FOUND: &str = "Found in Rome";

struct Clusters {
    rome: Nodes,
    paris: Nodes,
}

impl Clusters {
    fn start(rome_nodes: u8, paris_nodes: u8, runtime: &str) -> Self {
        let start = |count: u8| {
            let nodes = Nodes::cluster(count, runtime);
            let names = &["a", "b", "c", "d"].map(str::to_owned)[..usize::from(count)];
            if runtime == "docker" {
                nodes.load_busybox(names);
                names.iter().for_each(|name| {
                    drop(nodes.shell(name, "docker tag busybox fizz-examples/base:1"))
                });
            }
            nodes
        };
        let clusters = Self { rome: start(rome_nodes), paris: start(paris_nodes) };
        clusters.set_loss("0%");
        clusters
    }

    fn set_loss(&self, share: &str) {
        self.paris.lab("connect", &[&self.rome.name, "--nat", "--delay", "5ms", "--loss", share]);
    }

    /// Returns the token.
    fn pair(&self) -> String {
        let token = self.rome.run("a", &["federation", "invite", "paris"]);
        assert_eq!(
            self.paris.run_with_input("a", &["federation", "join", "rome"], &token),
            "Connected to rome."
        );
        token
    }
}

fn federation(nodes: &Nodes, node: &str) -> Value {
    nodes.run_json(node, &["federation", "ls"])
}

fn wait_for_source(nodes: &Nodes, source: Option<&str>) {
    nodes.wait_until(&format!("the import uses {source:?}"), || {
        federation(nodes, "a")["imports"][0]["source"].as_str() == source
    });
}

fn has_relay_or_port(nodes: &Nodes, node: &str) -> bool {
    !nodes.shell(node, "pgrep -x fizz-relay; ss -Hltn 'sport = 7783 or sport = 7784'").is_empty()
}

/// Returns the plan and the progress.
fn up(nodes: &Nodes, compose: &str) -> String {
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, compose).unwrap();
    nodes.run_for_stderr("a", &["-f", &file.0, "up", "--wait"])
}

fn example(name: &str) -> String {
    fs::read_to_string(format!("{}/examples/federation/{name}.yaml", env!("CARGO_MANIFEST_DIR")))
        .unwrap()
}

/// Runs a command in the only container of a service, from any node.
fn exec(nodes: &Nodes, project: &str, service: &str, script: &str) -> Option<String> {
    let output = nodes
        .fizz("a", &["-p", project, "exec", "-T", service, "sh", "-c", script])
        .output()
        .unwrap();
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn wait_for_output(nodes: &Nodes, project: &str, service: &str, script: &str, expected: &str) {
    nodes.wait_until(&format!("`{script}` prints `{expected}`"), || {
        exec(nodes, project, service, script).as_deref() == Some(expected)
    });
}

mod smoke {
    use super::*;

    #[test]
    fn the_example_shares_one_port_and_nothing_else_until_the_neighbour_is_removed() {
        let clusters = Clusters::start(1, 1, "docker");
        let Clusters { rome, paris } = &clusters;
        assert!(!has_relay_or_port(rome, "a") && !has_relay_or_port(paris, "a"));
        clusters.pair();
        let private =
            "  private: {image: busybox, command: [httpd, -f, -p, '9200'], stop_signal: SIGKILL}\n";
        up(rome, &(example("rome") + private));
        let stranger = "  stranger: {image: busybox, command: [sleep, '999'], stop_signal: SIGKILL, networks: [other]}
networks: {other: {}}\n";
        let unexported = "  import:\n    unexported: {service: library/private, from: [rome]}
    wrong: {service: library/search, from: [rome], http: {host: wrong.test, port: 9201, tls: false}}\n";
        up(paris, &(example("paris").replace("  import:\n", unexported) + stranger));
        wait_for_output(paris, "reader", "client", "wget -qO- http://search:9200/", FOUND);
        let through_route = "curl -s -H 'Host: search.paris.test' http://127.0.0.1/; :";
        paris.wait_until("the route leads to Rome", || paris.shell("a", through_route) == FOUND);
        paris.wait_until("the wrong port is a problem", || {
            let status = paris.fizz("a", &["status"]).output().unwrap().stdout;
            String::from_utf8_lossy(&status)
                .contains("needs port 9201, but rome exports only port 9200")
        });

        let address_of = |name: &str| -> IpAddr {
            let answer =
                exec(paris, "reader", "client", &format!("nslookup -type=a {name}. | tail -n +3"))
                    .unwrap();
            answer.split_whitespace().find_map(|word| word.parse().ok()).expect(&answer)
        };
        let (search, unexported) = (address_of("search"), address_of("unexported"));
        let connect = |service: &str, targets: Vec<(IpAddr, u16)>| {
            in_netns(&paris.open_container_netns("a", service), || {
                for target in targets {
                    let result =
                        TcpStream::connect_timeout(&target.into(), Duration::from_secs(30));
                    assert_eq!(
                        result.err().map(|error| error.kind()),
                        Some(ErrorKind::ConnectionRefused),
                        "{target:?}"
                    );
                }
            });
        };
        let ports = (8_500..=9_500).filter(|port| *port != 9_200);
        connect("client", ports.map(|port| (search, port)).chain([(unexported, 9_200)]).collect());
        connect("stranger", vec![(search, 9_200)]);
        assert_eq!(
            exec(paris, "reader", "client", "nslookup private || nslookup search.library"),
            None
        );
        assert_eq!(exec(paris, "reader", "stranger", "nslookup search"), None);
        let offers = &federation(paris, "a")["neighbours"][0]["offers"];
        assert_eq!(
            offers,
            &serde_json::json!([{"service": "library/search", "ports": [9200], "health": "healthy"}])
        );
        assert!(paris.metrics("a").contains("fizz_federation_link_up{neighbour=\"rome\"} 1"));

        // The relay runs without root, and without its daemon.
        assert_eq!(rome.shell("a", "ps -o uid= -C fizz-relay").trim(), "65534");
        rome.lab("pause", &["a"]);
        wait_for_output(paris, "reader", "client", "wget -qO- http://search:9200/", FOUND);
        rome.lab("resume", &["a"]);

        rome.run("a", &["federation", "rm", "paris"]);
        wait_for_source(paris, None);
        paris.wait_until("the link is a problem", || {
            let status = paris.fizz("a", &["status"]).output().unwrap().stdout;
            String::from_utf8_lossy(&status).contains("the link to rome is down")
        });
        paris.run("a", &["federation", "rm", "rome"]);
        rome.wait_until("nothing is left", || {
            !has_relay_or_port(rome, "a") && !has_relay_or_port(paris, "a")
        });
    }
}

mod deep {
    use super::*;

    #[test]
    fn an_invitation_admits_one_cluster_whose_nodes_may_change() {
        let clusters = Clusters::start(2, 2, "none");
        let Clusters { rome, paris } = &clusters;
        let join_error = |nodes: &Nodes, name: &str, token: &str| {
            let file = TempFile::new("token");
            fs::write(&file.0, token).unwrap();
            nodes.expect_error("a", &["federation", "join", name, "--token-file", &file.0])
        };
        let unreachable = paris.run("a", &["federation", "invite", "rome"]);
        assert!(
            join_error(rome, "paris", &unreachable)
                .starts_with("can't reach a gateway of the other cluster")
        );
        let token = clusters.pair();
        assert!(
            join_error(paris, "again", &token)
                .contains("already accepted that invitation as `rome`")
        );
        assert!(join_error(rome, "self", &token).contains("use it in the other cluster"));
        assert!(
            rome.expect_error("a", &["federation", "invite", "paris"])
                .contains("is already a neighbour")
        );

        // Node b becomes a cluster of its own, which has the token and an identity that Rome has trusted.
        paris.run("b", &["leave"]);
        paris.run("b", &["init"]);
        let file = TempFile::new("token");
        fs::write(&file.0, &token).unwrap();
        paris.wait_until("the token is refused", || {
            let output = paris
                .fizz("b", &["federation", "join", "rome", "--token-file", &file.0])
                .output()
                .unwrap();
            assert!(!output.status.success());
            String::from_utf8_lossy(&output.stderr)
                .contains("another cluster has already used the invitation")
        });

        rome.run("a", &["node", "label", "b", "gateway=true"]);
        rome.lab("kill", &["a"]);
        rome.wait_until("only b is connected", || {
            federation(rome, "b")["neighbours"][0]["gateways"] == serde_json::json!(["b"])
        });
        assert_eq!(federation(paris, "a")["neighbours"][0]["state"], "up");

        paris.run("a", &["federation", "rm", "rome"]);
        assert!(join_error(paris, "rome", &token).contains("has already used the invitation"));
    }

    #[test]
    fn postgresql_is_used_from_behind_nat_and_an_import_falls_back_while_the_link_is_cut() {
        let clusters = Clusters::start(2, 2, "docker");
        let Clusters { rome, paris } = &clusters;
        clusters.pair();
        let bin = fs::read_dir("/usr/lib/postgresql")
            .unwrap()
            .next()
            .unwrap()
            .unwrap()
            .path()
            .join("bin");
        let common = format!(
            "image: busybox, user: '65534', environment: {{PATH: '{}:/bin', PGDATA: /dev/shm/pg, PGDATABASE: postgres}}, \
             volumes: ['/usr/share:/usr/share:ro', '/etc/passwd:/etc/passwd:ro', {HOST_PROGRAMS}], stop_signal: SIGKILL",
            bin.display()
        );
        let database = |city: &str, export: &str| {
            format!(
                "name: bank\nservices:\n  db: {{{common}, shm_size: 256m, x-fizz: {{{export}}}, \
                 healthcheck: {{test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, start_period: 5m}}, command: [sh, -c, \
                 'initdb -N && echo host all all all trust >> /dev/shm/pg/pg_hba.conf && exec postgres -h 0.0.0.0 \
                 -c unix_socket_directories= -c cluster_name={city}']}}"
            )
        };
        up(rome, &database("rome", "export: {to: [paris], ports: [5432]}"));
        up(paris, &database("paris", "export: {to: [rome], ports: [5432]}"));
        let app = |from: &str| {
            format!(
                "name: app\nx-fizz: {{import: {{db: {{service: bank/db, from: {from}}}}}}}\n\
                 services: {{app: {{{common}, command: [sleep, '9999']}}}}"
            )
        };
        up(paris, &app("[here]"));
        let plan = up(paris, &app("[rome, here]"));
        assert!(plan.contains("~ import db: bank/db from rome, here"), "{plan}");
        up(paris, &app("[here]"));
        let plan = paris.run_for_stderr("a", &["rollback", "app"]);
        assert!(plan.contains("~ import db: bank/db from rome, here"), "{plan}");
        up(rome, &app("[paris]"));
        let expect_city = |nodes: &Nodes, city: &str| {
            wait_for_output(
                nodes,
                "app",
                "app",
                "PGCONNECT_TIMEOUT=20 psql -h db -tAc 'SHOW cluster_name'",
                city,
            );
        };
        expect_city(paris, "rome");
        expect_city(rome, "paris");
        let load =
            exec(paris, "app", "app", "pgbench -h db -iq 2>&1 && pgbench -h db -C -c 4 -t 25")
                .unwrap();
        assert!(load.contains("actually processed: 100/100"), "{load}");

        let snapshot = || {
            let ids =
                |nodes: &Nodes| ["a", "b"].map(|node| nodes.shell(node, "docker ps -q --no-trunc"));
            [rome, paris].map(|nodes| (ids(nodes), nodes.member_states("a")))
        };
        let before = snapshot();
        clusters.set_loss("100%");
        wait_for_source(paris, Some("here"));
        expect_city(paris, "paris");
        wait_for_source(rome, None);
        clusters.set_loss("0%");
        expect_city(paris, "rome");
        expect_city(rome, "paris");
        assert_eq!(snapshot(), before);
    }
}
