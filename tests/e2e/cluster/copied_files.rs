//! Files of the project's folder, of which containers in a cluster get copies.

use std::fs;

use super::{TempFile, nodes::Nodes};

const SHOP: &str = r#"
name: shop
services:
  web:
    image: busybox
    command: [sleep, "1000"]
    stop_signal: SIGKILL
    volumes: ["./app.conf:/app.conf:ro", "./html:/www:ro"]
    deploy: {update_config: {monitor: 100ms}}
"#;

#[test]
fn copies_are_read_only_and_commands_say_when_they_are_outdated() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["a".into(), "b".into()]);
    let folder = TempFile::new("project");
    fs::create_dir_all(format!("{}/html/css", folder.0)).unwrap();
    let write = |name: &str, text: &str| fs::write(format!("{}/{name}", folder.0), text).unwrap();
    write("compose.yaml", SHOP);
    write("app.conf", "old");
    write("html/css/site.css", "body {}");
    let file = format!("{}/compose.yaml", folder.0);
    let run = |args: &[&str]| nodes.run_for_stderr("a", &[&["-f", &file], args].concat());
    let shell =
        |script: &str| nodes.run("a", &["-p", "shop", "exec", "-T", "web", "sh", "-c", script]);
    run(&["up", "--wait"]);
    let written = shell("cat /www/css/site.css; touch /www/new /www/css/new /app.conf 2>&1; true");
    assert!(written.starts_with("body {}"), "{written}");
    assert_eq!(written.matches("Read-only file system").count(), 3, "{written}");
    assert!(!run(&["restart", "web"]).contains("warning"));

    write("app.conf", "new");
    for args in [&["restart", "web"][..], &["start"], &["kill", "-s", "HUP"]] {
        let output = run(args);
        assert!(output.contains("web still has the old contents of /app.conf"), "{output}");
    }
    let plan = run(&["up", "--wait"]);
    assert!(plan.contains("file /app.conf  its contents changed"), "{plan}");
    assert_eq!(shell("cat /app.conf"), "new");

    write("html/index.html", "hello");
    let output = run(&["restart"]);
    assert!(output.contains("web still has the old mounted files"), "{output}");
    fs::remove_dir_all(&folder.0).unwrap();
}
