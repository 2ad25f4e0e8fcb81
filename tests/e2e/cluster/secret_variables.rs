//! Secrets in variables, and generated secrets. `meshed::deep::markers` checks that no response and no file has their values.

use std::fs;

use super::{TempFile, nodes::Nodes};
use crate::harness::EngineKind;

const SHOP: &str = r#"
name: shop
services:
  db:
    image: busybox
    command: [sleep, "1000"]
    stop_signal: SIGKILL
    deploy: {mode: global, update_config: {monitor: 0s}}
    environment:
      PASSWORD: '{{secret "REFERENCE"}}'
      URL: 'db://shop:{{secret "login" | urlquery}}@db'
secrets:
  password: {x-fizz: {generate: true, length: 40}}
  login: {external: true}
"#;

#[test]
fn a_generated_secret_is_the_same_on_both_sides_of_a_partition_and_outlasts_its_project() {
    let nodes = Nodes::cluster_on(2, EngineKind::from_env());
    nodes.load_busybox(&["a", "b"].map(str::to_owned));
    nodes.run_with_input("a", &["secret", "create", "login"], "p@ss word\n");
    nodes.wait_until("b has the secret", || nodes.run("b", &["secret", "ls"]).contains("login"));
    let file = TempFile::new("shop.yaml");
    let up = ["-f", &file.0, "up", "-d"];
    fs::write(&file.0, SHOP.replace("REFERENCE", "pasword")).unwrap();
    assert!(nodes.expect_error("a", &up).contains("the service has no secret `pasword`"));
    fs::write(&file.0, SHOP.replace("REFERENCE", "password")).unwrap();
    nodes.run("a", &[&up[..], &["--dry-run"]].concat());
    assert!(!nodes.run("a", &["secret", "ls"]).contains("password"));

    let variable = |node: &str, name: &str| {
        nodes.retry_exec_in_service(node, "db", &format!("echo \"${name}\""))
    };
    nodes.lab("partition", &["a/b"]);
    for node in ["a", "b"] {
        nodes.wait_until("the other node is dead", || nodes.run(node, &["nodes"]).contains("dead"));
        nodes.run(node, &up);
    }
    let password = nodes.run("a", &["secret", "show", "password"]);
    assert_eq!(password.len(), 40);
    assert_eq!([variable("a", "PASSWORD"), variable("b", "PASSWORD")], [&*password; 2]);
    assert_eq!(variable("a", "URL"), "db://shop:p%40ss%20word@db");
    assert!(
        nodes.expect_error("a", &["secret", "show", "login"]).contains("not a generated secret")
    );
    nodes.lab("heal", &[]);
    nodes.wait_for_members("a", &[("a", "alive"), ("b", "alive")]);

    nodes.run_with_input("a", &["secret", "rotate", "password"], "chosen");
    nodes.run("a", &["-p", "shop", "down"]);
    nodes.run("a", &up);
    assert_eq!(variable("a", "PASSWORD"), "chosen");
}
