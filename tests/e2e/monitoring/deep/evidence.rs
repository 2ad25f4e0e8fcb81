//! Faults that leave a container's state as it is, or end it with status 0. The status is asked on another node.

use std::{collections::BTreeMap, fs};

use crate::{
    cluster::{TempFile, nodes::Nodes},
    harness::EngineKind,
    monitoring::status,
};

/// Each service breaks once the file `/broken` exists. `worker` and `migrate` have a child that needs too much memory.
const SHOP: &str = r#"
name: shop
x-service: &service
  image: busybox
  stop_signal: SIGKILL
  deploy: {placement: {constraints: [node.hostname == b]}}
services:
  exits:
    <<: *service
    command: [sh, -c, 'httpd; until [ -e /broken ]; do sleep 0.2; done']
    x-fizz: {http: [{host: exits.test, port: 80, tls: false}]}
  deaf:
    <<: *service
    command: [sh, -c, 'httpd; until [ -e /broken ]; do sleep 0.2; done; killall httpd; exec sleep 1000']
    x-fizz: {http: [{host: deaf.test, port: 80, tls: false}]}
  errors:
    <<: *service
    command:
      - sh
      - -c
      - |
        mkdir /cgi-bin
        printf '#!/bin/sh\n[ -e /broken ] && printf "HTTP/1.0 500 No\\r\\n"\nprintf "Content-Type: text/plain\\r\\n\\r\\n"\n' >/cgi-bin/page
        chmod +x /cgi-bin/page
        exec httpd -f
    x-fizz: {http: [{host: errors.test, port: 80, tls: false}]}
  frozen: {<<: *service, command: [sleep, '1000']}
  worker:
    <<: *service
    command: [sh, -c, 'until [ -e /broken ]; do sleep 0.2; done; tail /dev/zero; exec sleep 1000']
    mem_limit: 16m
    memswap_limit: 16m
  migrate:
    <<: *service
    command: [sh, -c, 'tail /dev/zero; sleep 1; echo work done']
    mem_limit: 16m
    memswap_limit: 16m
    x-fizz: {job: {retries: 2}}
"#;

#[test]
fn a_service_that_stops_working_is_a_problem_although_nothing_has_failed() {
    let nodes = Nodes::cluster(2, "docker");
    nodes.load_busybox(&["b".into()]);
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, SHOP).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "--wait"]);
    let shop = |args: &[&str]| nodes.run("a", &[&["-p", "shop"], args].concat());
    nodes.wait_until("the job is done", || shop(&["ps", "-a", "migrate"]).contains("Exited (0)"));
    let all_right = "Everything is all right. 2 of 2 nodes up, 6 of 6 services ready.\n";
    nodes
        .wait_until("everything is all right", || status(&nodes, "a") == (0, all_right.to_owned()));
    assert_eq!(shop(&["logs", "migrate"]).matches("work done").count(), 1);

    for service in ["exits", "deaf", "errors", "worker"] {
        nodes.shell("b", &format!("docker exec -d shop-{service}-1 touch /broken"));
    }
    nodes.shell("b", "docker pause shop-frozen-1");
    nodes.shell("b", "curl -s -H 'Host: errors.test' 'http://127.0.0.1/cgi-bin/page?[1-10]'");
    let mut unseen = BTreeMap::from([
        ("shop/exits is down", "exited with status 0 and is not restarted, but it has a route"),
        ("shop/deaf accepts no connections on its routed port 80", "listen"),
        ("the route errors.test of shop/errors fails", "10 of 10 requests got a 5xx status"),
        ("shop/frozen is down", "shop-frozen-1 on b is paused"),
        ("shop/worker runs out of memory", "killed a process of shop-worker-1 on b"),
    ]);
    nodes.wait_until("each fault is a problem", || {
        let (_, text) = status(&nodes, "a");
        unseen.retain(|title, cause| !(text.contains(title) && text.contains(*cause)));
        unseen.is_empty()
    });
    assert_eq!(status(&nodes, "a").0, 2);
    assert!(shop(&["ps", "frozen"]).contains("(Paused)"));
    assert!(shop(&["explain", "worker"]).contains("runs out of memory"));
    let events = shop(&["events", "--since", "1h", "--until", "0s", "worker"]);
    assert!(events.contains("container.oom shop-worker-1"), "{events}");

    nodes.shell("b", "docker unpause shop-frozen-1");
    shop(&["stop", "exits", "deaf", "errors", "worker"]);
    let stopped = "Everything is all right. 2 of 2 nodes up, 2 of 6 services ready, 4 stopped.";
    nodes.wait_until("the stopped services are no problems", || {
        status(&nodes, "a").1.starts_with(stopped)
    });
}

#[test]
fn a_killed_worker_is_a_problem_on_podman_which_has_no_event_for_it() {
    let nodes = Nodes::cluster_on(2, EngineKind::Podman);
    nodes.load_busybox(&["a".into(), "b".into()]);
    let file = TempFile::new("compose.yaml");
    fs::write(&file.0, SHOP).unwrap();
    nodes.run("a", &["-f", &file.0, "up", "--wait", "worker"]);
    nodes.run("a", &["-p", "shop", "exec", "worker", "touch", "/broken"]);
    nodes.wait_until("the kill is a problem", || {
        status(&nodes, "a").1.contains("killed a process of shop-worker-1 on b")
    });
}
