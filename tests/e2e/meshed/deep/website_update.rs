//! A website's update on each engine. Its new container starts beside the old one, and takes over its name.

use std::fs;

use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
};

const SITE: &str = r#"
name: site
services:
  web:
    image: busybox
    command: [sh, -c, "echo WORD >/tmp/index.html; exec httpd -f -p 80 -h /tmp"]
    stop_signal: SIGKILL
    x-fizz: {http: [{host: site.test, port: 80, tls: false}]}
"#;

#[test]
fn a_website_is_updated_and_its_process_is_listed_and_has_no_protection_from_the_oom_killer() {
    let nodes = Nodes::cluster_on(1, EngineKind::from_env());
    nodes.load_busybox(&["a".into()]);
    let file = TempFile::new("compose.yaml");
    for word in ["one", "two"] {
        fs::write(&file.0, SITE.replace("WORD", word)).unwrap();
        nodes.run("a", &["-f", &file.0, "up", "--wait"]);
        nodes.wait_until("the site has the new version", || {
            nodes.shell("a", "curl -s -H 'Host: site.test' http://127.0.0.1/; true") == word
        });
    }
    let top = nodes.run("a", &["-p", "site", "top"]);
    let column = |text: &str| top.lines().find_map(|line| line.find(text));
    assert!(column("CMD").is_some() && column("CMD") == column("httpd -f -p 80"), "{top}");
    assert_eq!(nodes.run("a", &["-p", "site", "exec", "web", "cat", "/proc/1/oom_score_adj"]), "0");
}
