//! `x-fizz.monitor`, in a group of two services. Files in the containers decide about their checks.

use std::fs::{self, File};

use crate::cluster::{TempFile, nodes::Nodes};

const SHOP: &str = r#"
name: shop
x-member: &member
  image: busybox
  command: [sleep, "1000"]
  stop_signal: SIGKILL
  secrets: [key]
services:
  one:
    <<: *member
    deploy: {replicas: 2}
    healthcheck: {test: test -e /tmp/ready, start_period: 1h, start_interval: 1s}
    x-fizz:
      group: db
      primary: {test: "false"}
      monitor: {test: 'echo "the key $$(cat /run/secrets/key) is wrong"; test -e /tmp/fine', interval: 500ms}
  two:
    <<: *member
    hostname: two
    x-fizz: {group: db, primary: {test: "true"}}
secrets:
  key: {environment: KEY}
"#;

#[test]
fn a_monitor_reports_its_output_everywhere_and_affects_no_container() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    let file = TempFile::new("compose.yaml");
    let log = TempFile::new("up.log");
    fs::write(&file.0, SHOP).unwrap();
    let mut up = nodes.fizz("a", &["-f", &file.0, "up", "--wait"]);
    let mut up =
        up.env("KEY", "very-secret-value").stderr(File::create(&log.0).unwrap()).spawn().unwrap();
    nodes.wait_until("`up` prints the output of the starting containers", || {
        fs::read_to_string(&log.0).unwrap().contains("shop/one reports a problem: the key")
    });
    let touch =
        |slot, path| nodes.run("a", &["-p", "shop", "exec", "--index", slot, "one", "touch", path]);
    touch("1", "/tmp/ready");
    touch("2", "/tmp/ready");
    assert!(up.wait().unwrap().success());

    let status =
        |node| String::from_utf8(nodes.fizz(node, &["status"]).output().unwrap().stdout).unwrap();
    for slot in ["1", "2"] {
        for text in ["a", "b"].map(status) {
            assert_eq!(text.matches("is wrong").count(), 1, "{text}");
            assert!(!text.contains("very-secret-value"), "{text}");
        }
        touch(slot, "/tmp/fine");
        nodes.wait_until("the replica's problem has ended", || {
            ["a", "b"].map(status).iter().all(|text| !text.contains(&format!("in shop-one-{slot}")))
        });
    }
    for replica in nodes.run_json("a", &["-p", "shop", "ps", "one"]).as_array().unwrap() {
        assert!(replica["state"] == "healthy" && replica["restarts"] == 0, "{replica}");
    }
    for name in ["one", "db"] {
        assert_eq!(nodes.run("a", &["-p", "shop", "exec", "--primary", name, "hostname"]), "two");
    }
}
