//! The identity of replicas, and the routes to their primary. Files in a replica's volume decide about its checks.

use std::fs;

use crate::cluster::{TempFile, nodes::Nodes};

const SHOP: &str = r#"
name: shop
services:
  db:
    image: busybox
    hostname: db{{.Task.Slot}}
    environment:
      IDENTITY: "{{.Service.Name}} {{ .Task.Slot }} {{.Name}}"
      NODE: "{{.Node.Hostname}}"
    command: [sh, -c, 'hostname > /tmp/index.html; httpd -p 80 -h /tmp; exec nc -ll -p 81 -e cat']
    stop_signal: SIGKILL
    ports: ["8080:80"]
    volumes: [data:/data]
    deploy: {replicas: 3, placement: {max_replicas_per_node: 1}}
    healthcheck: {test: [CMD, test, "!", -e, /data/sick], interval: 1s, retries: 1}
    x-fizz:
      health: {failed_after: 1000}
      primary:
        test: 'if [ -e /data/busy ]; then echo >> /data/busy; exec sleep 9; fi; test -e /data/primary'
        timeout: 3s
      http: [{host: db.test, port: 80, tls: false}]
  client:
    image: busybox
    command: [sleep, "1000"]
    stop_signal: SIGKILL
    x-fizz: {placement: {nodes: [a]}}
volumes:
  data:
    name: "{{.Service.Name}}_{{.Task.Slot}}_data"
"#;

struct Shop(Nodes);

impl Shop {
    fn in_replica(&self, slot: &str, line: &str) -> String {
        self.0.run("a", &["-p", "shop", "exec", "-T", "--index", slot, "db", "sh", "-c", line])
    }

    fn in_client(&self, line: &str) -> String {
        self.0.retry_exec_in_service("a", "client", line)
    }

    /// The replica that answers at a name, or nothing.
    fn answer_at(&self, name: &str) -> String {
        self.in_client(&format!("timeout 2 wget -qO- http://{name}/; true"))
    }

    fn address_count(&self, name: &str) -> usize {
        self.in_client(&format!("nslookup -type=a {name}. | grep -c ^Name; true")).parse().unwrap()
    }

    /// Waits until the name, the published port and the route all lead to a replica.
    fn wait_for_primary(&self, slot: &str) {
        let expected = format!("db{slot}");
        let ip = self.0.ip("a");
        let port = format!("curl -s -m 2 http://{ip}:8080/; true");
        let route = format!("curl -s -m 2 -H 'Host: db.test' http://{ip}/; true");
        self.0.wait_until(&format!("{expected} gets all connections"), || {
            self.answer_at("primary.db") == expected
                && [&port, &route].iter().all(|line| self.0.shell("a", line) == expected)
        });
        assert_eq!(self.0.run("a", &["-p", "shop", "exec", "db", "hostname"]), expected);
        let answers = self.0.shell("a", &format!("for _ in 1 2 3 4 5; do {port}; {route}; done"));
        assert_eq!(answers.lines().collect::<Vec<_>>(), [expected.as_str(); 10]);
    }

    /// Opens a connection to the primary that stays idle. Its process leaves a file once it is closed.
    fn connect(&self) {
        let client = "nc primary.db 81 -e sh -c 'touch /tmp/open; cat'; touch /tmp/closed";
        self.in_client(&format!("rm -f /tmp/open /tmp/closed; ({client}) > /dev/null 2>&1 &"));
        self.in_client("test -e /tmp/open");
    }

    fn wait_for_status(&self, text: &str) {
        self.0.wait_until(&format!("the status says that {text}"), || {
            let output = self.0.fizz("a", &["status"]).output().unwrap();
            String::from_utf8_lossy(&output.stdout).contains(text)
        });
    }
}

mod smoke {
    use super::*;

    #[test]
    fn replicas_know_who_they_are_and_connections_follow_their_primary() {
        let shop = Shop(Nodes::cluster(3, "docker"));
        let nodes = &shop.0;
        nodes.load_busybox(&["a", "b", "c"].map(str::to_owned));
        let file = TempFile::new("compose.yaml");
        fs::write(&file.0, SHOP).unwrap();
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
        let list = |format| nodes.run("a", &["-p", "shop", "ps", "db", "--format", format]);
        let ids = list("{{.ID}}");
        let slot_on = |node: &str| {
            let slots = ["1", "2", "3"];
            let slot =
                slots.into_iter().find(|it| shop.in_replica(it, "echo $NODE") == node).unwrap();
            assert_eq!(nodes.shell(node, "docker volume ls -q"), format!("shop_db_{slot}_data"));
            slot
        };
        let [first, second, third] = ["a", "b", "c"].map(slot_on);
        assert_eq!(shop.in_replica("2", "echo $FIZZ_REPLICA $IDENTITY"), "2 shop_db 2 {{.Name}}");
        assert_eq!(["primary.db", "replicas.db"].map(|name| shop.address_count(name)), [0, 3]);

        shop.in_replica(first, "touch /data/primary");
        shop.in_replica(third, "touch /data/sick");
        shop.wait_for_primary(first);
        nodes.wait_until("the unhealthy replica has left `db`", || shop.address_count("db") == 2);
        assert_eq!(shop.answer_at("replicas.db"), format!("db{second}"));
        for name in [format!("{third}.db"), format!("db{third}")] {
            assert_eq!(shop.answer_at(&name), format!("db{third}"));
        }
        assert!(list("{{.Name}} {{.Role}}").contains(&format!("shop-db-{first} primary")));
        shop.in_replica(third, "rm /data/sick");

        shop.connect();
        shop.in_replica(second, "touch /data/primary");
        shop.wait_for_status("shop/db has several primaries");
        let in_primary = ["-p", "shop", "exec", "--primary", "db", "hostname"];
        assert!(nodes.expect_error("a", &in_primary).contains("several replicas pass"));
        nodes.wait_until("the name has no address", || shop.address_count("primary.db") == 0);
        assert_eq!(shop.in_client("ls /tmp"), "open", "its replica still passes the check");
        shop.in_replica(first, "rm /data/primary");
        shop.wait_for_primary(second);
        shop.in_client("test -e /tmp/closed");

        // A primary that does not answer keeps its role until another replica passes the check.
        shop.in_replica(second, "touch /data/busy");
        nodes.wait_until("more checks than `retries` have timed out", || {
            shop.in_replica(second, "wc -l < /data/busy").parse::<u32>().unwrap() > 4
        });
        assert_eq!(shop.answer_at("primary.db"), format!("db{second}"));
        shop.in_replica(first, "touch /data/primary");
        shop.wait_for_primary(first);
        shop.in_replica(first, "rm /data/primary");
        shop.in_replica(second, "rm /data/busy");
        shop.wait_for_primary(second);

        assert_eq!(list("{{.ID}}"), ids, "the primary check replaces no container");
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
        assert_eq!(list("{{.ID}}"), ids);

        // The record of the dead node's replica still says that it is the primary.
        shop.connect();
        nodes.lab("kill", &["b"]);
        shop.wait_for_status("shop/db has no primary");
        assert!(nodes.expect_error("a", &in_primary).contains("no replica passes"));
        shop.in_replica(third, "touch /data/primary");
        shop.wait_for_primary(third);
        shop.in_client("test -e /tmp/closed");
    }
}
